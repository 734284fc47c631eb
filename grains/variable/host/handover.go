package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A new view may take variables away from a silo. That silo may have the only copy of writes that it has acknowledged: it
// was cut off, or the view came before it had sent them. The machine no longer shares these variables. So the handover's
// goroutine gives one present replica what that lacks, and waits until it is durable there; that replica spreads it. The
// giving silo drives all of this, whatever views the others have seen, and goes on after a restart. A silo that stops calls
// HandOver, which does the same for all its variables. From then on it confirms no handover of another silo, because its own
// may already be over.

// handOverPause is the time between two tries to hand over what could not be.
const handOverPause = time.Second

// handover gives other replicas what only this silo may have.
type handover struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	queue     *queue
	remote    *Client
	exchange  *exchange

	handoverDue signal                     // there may be something to hand over
	handedOver  atomic.Pointer[view.Table] // as of this view all was handed over; nil before the first. Listings use it.
	failing     wire.Failing               // see Host.Examine
}

// run hands over the variables that are stored here, but that this silo no longer holds. It makes a round after each signal
// of handoverDue, and repeats a round that fails, until ctx ends.
func (ho *handover) run(ctx context.Context) {
	handed := map[wire.ID]uint64{} // their hashes
	for again := false; ; {
		var retry <-chan time.Time
		if again {
			faults.Probe("variables/handover-repeated")
			retry = time.After(handOverPause)
		}
		select {
		case <-ctx.Done():
			return
		case <-ho.handoverDue:
		case <-retry:
		}
		at := ho.placement.Load()
		if own, ok := memberOf(at.view, ho.cfg.Self); !ok || own.State != view.Active && own.State != view.Leaving {
			ho.failing.Note(nil)
			continue // it is about to be a replica again, or is no silo of the cluster
		}
		var left error
		// Choice 0 is the replica that has been up for longest.
		handed, left = ho.round(ctx, at, 0, handed, func(k *wire.VariableKind, id wire.ID) bool { return !at.holds(k, id) })
		ho.failing.Note(left)
		if again = left != nil; !again {
			ho.handedOver.Store(at.view)
		}
	}
}

var errHandingOver = fmt.Errorf("the silo is handing its variables over: %w", wire.ErrNotExecuted)

// HandOver has other replicas log what they lack of all that is here. It is for a silo that stops, whose directory may never
// be seen again. Reads and writes go to other replicas from now on. It costs a comparison of hashes with each of them.
func (h *Host) HandOver(ctx context.Context) error { return h.handover.beforeStop(ctx) }

// beforeStop implements Host.HandOver. It tries the first choice of receivers, and after a pause the second one beside it.
// The first try that hands over everything ends both.
func (ho *handover) beforeStop(ctx context.Context) error {
	if ho.placement.Load().view == nil {
		return nil
	}
	ho.queue.refuseWriters()
	faults.Pause("variables/last-handover-begins")
	if err := ho.queue.durable(ctx); err != nil { // a write that waits for the disk is acknowledged next
		return fmt.Errorf("variables were not handed over: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stagger := handOverPause
	if deadline, ok := ctx.Deadline(); ok {
		stagger = time.Until(deadline) / 3
	}
	var done atomic.Bool
	var tries sync.WaitGroup
	for choice := range receivers {
		tries.Go(func() {
			if backoff.Sleep(ctx, time.Duration(choice)*stagger) && ho.untilDone(ctx, choice) {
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

// receivers is how many replicas of a variable HandOver tries at once. The first may be cut off, and a silo that stops gets no new view.
const receivers = 2

// untilDone hands each variable to another silo: see receiver for choice. What is left after a round goes to the next choice.
// It is false if ctx ends first.
func (ho *handover) untilDone(ctx context.Context, choice int) bool {
	all := func(*wire.VariableKind, wire.ID) bool { return true }
	var handed map[wire.ID]uint64
	for ; ; choice++ {
		var left error
		if handed, left = ho.round(ctx, ho.placement.Load(), choice, handed, all); left == nil {
			return ctx.Err() == nil
		}
		if !backoff.Sleep(ctx, handOverPause) {
			return false
		}
	}
}

// destination is the silo to which some variables of one kind go.
type destination struct {
	to   view.SiloID
	kind string
}

// round hands over the variables that which selects. It skips those that nobody has written, and those whose hash is still
// the one in before, the result of the last round. It chooses a receiver for each of the others, lists that silo's hashes,
// gives it the variables that differ, and waits for its disk. It returns the hashes of all that are handed over by now, and
// why some are left, if any are.
func (ho *handover) round(ctx context.Context, at *placement, choice int, before map[wire.ID]uint64, which func(*wire.VariableKind, wire.ID) bool) (handed map[wire.ID]uint64, left error) {
	handed = map[wire.ID]uint64{}
	byDestination := map[destination][]wire.ID{}
	for id := range ho.table.ids {
		k := ho.cfg.Kinds[id.Kind()].Variable()
		if !which(k, id) {
			continue
		}
		switch hash := ho.table.hash(id); {
		case hash == 0:
		case hash == before[id]:
			handed[id] = hash
		default:
			to, some := ho.receiver(at, id, k.Replicas, choice)
			if to == "" {
				if some && left == nil {
					faults.Probe("variables/handover-without-receiver")
					left = fmt.Errorf("no replica of %s is up", id)
				}
				continue
			}
			dest := destination{to, id.Kind()}
			byDestination[dest] = append(byDestination[dest], id)
		}
	}
	for dest, all := range byDestination {
		theirs, err := ho.remote.RemoteHashes(ctx, dest.to, dest.kind)
		for _, id := range all {
			if ctx.Err() != nil {
				return handed, nil
			}
			hash := ho.table.hash(id)
			if handed[id] == hash { // it is listed twice
				continue
			}
			if err == nil && theirs[id.Key()] != hash {
				v := ho.table.peek(id)
				if err = ho.table.err(); err == nil && v != nil { // nil: it was deleted meanwhile
					faults.Probe("variables/handover-gives-state")
					err = ho.exchange.give(ctx, dest.to, v)
				}
			}
			// Another try would fail in the same way, so the variable counts as done.
			if errors.Is(err, errPermanent) {
				ho.cfg.Logger.Error("variable: what a former replica holds was not handed over", "variable", id.String(), "to", string(dest.to), "error", err)
				err = nil
			}
			if err != nil {
				left = errors.Join(left, fmt.Errorf("%s to store %s: %w", id, dest.to, err))
				ho.cfg.Logger.Debug("variable: handing over", "kind", dest.kind, "to", string(dest.to), "error", err)
				break // it may not be there, or have another view
			}
			handed[id] = hash
		}
		// A replica has the hash of a delta before that delta is durable.
		if err == nil {
			faults.Pause("variables/handover-before-sync")
			if err = ho.exchange.awaitDisk(ctx, dest.to, dest.kind); err != nil {
				left = errors.Join(left, fmt.Errorf("%s to store %s: %w", dest.kind, dest.to, err))
			}
		}
		if err != nil { // the receiver may have lost power, and with it what was equal
			for _, id := range all {
				delete(handed, id)
			}
		}
	}
	return handed, left
}

// receiver chooses one of the replicas that are up. Choice 0 has been up for longest, so it lacks the least. Those that leave
// come last. to is "" if there is no receiver; some says that the variable needs one.
//
// A silo that has left stays a replica while it has a vote, so all replicas may be leaving or gone. A silo that stops then also
// tries the silo that is next in line. That silo passes the variable on to a replica, or soon becomes one.
func (ho *handover) receiver(at *placement, id wire.ID, replicas, choice int) (to view.SiloID, some bool) {
	all := slices.DeleteFunc(at.view.Replicas(id, replicas), func(m view.Member) bool { return m.ID == at.self })
	some = len(all) > 0
	all = slices.DeleteFunc(all, func(m view.Member) bool { return !m.Alive() })
	slices.SortStableFunc(all, func(a, b view.Member) int { return cmp.Compare(a.Since, b.Since) })
	leaves := func(m view.Member) bool { return m.State == view.Leaving }
	staying := slices.DeleteFunc(slices.Clone(all), leaves)
	all = append(staying, slices.DeleteFunc(all, func(m view.Member) bool { return !leaves(m) })...)
	if len(staying) == 0 && ho.queue.handingOver.Load() {
		some = len(at.view.Members) > 1
		if next, ok := nextInLine(at, id); ok {
			faults.Probe("variables/handover-to-next-in-line")
			all = slices.Insert(all, min(1, len(all)), next)
		}
	}
	if len(all) == 0 {
		return "", some
	}
	return all[choice%len(all)].ID, true
}

// nextInLine returns the first other silo that would be a replica if only active silos counted. If the whole cluster is
// stopping, it returns one that has not left yet.
func nextInLine(at *placement, id wire.ID) (view.Member, bool) {
	line := at.view.Replicas(id, wire.Everywhere)
	for _, state := range []view.State{view.Active, view.Leaving} {
		if i := slices.IndexFunc(line, func(m view.Member) bool { return m.ID != at.self && m.State == state }); i >= 0 {
			return line[i], true
		}
	}
	return view.Member{}, false
}

// isLeaving says whether a silo leaves or has left. What it hands over is taken: see receiver.
func (p *placement) isLeaving(silo view.SiloID) bool {
	m, ok := memberOf(p.view, silo)
	return ok && m.State != view.Active
}
