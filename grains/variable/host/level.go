package host

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The nearest replica coordinates a level. Before a read or a write it fetches what enough other replicas have more. After a
// write it waits until enough of them have logged its state.

const (
	// consultTime bounds the wait for other replicas before a read or a write.
	consultTime = 2 * time.Second
	// spreadTime bounds it after a write.
	spreadTime = 10 * time.Second
)

// quorum calls ask for the other replicas at once, until enough have succeeded for a level. This silo counts without that.
func (h *Host) quorum(ctx context.Context, t target, level wire.Level, ask func(context.Context, view.SiloID) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends the calls that are left
	defer cancel()
	all := t.replicas()
	results := make(chan error, len(all)) // one for each: nobody waits to send
	for _, m := range all {
		switch {
		case m.ID == h.cfg.Self:
			results <- nil
		case !m.Alive():
			results <- fmt.Errorf("%s is down", m.Addr)
		default:
			go func() {
				err := ask(ctx, m.ID)
				if answered(err) {
					err = fmt.Errorf("%s: %w", m.Addr, err)
				} else if err != nil {
					err = fmt.Errorf("%s does not answer", m.Addr)
				}
				results <- err
			}()
		}
	}
	required := level.Of(len(all))
	var failures []string
	for done := 0; done < required; {
		if len(all)-len(failures) < required {
			return fmt.Errorf("the level requires %d of %d replicas (%s)", required, len(all), strings.Join(failures, "; "))
		}
		if err := <-results; err != nil {
			failures = append(failures, err.Error())
		} else {
			done++
		}
	}
	return nil
}

// gather fetches what the replicas of a level have more. It returns those whose states were equal to this one.
func (h *Host) gather(ctx context.Context, t target, level wire.Level) ([]view.SiloID, error) {
	if level == wire.One {
		return nil, nil
	}
	var mu sync.Mutex
	var equal []view.SiloID
	hash := h.table.hash(t.id)
	err := h.quorum(ctx, t, level, func(ctx context.Context, silo view.SiloID) error {
		same, err := h.consult(ctx, t, silo, level, hash)
		mu.Lock()
		defer mu.Unlock()
		if same {
			equal = append(equal, silo)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("variable %v: %v: %w", t.id, err, wire.ErrNotExecuted)
	}
	if h.table.hash(t.id) != hash {
		return nil, nil
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(equal), nil
}

// consult logs what another silo has more of a variable, unless its state has that hash. For a level above One the silo must
// count as a replica. It refuses if it has lost the state of a stamp.
func (h *Host) consult(ctx context.Context, t target, silo view.SiloID, level wire.Level, hash uint64, stamps ...wire.Stamp) (equal bool, err error) {
	r := request{op: opConsult, kind: t.id.Kind(), key: t.id.Key(), hash: hash, demands: demands{level: level, stamps: stamps}}
	answer, err := h.remote.ask(ctx, silo, r.append(nil))
	if err != nil || !answer.more {
		return err == nil, err
	}
	r = request{op: opSince, kind: r.kind, key: r.key}
	if v := h.table.get(t.id); v != nil {
		r.body = v.Digest()
	}
	if answer, err = h.bulk.ask(ctx, silo, r.append(nil)); err != nil {
		return false, err
	}
	return false, h.take(ctx, silo, t.kind, t.id, answer.body)
}

// consulted answers opConsult.
func (h *Host) consulted(t target, r request) (reply, error) {
	if r.level != wire.One {
		if err := h.serves(t); err != nil {
			return reply{}, err
		}
	}
	for _, s := range r.stamps {
		if err := h.checkOwn(t, s); err != nil {
			return reply{}, err
		}
	}
	answer := reply{more: !h.has(t.id, r.hash)}
	if t.at.view != nil {
		answer.view = t.at.view.Number
	}
	return answer, nil
}

// spread returns when the replicas of a level have logged the state here. The delta suffices for those that were equal before it.
func (h *Host) spread(ctx context.Context, t target, level wire.Level, delta []byte, equal []view.SiloID) error {
	if level == wire.One || h.cfg.hooks.ignoreDemands.On() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	return h.quorum(ctx, t, level, func(ctx context.Context, silo view.SiloID) error {
		if len(delta) == 0 || !slices.Contains(equal, silo) {
			return h.equalise(ctx, silo, t.id.Kind(), []string{t.id.Key()})
		}
		_, err := h.remote.ask(ctx, silo, request{op: opTake, kind: t.id.Kind(), key: t.id.Key(), body: delta}.append(nil))
		return err
	})
}

// equalise returns when a silo has logged all that some variables hold here.
func (h *Host) equalise(ctx context.Context, silo view.SiloID, kind string, keys []string) error {
	r := request{op: opDiffer, kind: kind}
	for _, key := range keys {
		r.items = append(r.items, item{key: key, hash: h.table.hash(wire.NewID(kind, key))})
	}
	answer, err := h.bulk.ask(ctx, silo, r.append(nil))
	if err != nil || len(answer.items) == 0 {
		return err
	}
	unreadable := answer.items.each(func(i item) {
		if v := h.table.look(wire.NewID(kind, i.key)); v != nil && err == nil {
			err = h.give(ctx, silo, v)
		}
	})
	if err = firstOf(err, unreadable, h.table.err()); err != nil {
		return err
	}
	// What it had already, and was not given, may still wait for its disk.
	_, err = h.bulk.ask(ctx, silo, request{op: opDiffer, kind: kind}.append(nil))
	return err
}

// differing answers opDiffer, once all is durable that it has compared.
func (h *Host) differing(ctx context.Context, r request) (answer reply, err error) {
	for _, i := range r.items {
		if !h.has(wire.NewID(r.kind, i.key), i.hash) {
			answer.items = answer.items.with(item{key: i.key})
		}
	}
	return answer, h.Durable(ctx)
}
