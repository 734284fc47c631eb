package regions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each use of a global variable first calls Await, on its own goroutine. Await waits while the region is fetching its
// variables, or lacks writes that the caller's session token has seen. It reads a state: an immutable copy of what ledger 0
// says of the region, which followLedger replaces after each change.

const (
	// patience is for how long global variables wait after the last progress of catching up. Then the sender counts as dead.
	patience = 5 * time.Second
	// defaultWait bounds the wait of a caller without a deadline.
	defaultWait = 10 * time.Second
	// answerTime is the least that a wait leaves of its caller's time. The caller may ask each replica in turn.
	answerTime = 100 * time.Millisecond
)

var (
	errCatchingUp = fmt.Errorf("the region is fetching its global variables. Try again: %w", wire.ErrNotExecuted)
	errNoRegion   = fmt.Errorf("the ledger has yet to take the variable as global. Try again, or see siloctl status: %w", wire.ErrNotExecuted)
	errBehind     = fmt.Errorf("writes of another region have not arrived: %w: %w", wire.ErrNotExecuted, wire.ErrBehind)
)

// state is what the ledger has said of its region lately. Readers use it without the ledger's lock. It is never changed.
type state struct {
	commit.Region
	pos       uint64        // the ledger said it here, or before
	opened    uint64        // the position since which the region serves
	waitUntil time.Time     // because the region catches up
	replaced  chan struct{} // closed when there is a newer state
}

// followLedger replaces the state after each change, until the incarnation ends.
func (s *Regions) followLedger() {
	changed := make(chan struct{}, 1)
	defer s.Ledgers.Ledger.WatchRegion(func() { lifetime.Signal(changed) })()
	var p progress
	for {
		old := s.state.Load()
		next := &state{Region: s.Ledgers.Ledger.Region(), opened: old.opened, replaced: make(chan struct{})}
		next.pos, next.waitUntil = s.Ledgers.Ledger.Pos(), p.note(&next.Region)
		// opened follows the position while the region does not serve or catches up, and stands still afterwards.
		if !old.Serves() || !old.waitUntil.IsZero() {
			next.opened = next.pos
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

// progress is the furthest that catching up has come. A transfer that repeats itself makes none, so a link that fails again and
// again does not keep the variables waiting.
type progress struct {
	at time.Time // zero unless the region catches up

	// These are of a transfer of states.
	sender string
	done   commit.Tag
	pieces uint64
	// met counts the regions that a new one has heard before a transfer.
	met int
}

// note returns until when global variables wait, or zero. They wait during a transfer, and in a new region that has yet to
// get the others' writes. They would otherwise look old or empty. But they wait only for patience after the last progress.
func (p *progress) note(r *commit.Region) time.Time {
	now := progress{at: time.Now(), sender: r.Stage.Sender, done: r.Stage.Transfer.Done, pieces: r.Stage.Received()}
	if now.sender == "" {
		var isNew bool
		if now.met, isNew = newcomer(r); !isNew {
			*p = progress{}
			return time.Time{}
		}
	}
	// A transfer sends the variables in the order of their tags, which are hashes. done is the last whole one.
	order := bytes.Compare(now.done[:], p.done[:])
	if p.at.IsZero() || now.sender != p.sender || now.met > p.met || order > 0 || order == 0 && now.pieces > p.pieces {
		*p = now
	}
	return p.at.Add(patience)
}

// newcomer says whether a region has no global write, while the others may have some. met counts the regions that it has
// heard from.
func newcomer(r *commit.Region) (met int, is bool) {
	linked, ahead := false, false
	for _, other := range r.Others {
		// The cluster of another region is known from the first contact on.
		if linked = linked || !other.Removed; other.ID.Cluster != "" {
			met, ahead = met+1, ahead || len(other.Has) > 0
		}
	}
	return met, linked && (met == 0 || ahead) && len(r.Has()) == 0
}

// Await implements variables.Region. The empty kind stands for no particular variable. The caller's replica must have
// applied ledger 0 up to pos before it answers. For a caller with stamps, that is a position that has their writes. For
// others it is where the region began to serve, so that they see all of a transfer.
func (s *Regions) Await(ctx context.Context, kind string, seen []wire.Stamp) (pos uint64, _ error) {
	wanted := vectorOf(seen)
	var late <-chan time.Time
	for {
		st := s.state.Load()
		why := s.obstacle(st, kind, wanted)
		switch {
		case why == nil && len(wanted) > 0:
			return st.pos, nil
		case why == nil:
			return st.opened, nil
		case why == wire.ErrSessionLost || errors.Is(why, wire.ErrDeleted):
			return 0, why
		case late == nil:
			late = time.After(longestWait(ctx))
		}
		var impatient <-chan time.Time
		if left := time.Until(st.waitUntil); left > 0 {
			impatient = time.After(left)
		}
		select {
		case <-st.replaced:
			continue
		case <-impatient:
			continue
		case <-late:
		case <-ctx.Done():
		case <-s.Life.Done():
		}
		return 0, why
	}
}

// vectorOf returns the stamps that are of regions. Such a stamp has the origin in its field Silo, and the era in View.
func vectorOf(seen []wire.Stamp) (v commit.Vector) {
	for _, stamp := range seen {
		if stamp.OfRegion() {
			v = append(v, commit.Serial{Origin: crdt.Actor(stamp.Silo), Number: stamp.Number, Era: stamp.View})
		}
	}
	return v
}

// shown caches the last success of AwaitEverywhere: in that view, all silos that are up show the writes of has.
type shown struct {
	view uint64
	has  commit.Vector
}

// AwaitEverywhere returns when the variables of all silos that are up show the writes of some stamps. So any later use of a global
// variable sees them, also one by a grain. The error is a wire.ErrBehind.
func (s *Regions) AwaitEverywhere(ctx context.Context, seen []wire.Stamp) error {
	wanted := vectorOf(seen)
	if _, err := s.Await(ctx, "", seen); err != nil || len(wanted) == 0 {
		return err
	}
	for st := s.state.Load(); ; {
		v := s.Self.Views.Current()
		if known := s.shown.Load(); known != nil && known.view == v.Number && known.has.Covers(wanted) {
			return nil
		}
		err := s.Variables.AwaitSilos(ctx, v, st.pos)
		if err == nil {
			s.shown.Store(&shown{v.Number, st.Has()})
			return nil
		}
		if !backoff.Sleep(ctx, answerTime) {
			return fmt.Errorf("a silo has not confirmed the writes of the token (%s): %w", wire.WithoutFate(err.Error()), wire.ErrBehind)
		}
	}
}

// longestWait leaves time for an answer, so that a caller on another node learns that nothing was done.
func longestWait(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		return left - max(left/10, answerTime)
	}
	return defaultWait
}

// obstacle says why a use of a global variable has to wait, or can never be served.
func (s *Regions) obstacle(st *state, kind string, wanted commit.Vector) error {
	switch {
	// Contradicts: the ledger has other writes under the same numbers, because a ledger has gone back in time.
	case len(wanted) > 0 && (st.Contradicts(wanted) != nil || st.neverGets(wanted)):
		return wire.ErrSessionLost
	case len(wanted) > 0 && !st.Has().Covers(wanted):
		return errBehind
	case kind == "":
		return nil
	case st.IsDropped(kind):
		return versions.Dropped(kind)
	case !st.IsGlobal(kind) && s.mayBecomeGlobal(kind) != nil: // it is empty, and writes are refused, until the upgrade has ended
		return nil
	case !st.IsGlobal(kind) || !st.Founded:
		return errNoRegion
	case !st.Serves() || time.Now().Before(st.waitUntil):
		return errCatchingUp
	}
	return nil
}

// neverGets says that writes of another cluster are missing, and that no region is left to send them.
func (st *state) neverGets(wanted commit.Vector) bool {
	if !st.Founded || !st.Serves() || slices.ContainsFunc(st.Others, func(other commit.LinkedRegion) bool { return !other.Removed }) {
		return false
	}
	foreign := slices.DeleteFunc(slices.Clone(wanted), func(one commit.Serial) bool { return one.Origin == st.ID.Origin() })
	return !st.Has().Covers(foreign)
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

// Actor implements variables.Region.
func (s *Regions) Actor() crdt.Actor { return s.state.Load().ID.Origin() }

// Stamps implements variables.Region.
func (s *Regions) Stamps(ctx context.Context) (all []wire.Stamp, _ error) {
	if _, err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	r := s.Ledgers.Ledger.Region()
	for _, one := range r.Has() {
		all = append(all, wire.RegionStamp(uint64(one.Origin), one.Number, one.Era))
	}
	return all, nil
}
