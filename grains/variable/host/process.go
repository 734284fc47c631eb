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

// This file makes the reads of a dataflow process monotonic. A job is the process for one key, and a run is one call of its
// function. No run of a job sees an older state than an earlier run, on any silo. Three steps work together.
//
//  1. Every state that a process reads exists on a replica, because the read is served there (see also followedStamp).
//  2. When a job first uses a variable on a silo, the serving replica fetches the changes of the other replicas
//     (catchUpForProcess). They include everything that the job has read or written on its former silos.
//  3. A state that a job reads at another silo is joined into this silo's copy (readForProcess). Every later read includes that
//     copy, whichever replica serves it.

// processFetchTimeout bounds the wait of a process for other silos. It allows for the two round trips of pullFrom on a slow link.
const processFetchTimeout = 2 * pullTimeout

// catchUpForProcess fetches a variable from other silos if a process requires it, and sends them the fencing token of the process.
// The error is a wire.ErrNotExecuted.
func (h *Host) catchUpForProcess(ctx context.Context, t target, d guarantees) error {
	if d.catchUp == wire.One || faults.Is(faults.ProcessInputs) {
		return nil
	}
	if t.placement.view == nil || CheckID(t.id) != nil || h.IsDeleted(t.id) { // There is nothing to fetch.
		return nil
	}
	if err := h.fence.checkToken(d.grant); err != nil {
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

		t.placement = h.placement.Load()
	}
}

var errRestarting = errors.New("most silos are still starting")

// fetchFromAll pulls from every silo that is up and may have changes that a process has read or written.
func (x *exchange) fetchFromAll(ctx context.Context, t target) error {
	if t.placement.view.IsRestarting() { // The first silo to serve after a restart gets all processes, and may lack the most changes.
		return errRestarting
	}

	replicas := t.replicas()
	silos := liveMembers(replicas)

	switch {
	case len(silos) < wire.Majority.Of(len(replicas)): // Even a write at Majority may be left only in a follower's copy.
		silos = liveMembers(t.placement.view.Members)
	case !t.canIgnoreEarlierEpochs():
		silos = slices.DeleteFunc(liveMembers(t.placement.view.Members), func(m view.Member) bool { return !t.isOrWasReplica(m.ID) })
	}

	return x.fetchFrom(ctx, t, silos, len(silos))
}

// fetchFromMajority pulls from a majority of the replicas that are up. If only two are, it proceeds even if the other does not
// answer, because one broken link must not stop a process.
func (x *exchange) fetchFromMajority(ctx context.Context, t target) error {
	silos := liveMembers(t.replicas())

	err := x.fetchFrom(ctx, t, silos, min(wire.Majority.Of(len(silos)), len(silos)))
	if len(silos) <= 2 && ctx.Err() == nil && !errors.Is(err, errOtherEpoch) {
		return nil
	}

	return err
}

// fetchFrom pulls from silos until the required number has answered.
func (x *exchange) fetchFrom(ctx context.Context, t target, silos []view.Member, required int) error {
	ctx, cancel := context.WithTimeout(ctx, processFetchTimeout)
	defer cancel()

	enough := func(pulledFrom []view.SiloID) bool { return len(pulledFrom) >= required }
	_, err := x.callUntil(ctx, t, silos, enough, func(ctx context.Context, x *exchange, silo view.SiloID) error {
		_, err := x.pullFrom(ctx, t, silo, wire.One, x.table.hash(t.id))
		if isErrorReply(err) && errors.Is(err, wire.ErrNoSuchKind) { // Its build does not have the variable.
			return nil
		}

		return err
	})

	return err
}

func liveMembers(silos []view.Member) []view.Member {
	return slices.DeleteFunc(slices.Clone(silos), func(m view.Member) bool { return !m.Alive() })
}

// isOrWasReplica reports whether a silo is a replica of the variable, or was one in an earlier placement that still matters
// (level_history.go).
func (t target) isOrWasReplica(silo view.SiloID) bool {
	wasReplica := func(e epoch) bool { return isReplica(e.last, t.kind, t.id, silo) }

	return isReplica(t.placement.view, t.kind, t.id, silo) || slices.ContainsFunc(t.placement.history.epochs, wasReplica)
}

// readForProcess reads a variable at another silo, and joins the state that was read into this silo's copy. served reports
// whether a state was passed to use, even if there is an error.
func (h *Host) readForProcess(ctx context.Context, t target, after uint64, d guarantees, use func(wire.Object)) (appliedPos uint64, served bool, err error) {
	consistency := wire.ConsistencyOf(ctx)
	d.stamps = slices.Concat(d.stamps, h.followedStamp(consistency, t.id))
	d.pin = new(string)

	// The replica may answer a wire.Question (a partial read) instead of sending the state. In that case, only the replica can
	// compare its state with the copy.
	sameAsCopy := false
	compareAndUse := func(o wire.Object) {
		sameAsCopy = consistency.Raw == nil && h.table.hasHash(t.id, o.Hash())
		use(o)
	}

	appliedPos, err = h.remote.readState(ctx, t.id, after, d, compareAndUse, h.cfg.Self)
	if err != nil {
		return 0, false, err
	}
	if sameAsCopy || h.IsDeleted(t.id) {
		return appliedPos, true, nil
	}

	ctx, cancel := context.WithTimeout(ctx, processFetchTimeout)
	defer cancel()

	if _, err := h.exchange.pullFrom(ctx, t, d.pinned(), wire.One, h.table.hash(t.id)); err != nil {
		return 0, true, fmt.Errorf("variable %v: copying it from silo %s (%v): %w", t.id, d.pinned(), err, wire.ErrNotExecuted)
	}

	return appliedPos, true, nil
}

// keysForProcess returns the keys of a family for a process whose silo keeps copies of it (follow.go). listed has the keys that any
// silo has. A lagging silo may list a key that was emptied, so the result comes from this silo's copies, after they have caught up.
func (h *Host) keysForProcess(ctx context.Context, family string, listed []string, catchUp wire.Level) ([]string, error) {
	if catchUp == wire.All && h.cfg.Views.Current().IsRestarting() {
		return nil, fmt.Errorf("keys of %s: %w: %w", family, errRestarting, wire.ErrNotExecuted)
	}

	own := h.lister.keysHere(family)
	missing := slices.DeleteFunc(listed, func(key string) bool { return containsSorted(own, key) })
	if len(missing) == 0 && catchUp == wire.One {
		return own, nil
	}

	ctx, cancel := context.WithTimeout(ctx, replicateTimeout)
	defer cancel()

	unanswered := h.Gather(ctx, family, func(id wire.ID) bool { return catchUp != wire.One || containsSorted(missing, id.Key()) })

	neverArrived := func(key string) bool {
		id := wire.NewID(family, key)
		return h.table.hasHash(id, 0) && !h.IsDeleted(id)
	}
	tooFew := catchUp == wire.All && unanswered > 0 || catchUp == wire.Majority && unanswered > 1
	if tooFew || slices.ContainsFunc(missing, neverArrived) {
		return nil, fmt.Errorf("keys of %s: silo %s has not caught up with the other replicas yet: %w", family, h.cfg.Self, wire.ErrNotExecuted)
	}

	return h.lister.keysHere(family), nil
}

func containsSorted(keys []string, key string) bool {
	_, found := slices.BinarySearch(keys, key)
	return found
}

// AwaitSpread returns once the silos that are up have logged all changes that were visible here before the call. A leaving silo
// calls it before it hands over a process, because no silo can catch up with it once it has left.
func (h *Host) AwaitSpread(ctx context.Context) error {
	rep := h.replicator

	rep.mu.Lock()

	// A replica.Mark is the current end of the stream of changes to one peer.
	var sendPositions []replica.Mark
	for node := range rep.peers {
		sendPositions = append(sendPositions, rep.machine.Mark(node))
	}
	rep.mu.Unlock()

	for delay := time.Millisecond; ; delay = backoff.Next(delay, maxAckPollInterval) {
		rep.mu.Lock()
		sendPositions = slices.DeleteFunc(sendPositions, rep.machine.Delivered)
		rep.mu.Unlock()

		if len(sendPositions) == 0 {
			return nil
		}
		if !backoff.Sleep(ctx, delay) {
			return fmt.Errorf("%d silos have not acknowledged the latest changes of variables: %w", len(sendPositions), context.Cause(ctx))
		}
	}
}

// maxAckPollInterval is the longest delay between two checks in AwaitSpread.
const maxAckPollInterval = 20 * time.Millisecond
