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

// The nearest replica coordinates a read or a write whose level is above One. Before either, fetchForLevel fetches what
// enough other replicas have and this one lacks. After a write, spread waits until enough of them have logged this replica's
// state. Two majorities share a replica, so a read at Majority sees each write that has succeeded at Majority. demands.go
// calls both on the request's goroutine. exchange.go does the transfers: consult fetches from one silo, and equalise gives
// to one.

const (
	// consultTime bounds the wait for other replicas before a read or a write.
	consultTime = 2 * time.Second
	// spreadTime bounds it after a write.
	spreadTime = 10 * time.Second
)

// quorum calls ask for all other replicas at once. It returns when enough have succeeded for the level, or too many have
// failed. This silo counts as a success without a call.
func (x *exchange) quorum(ctx context.Context, t target, level wire.Level, ask func(context.Context, view.SiloID) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends the calls that are left
	defer cancel()
	all := t.replicas()
	results := make(chan error, len(all)) // one for each: nobody waits to send
	for _, m := range all {
		switch {
		case m.ID == x.cfg.Self:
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

// fetchForLevel consults as many replicas as the level requires. It returns those whose states were equal to this one, or
// none if the state here has changed meanwhile.
func (x *exchange) fetchForLevel(ctx context.Context, t target, level wire.Level) ([]view.SiloID, error) {
	if level == wire.One {
		return nil, nil
	}
	var mu sync.Mutex
	var equal []view.SiloID
	hash := x.table.hash(t.id)
	err := x.quorum(ctx, t, level, func(ctx context.Context, silo view.SiloID) error {
		same, err := x.consult(ctx, t, silo, level, hash)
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
	if x.table.hash(t.id) != hash {
		return nil, nil
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(equal), nil
}

// serveConsult answers opConsult. The reply's more says that the state here has another hash than the asker's. Above the
// level One only a replica that has caught up answers, because the asker counts it towards a quorum. It refuses a stamp
// whose state this store has lost.
func (h *Host) serveConsult(t target, r request) (reply, error) {
	if r.level != wire.One {
		if err := h.placer.serves(t); err != nil {
			return reply{}, err
		}
	}
	for _, s := range r.stamps {
		if err := h.progress.checkOwn(t, s); err != nil {
			return reply{}, err
		}
	}
	answer := reply{more: !h.table.has(t.id, r.hash)}
	if t.at.view != nil {
		answer.view = t.at.view.Number
	}
	return answer, nil
}

// spread returns when the replicas of a level have logged the state here. The delta suffices for those that were equal before it.
func (x *exchange) spread(ctx context.Context, t target, level wire.Level, delta []byte, equal []view.SiloID) error {
	if level == wire.One || x.cfg.hooks.ignoreDemands.On() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	return x.quorum(ctx, t, level, func(ctx context.Context, silo view.SiloID) error {
		if len(delta) == 0 || !slices.Contains(equal, silo) {
			return x.equalise(ctx, silo, t.id.Kind(), []string{t.id.Key()})
		}
		_, err := x.remote.ask(ctx, silo, request{op: opTake, kind: t.id.Kind(), key: t.id.Key(), body: delta}.append(nil))
		return err
	})
}
