package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Replicas that the view has given up. What one has acknowledged may be nowhere else: it was cut off, or the
// view came before the novelty had left. Replicas do not listen to it any more, and it shares nothing; so it
// hands over what it has more than one of the replicas of now has, once that is durable there, and that one
// spreads it. All of this is driven by the side that has something to lose, whatever views the others have
// seen, and by a new run of it too.

// handOverPause is the time between two tries to hand over what could not be.
const handOverPause = time.Second

// handOver hands over what is kept here of variables that others keep now, after each view that may have
// changed that, until ctx ends.
func (h *Host) handOver(ctx context.Context) {
	handed := map[wire.ID]uint64{} // their hashes
	for again := false; ; {
		var retry <-chan time.Time
		if again {
			retry = time.After(handOverPause)
		}
		select {
		case <-ctx.Done():
			return
		case <-h.displaced:
		case <-retry:
		}
		at := h.placing.Load()
		if own, ok := memberOf(at.view, h.cfg.Self); !ok || own.State != view.Active && own.State != view.Leaving {
			h.handing.Note(nil)
			continue // it is about to be a replica again, or is no silo of the cluster
		}
		var left error
		handed, left = h.handOverAll(ctx, at, 0, handed, func(k *wire.VariableKind, id wire.ID) bool { return !at.holds(k, id) })
		h.handing.Note(left)
		if again = left != nil; !again {
			h.handedOver.Store(at.view)
		}
	}
}

var errParting = fmt.Errorf("the silo is handing its variables over: %w", wire.ErrNotExecuted)

// HandOver has other replicas log what they lack of all that is here, for a run that ends: its directory may never be
// seen again. Reads and writes go to other replicas from now on. It costs a comparison of hashes with each of them.
func (h *Host) HandOver(ctx context.Context) error {
	if h.placing.Load().view == nil {
		return nil
	}
	h.queue.part()
	if err := h.Durable(ctx); err != nil { // a write that waits for the disk is acknowledged next
		return fmt.Errorf("variables were not handed over: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := handOverPause
	if deadline, ok := ctx.Deadline(); ok {
		patience = time.Until(deadline) / 3
	}
	var done atomic.Bool
	var tries sync.WaitGroup
	for choice := range receivers {
		tries.Go(func() {
			if backoff.Sleep(ctx, time.Duration(choice)*patience) && h.handOverTo(ctx, choice) {
				done.Store(true)
				cancel()
			}
		})
	}
	if tries.Wait(); !done.Load() {
		return fmt.Errorf("variables were not handed over: %w", context.Cause(ctx))
	}
	return nil
}

// receivers is how many replicas of a variable HandOver tries. The first may be cut off, and a run that ends gets no new view.
const receivers = 2

// handOverTo hands all variables to that choice among their replicas. It is false if ctx ends first.
func (h *Host) handOverTo(ctx context.Context, choice int) bool {
	all := func(*wire.VariableKind, wire.ID) bool { return true }
	var handed map[wire.ID]uint64
	for {
		var left error
		if handed, left = h.handOverAll(ctx, h.placing.Load(), choice, handed, all); left == nil {
			return ctx.Err() == nil
		}
		if !backoff.Sleep(ctx, handOverPause) {
			return false
		}
	}
}

// handDisplaced has that looked at.
func (h *Host) handDisplaced() {
	select {
	case h.displaced <- struct{}{}:
	default:
	}
}

// load is what goes to one silo, of one kind.
type load struct {
	to   view.SiloID
	kind string
}

// handOverAll hands over those of which that was not done as they are now. It returns of which it was, and why
// something is left, if anything is.
func (h *Host) handOverAll(ctx context.Context, at *placing, choice int, before map[wire.ID]uint64, which func(*wire.VariableKind, wire.ID) bool) (handed map[wire.ID]uint64, left error) {
	handed = map[wire.ID]uint64{}
	loads := map[load][]wire.ID{}
	for id := range h.table.ids {
		k := h.cfg.Kinds[id.Kind()].Variable()
		if !which(k, id) {
			continue
		}
		switch hash := h.table.hash(id); {
		case hash == 0:
		case hash == before[id]:
			handed[id] = hash
		default:
			to, some := receiver(at, id, k.Replicas, choice)
			if to == "" {
				if some && left == nil {
					left = fmt.Errorf("no replica of %s is up", id)
				}
				continue
			}
			l := load{to, id.Kind()}
			loads[l] = append(loads[l], id)
		}
	}
	for l, all := range loads {
		theirs, err := h.remote.RemoteHashes(ctx, l.to, l.kind)
		for _, id := range all {
			if ctx.Err() != nil {
				return handed, nil
			}
			hash := h.table.hash(id)
			if handed[id] == hash { // it is listed twice
				continue
			}
			if err == nil && theirs[id.Key()] != hash {
				v := h.table.look(id)
				if err = h.table.err(); err == nil && v != nil { // nil: it was deleted meanwhile
					err = h.give(ctx, l.to, v)
				}
			}
			if errors.Is(err, errNeverTaken) {
				h.logger.Error("variable: what a former replica holds was not handed over", "variable", id.String(), "to", string(l.to), "error", err)
				err = nil
			}
			if err != nil {
				left = errors.Join(left, fmt.Errorf("%s to store %s: %w", id, l.to, err))
				h.logger.Debug("variable: handing over", "kind", l.kind, "to", string(l.to), "error", err)
				break // it may not be there, or have another view
			}
			handed[id] = hash
		}
	}
	return handed, left
}

func memberOf(t *view.Table, id view.SiloID) (view.Member, bool) {
	if t == nil {
		return view.Member{}, false
	}
	return t.Member(id)
}

// receiver is one of the replicas that are up. Choice 0 has been up for longest: it lacks the least. It is "" where none is up;
// some says that there are others than this silo.
//
// A silo that has left stays a replica while it has a vote. If no other replica is up, it hands the variable to the silo that is
// next in line. That one serves it once this store is removed, and hands it back if this silo returns.
func receiver(at *placing, id wire.ID, replicas, choice int) (to view.SiloID, some bool) {
	all := slices.DeleteFunc(at.view.Replicas(id, replicas), func(m view.Member) bool { return m.ID == at.self })
	some = len(all) > 0
	all = slices.DeleteFunc(all, func(m view.Member) bool { return !m.Alive() })
	if len(all) == 0 {
		return nextInLine(at, id, replicas), some
	}
	slices.SortStableFunc(all, func(a, b view.Member) int { return cmp.Compare(a.Since, b.Since) })
	return all[choice%len(all)].ID, true
}

// nextInLine is the first silo that would be a replica without those that are down; "" unless this silo is a replica.
func nextInLine(at *placing, id wire.ID, replicas int) view.SiloID {
	all := at.view.Replicas(id, wire.Everywhere)
	i := slices.IndexFunc(all, func(m view.Member) bool { return m.ID != at.self && m.State == view.Active })
	if i < 0 || !at.view.IsReplica(id, replicas, at.self) {
		return ""
	}
	return all[i].ID
}

// parts says whether a silo is a replica that leaves or has left. What it hands over is taken: see receiver.
func (p *placing) parts(silo view.SiloID, k *wire.VariableKind, id wire.ID) bool {
	m, ok := memberOf(p.view, silo)
	return ok && m.State != view.Active && isReplica(p.view, k, id, silo)
}

// errNeverTaken is wrapped by what will not be otherwise the next time.
var errNeverTaken = errors.New("it cannot be")

// never tells refusals that are for good from those by silos that have another view, or are not there.
func never(err error) error {
	if answered(err) && !errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown) {
		return fmt.Errorf("%w: %w", errNeverTaken, err)
	}
	return err
}

// takes says whether this silo logs what others bring of a variable: it keeps it, or is to hear of it by an arrival.
func (p *placing) takes(k *wire.VariableKind, id wire.ID) bool {
	return p.holds(k, id) || slices.ContainsFunc(p.arrivals, func(a *arrival) bool { return isReplica(a.to, k, id, p.self) })
}

// relayBytes is the size up to which a delta of another replica is passed on. It may be a write whose sender dies next.
const relayBytes = 4 << 10

// take logs what another silo brings. What a former replica hands over, or one that leaves, is shared as if it was
// written here; one that stays a replica brings large deltas to the others itself.
func (h *Host) take(ctx context.Context, from view.SiloID, k *wire.VariableKind, id wire.ID, delta []byte) error {
	if err := CheckID(id); err != nil {
		return err
	}
	changes, err := check(k.Lattice, delta)
	if err != nil || !changes {
		return err
	}
	at := h.placing.Load()
	sender, _ := memberOf(at.view, from)
	e := &entry{variable: h.table.make(id, k.Lattice), delta: bytes.Clone(delta), done: make(chan error, 1), displaced: !at.holds(k, id),
		repaired: len(delta) > relayBytes && sender.State == view.Active && isReplica(at.view, k, id, from)}
	if err := h.queue.put(e, false); err != nil {
		return err
	}
	return h.wait(ctx, e)
}
