package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes the reads of a process inflationary: no run sees an older state than an earlier run, on any silo. Three steps
// work together.
//
//  1. A state that a process reads is on a replica, because the read is served there (see also followedStamp).
//  2. When a job first uses a variable on a silo, the serving replica fetches what the other replicas have (catchUpForProcess).
//     That includes whatever the job has read or written on its former silos.
//  3. What a job reads at another silo is then joined into this silo's copy (readForProcess). Each later read includes that
//     copy, whichever replica serves it.

// processFetchTime bounds the wait of a process for other silos. It allows for the two round trips of a consultation on a slow link.
const processFetchTime = 2 * consultTime

// catchUpForProcess fetches a variable from other silos if a process demands it, and shows them the token of the process. The
// error is a wire.ErrNotExecuted.
func (h *Host) catchUpForProcess(ctx context.Context, t target, d demands) error {
	if d.catchUp == wire.One || faults.Is(faults.ProcessInputs) {
		return nil
	}
	if t.at.view == nil || CheckID(t.id) != nil || h.IsDeleted(t.id) { // There is nothing to fetch.
		return nil
	}
	if err := h.fence.observe(d.grant); err != nil {
		return fmt.Errorf("variable %v: %w", t.id, err)
	}

	x := *h.exchange
	x.grant = d.grant

	for {
		var err error
		if d.catchUp == wire.All {
			err = x.fetchFromAll(ctx, t)
		} else {
			err = x.fetchFromMajority(ctx, t)
		}

		if err == nil {
			return nil
		}
		if !errors.Is(err, errOtherEpoch) {
			return fmt.Errorf("variable %v: silo %s cannot catch up with the other replicas (%v): %w", t.id, h.cfg.Self, err, wire.ErrNotExecuted)
		}

		t.at = h.placement.Load()
	}
}

var errRestarting = errors.New("most silos are still starting")

// fetchFromAll consults each silo that is up, and may have what a process has read or written.
func (x *exchange) fetchFromAll(ctx context.Context, t target) error {
	if t.at.view.IsRestarting() { // The first silo to serve gets all processes, and may be the one that has missed the most.
		return errRestarting
	}

	replicas := t.replicas()
	silos := living(replicas)

	switch {
	case len(silos) < wire.Majority.Of(len(replicas)): // Even a write at Majority may be left only in a follower's copy.
		silos = living(t.at.view.Members)
	case !t.isSettled():
		silos = slices.DeleteFunc(living(t.at.view.Members), func(m view.Member) bool { return !t.isOrWasReplica(m.ID) })
	}

	return x.fetchFrom(ctx, t, silos, len(silos))
}

// fetchFromMajority consults a majority of the replicas that are up. If only two are, it goes on when the other does not answer,
// because one broken link must not stop a process.
func (x *exchange) fetchFromMajority(ctx context.Context, t target) error {
	silos := living(t.replicas())

	err := x.fetchFrom(ctx, t, silos, min(wire.Majority.Of(len(silos)), len(silos)))
	if len(silos) <= 2 && ctx.Err() == nil && !errors.Is(err, errOtherEpoch) {
		return nil
	}

	return err
}

// fetchFrom consults silos until the required number has answered.
func (x *exchange) fetchFrom(ctx context.Context, t target, silos []view.Member, required int) error {
	ctx, cancel := context.WithTimeout(ctx, processFetchTime)
	defer cancel()

	enough := func(consulted []view.SiloID) bool { return len(consulted) >= required }
	_, err := x.callUntil(ctx, t, silos, enough, func(ctx context.Context, x *exchange, silo view.SiloID) error {
		_, err := x.consult(ctx, t, silo, wire.One, x.table.hash(t.id))
		if answered(err) && errors.Is(err, wire.ErrNoSuchKind) { // Its build does not have the variable.
			return nil
		}

		return err
	})

	return err
}

func living(silos []view.Member) []view.Member {
	return slices.DeleteFunc(slices.Clone(silos), func(m view.Member) bool { return !m.Alive() })
}

// isOrWasReplica reports whether a silo is a replica of the variable, or was one in an epoch of the history.
func (t target) isOrWasReplica(silo view.SiloID) bool {
	wasReplica := func(e epoch) bool { return isReplica(e.last, t.kind, t.id, silo) }

	return isReplica(t.at.view, t.kind, t.id, silo) || slices.ContainsFunc(t.at.history.epochs, wasReplica)
}

// readForProcess reads a variable at another silo, and makes this silo's copy include what was read. served reports whether
// the reader has been given a state, even if there is an error.
func (h *Host) readForProcess(ctx context.Context, t target, after uint64, d demands, use func(wire.Object)) (at uint64, served bool, err error) {
	how := wire.ConsistencyOf(ctx)
	d.stamps = slices.Concat(d.stamps, h.followedStamp(how, t.id))
	d.pin = new(string)

	// The replica may answer a question in place of sending the state. Then only it can compare the two.
	sameAsCopy := false
	compareAndUse := func(o wire.Object) {
		sameAsCopy = how.Raw == nil && h.table.has(t.id, o.Hash())
		use(o)
	}

	at, err = h.remote.readState(ctx, t.id, after, d, compareAndUse, h.cfg.Self)
	if err != nil {
		return 0, false, err
	}
	if sameAsCopy || h.IsDeleted(t.id) {
		return at, true, nil
	}

	ctx, cancel := context.WithTimeout(ctx, processFetchTime)
	defer cancel()

	if _, err := h.exchange.consult(ctx, t, d.pinned(), wire.One, h.table.hash(t.id)); err != nil {
		return 0, true, fmt.Errorf("variable %v: copying it from silo %s (%v): %w", t.id, d.pinned(), err, wire.ErrNotExecuted)
	}

	return at, true, nil
}

// keysForProcess returns the keys of a family for a process whose silo follows it. listed are the keys that any silo has. A
// lagging silo may list a key that was emptied, so the result comes from this silo's copies, after they have caught up.
func (h *Host) keysForProcess(ctx context.Context, family string, listed []string, catchUp wire.Level) ([]string, error) {
	if catchUp == wire.All && h.cfg.Views.Current().IsRestarting() {
		return nil, fmt.Errorf("keys of %s: %w: %w", family, errRestarting, wire.ErrNotExecuted)
	}

	own := h.lister.keysHere(family)
	missing := slices.DeleteFunc(listed, func(key string) bool { return containsSorted(own, key) })
	if len(missing) == 0 && catchUp == wire.One {
		return own, nil
	}

	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()

	unheard := h.Gather(ctx, family, func(id wire.ID) bool { return catchUp != wire.One || containsSorted(missing, id.Key()) })

	neverArrived := func(key string) bool {
		id := wire.NewID(family, key)
		return h.table.has(id, 0) && !h.IsDeleted(id)
	}
	tooFew := catchUp == wire.All && unheard > 0 || catchUp == wire.Majority && unheard > 1
	if tooFew || slices.ContainsFunc(missing, neverArrived) {
		return nil, fmt.Errorf("keys of %s: silo %s has not caught up with the other replicas yet: %w", family, h.cfg.Self, wire.ErrNotExecuted)
	}

	return h.lister.keysHere(family), nil
}

func containsSorted(keys []string, key string) bool {
	_, found := slices.BinarySearch(keys, key)
	return found
}

// AwaitSpread returns when the silos that are up have logged the changes that this one had shown before the call. A silo that
// leaves calls it before it gives a process away, because nobody can catch up with it once it has left.
func (h *Host) AwaitSpread(ctx context.Context) error {
	rep := h.replicator

	rep.mu.Lock()
	var marks []replica.Mark
	for node := range rep.peers {
		marks = append(marks, rep.machine.Mark(node))
	}
	rep.mu.Unlock()

	for pause := time.Millisecond; ; pause = backoff.Next(pause, maxSpreadPause) {
		rep.mu.Lock()
		marks = slices.DeleteFunc(marks, rep.machine.Delivered)
		rep.mu.Unlock()

		if len(marks) == 0 {
			return nil
		}
		if !backoff.Sleep(ctx, pause) {
			return fmt.Errorf("%d silos have not acknowledged the latest changes of variables: %w", len(marks), context.Cause(ctx))
		}
	}
}

// maxSpreadPause is the longest time between two checks of AwaitSpread.
const maxSpreadPause = 20 * time.Millisecond
