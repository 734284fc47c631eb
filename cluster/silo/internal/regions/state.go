package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each use of a global variable first calls Await, on its own goroutine. Await waits while a new or restored region has not
// caught up, while the ledger merges the states of a transfer, and while the region lacks writes that the caller's session token
// has seen. It reads a [state]: an immutable copy of the region's data in ledger 0, which followLedger replaces after each
// change.

const (
	// defaultWait bounds the wait of a caller without a deadline.
	defaultWait = 10 * time.Second
	// replyReserve is the minimum part of its caller's time that a wait leaves unused. The caller may ask each replica in turn.
	replyReserve = 100 * time.Millisecond
	// confirmRetryDelay is the delay before the leader is asked again whether the writes of a token are lost.
	confirmRetryDelay = 100 * time.Millisecond
)

var (
	errCatchingUp = fmt.Errorf("the region is fetching its global variables. Try again: %w", wire.ErrNotExecuted)
	errJoining    = fmt.Errorf("the region is new or restored, and has not caught up with the others. Try again, or see siloctl status: %w",
		wire.ErrNotExecuted)
	errNoRegion = fmt.Errorf("the ledger has not yet registered the variable as global. Try again, or see siloctl status: %w", wire.ErrNotExecuted)
	errBehind   = fmt.Errorf("writes of another region have not arrived: %w: %w", wire.ErrNotExecuted, wire.ErrBehind)
	errOutage   = fmt.Errorf("the writes of the token may be only on silos that are down. Start those, or remove them: %w: %w",
		wire.ErrNotExecuted, wire.ErrBehind)
)

// state is a recent, immutable snapshot of the region's data in the ledger. Readers use it without the ledger's lock.
type state struct {
	commit.Region
	record       region.Record
	pos          uint64        // the snapshot was taken at this position, or earlier
	servingSince uint64        // the position since which the region serves
	replaced     chan struct{} // closed when there is a newer state
}

// isUsable reports whether global variables may be used: the cluster is set up as a region, it is not merging a state transfer,
// and it is not waiting to catch up with the other regions.
func (st *state) isUsable() bool { return st.Serves() && !st.record.Waits(&st.Region) }

// readState returns a new snapshot of the ledger. The region.Record is written before the commit.Region is set up, so it must be
// read after the commit.Region.
func (s *Regions) readState() *state {
	st := &state{Region: s.Ledger.Region(), replaced: make(chan struct{})}
	st.record, _ = region.ReadRecord(s.Ledger)
	st.pos = s.Ledger.Pos()
	return st
}

// followLedger replaces the state after each change, until the incarnation ends.
func (s *Regions) followLedger() {
	changed := make(chan struct{}, 1)
	defer s.Ledger.WatchRegion(func() { lifetime.Signal(changed) })()

	defer s.Ledger.WatchWrites(func(writes []commit.Write) {
		if slices.ContainsFunc(writes, func(w commit.Write) bool { return w.Key == region.RecordKey }) {
			lifetime.Signal(changed)
		}
	})()

	for {
		old, next := s.state.Load(), s.readState()

		// servingSince follows the position while the region does not serve, and stays fixed afterwards.
		next.servingSince = old.servingSince
		if !old.isUsable() {
			next.servingSince = next.pos
		}

		s.state.Store(next)
		close(old.replaced)

		select {
		case <-changed:
		case <-s.Life.Done():
			return
		}
	}
}

// Await implements variablehost.Region. The empty kind stands for no particular variable. The caller's replica must have applied
// ledger 0 up to pos before it answers. For a caller with a session token (seen), that is a position that includes the token's
// writes. For other callers, it is the position at which the region began to serve, so that they see all of a transfer.
func (s *Regions) Await(ctx context.Context, kind string, seen []wire.Stamp) (pos uint64, _ error) {
	wanted := vectorOf(seen)
	var timeout <-chan time.Time
	for {
		st := s.state.Load()
		reason := s.checkUsable(st, kind, wanted)
		switch {
		case reason == nil && len(wanted) > 0:
			return st.pos, nil
		case reason == nil:
			return st.servingSince, nil
		case reason == wire.ErrSessionLost || errors.Is(reason, wire.ErrDeleted):
			return 0, reason
		case timeout == nil:
			timeout = time.After(maxWait(ctx))
		}

		var retry <-chan time.Time
		if seemsLost(&st.Region, wanted) {
			if s.confirmLoss(ctx, wanted) {
				return 0, wire.ErrSessionLost
			}
			retry = time.After(confirmRetryDelay)
		}

		select {
		case <-st.replaced:
			continue
		case <-retry:
			continue
		case <-timeout:
		case <-ctx.Done():
		case <-s.Life.Done():
		}

		return 0, reason
	}
}

// vectorOf converts the entries of a session token that belong to regions into a version vector. Such an entry has the origin
// (the id under which a region numbers its writes) in its field Silo, and the epoch (a period in the history of that region's
// ledger) in View.
func vectorOf(seen []wire.Stamp) (v commit.Vector) {
	for _, stamp := range seen {
		if stamp.OfRegion() {
			v = append(v, commit.Serial{Origin: crdt.Actor(stamp.Silo), Number: stamp.Number, Era: stamp.View})
		}
	}

	return v
}

// visibleWrites caches the last success of AwaitEverywhere: in that membership view, the writes in the version vector "has" are
// visible on all live silos.
type visibleWrites struct {
	view uint64
	has  commit.Vector
}

// AwaitEverywhere returns when the variables of all silos that are up reflect the writes that the entries of a session token
// (seen) identify. So any later use of a global variable sees them, even a use by a grain. The error is a wire.ErrBehind.
func (s *Regions) AwaitEverywhere(ctx context.Context, seen []wire.Stamp) error {
	wanted := vectorOf(seen)
	if _, err := s.Await(ctx, "", seen); err != nil || len(wanted) == 0 {
		return err
	}

	for st := s.state.Load(); ; {
		v := s.Views.Current()
		if known := s.visible.Load(); known != nil && known.view == v.Number && known.has.Covers(wanted) {
			return nil
		}
		if f := s.recordInputs(nil, v); f.ShowOutage() { // The leader adds the outage to the region.Record a moment later.
			return errOutage
		}

		err := s.Variables.AwaitSilos(ctx, v, st.pos)
		if err == nil {
			s.visible.Store(&visibleWrites{v.Number, st.Has()})
			return nil
		}

		if !backoff.Sleep(ctx, replyReserve) {
			// WithoutFate removes the cause's own statement about whether a call was executed.
			return fmt.Errorf("a silo has not confirmed the writes of the token (%s): %w", wire.WithoutFate(err.Error()), wire.ErrBehind)
		}
	}
}

// maxWait returns how long to wait. It leaves time for a reply, so that a caller on another node learns that nothing was done.
func maxWait(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		remaining := time.Until(deadline)
		return remaining - max(remaining/10, replyReserve)
	}
	return defaultWait
}

// checkUsable returns the reason why a use of a global variable has to wait or can never be served, or nil.
func (s *Regions) checkUsable(st *state, kind string, wanted commit.Vector) error {
	switch {
	// Contradicts means that the ledger has different writes under the same numbers, because a ledger has been rolled back.
	case len(wanted) > 0 && st.Contradicts(wanted) != nil:
		return wire.ErrSessionLost
	case len(wanted) > 0 && !st.Has().Covers(wanted):
		return errBehind
	case len(wanted) > 0 && st.record.Repair.Outage:
		return errOutage
	case kind == "":
		return nil
	case st.IsDropped(kind):
		return versions.Dropped(kind)
	case !st.IsGlobal(kind) && s.mayBecomeGlobal(kind) != nil: // the variable is empty, and writes are refused, until the upgrade has finished
		return nil
	case !st.IsGlobal(kind) || !st.Founded: // Founded: the cluster has been set up as a region
		return errNoRegion
	case st.record.Waits(&st.Region):
		return errJoining
	case !st.Serves():
		return errCatchingUp
	}

	return nil
}

// confirmLoss reports whether the writes of a token still seem lost after this silo has caught up with the ledger's leader. Its
// replica may merely have lacked the writes, or the news that their region is linked again. Without an answer, it returns false.
func (s *Regions) confirmLoss(ctx context.Context, wanted commit.Vector) bool {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(maxWait(ctx), time.Until(deadline)/2)) // maxWait leaves nothing of a short deadline
		defer cancel()
	}

	if _, err := s.CatchUp(ctx); err != nil {
		return false
	}

	current := s.Ledger.Region()
	return seemsLost(&current, wanted)
}

// seemsLost reports whether a replica of the ledger lacks writes that no linked region will send. A cluster lacks its own writes if
// its silos have started from copies of their directories.
func seemsLost(r *commit.Region, wanted commit.Vector) bool {
	if len(wanted) == 0 || !r.Founded {
		return false
	}

	own := r.ID.Origin()
	return wanted.Of(own) > r.Has().Of(own) || region.NeverGets(r, wanted)
}

// AwaitView returns when a view may be read. A view that is computed from a global variable waits while the region is new or
// restored, and has not caught up. s may be nil.
func (s *Regions) AwaitView(ctx context.Context, name string) error {
	if s == nil {
		return nil
	}

	node := s.Kinds[name].Node()
	if st := s.state.Load(); node == nil || st.Founded && !st.record.Waits(&st.Region) {
		return nil
	}

	return s.awaitSources(ctx, node.Bound.Spec())
}

func (s *Regions) awaitSources(ctx context.Context, spec *flow.Spec) error {
	if slices.Contains(s.global, spec.Source) {
		if _, err := s.Await(ctx, spec.Source, nil); errors.Is(err, wire.ErrNotExecuted) {
			return err
		}
	}

	for _, in := range spec.Inputs {
		if err := s.awaitSources(ctx, in); err != nil {
			return err
		}
	}

	return nil
}

// MayDelete returns nil once the ledger would tell the other regions of the deletion of a global variable.
func (s *Regions) MayDelete(ctx context.Context, kind string) error {
	if !s.state.Load().IsGlobal(kind) {
		if err := s.mayBecomeGlobal(kind); err != nil {
			return err
		}
	}

	_, err := s.Await(ctx, kind, nil)
	return err
}

// Actor implements variablehost.Region.
func (s *Regions) Actor() crdt.Actor { return s.state.Load().ID.Origin() }

// Stamps implements variablehost.Region.
func (s *Regions) Stamps(ctx context.Context) (all []wire.Stamp, _ error) {
	if _, err := s.CatchUp(ctx); err != nil {
		return nil, err
	}

	r := s.Ledger.Region()
	for _, serial := range r.Has() {
		all = append(all, wire.RegionStamp(uint64(serial.Origin), serial.Number, serial.Era))
	}

	return all, nil
}
