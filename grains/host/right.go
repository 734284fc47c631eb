package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Here is what a turn is allowed: the questions of view.Standing, each asked of the newest standing at the
// newest reading of the clock, and what follows from their answers.

// clock is the present time of leases.
func (h *Host) clock() time.Duration {
	if h.faults.outliveLeases.On() {
		return math.MinInt64
	}
	return h.Now()
}

// newest is the newest view that this silo knows. The standing and the holder of views are given theirs one
// after the other.
func (h *Host) newest() *view.Table {
	t := h.Standing().Table()
	if v := h.Views.Current(); v != nil && v.Number > t.Number {
		return v
	}
	return t
}

// activate says whether an activation of id may begin here, and under which grant; the error is a
// *view.Refusal.
func (h *Host) grantFor(id wire.ID) (view.Grant, error) {
	g, err := h.Standing().ActivateIn(h.clock(), id.Kind(), h.Slot(id))
	if h.faults.activateAnything.On() && isGrantLost(err) {
		return g, nil
	}
	return g, err
}

// lost says that an error is the refusal of a grant that is not held any more, or is on its way out.
func isGrantLost(err error) bool {
	r, ok := err.(*view.Refusal)
	return ok && r.Reason != view.NoLease && r.Reason != view.Behind && r.Reason != view.Starting
}

// begin says whether a call that has the turn may run in it: this silo serves the grain, and who calls has
// no successor. At is when that was asked. A call inside of another turn of the grain is a part of that turn, which
// may finish where no turn starts any more. Errors are errEnded, *view.Refusal and *view.StaleToken; nothing was
// executed.
func (a *activation) mayBegin(standing *view.Standing, by view.Grant, inside bool) (at time.Duration, err error) {
	h := a.host
	if inside && a.isDropped() { // and with it what the call is a part of
		return 0, errEnded
	}
	if a.isWorker() {
		return h.clock(), h.admits(by)
	}
	if at = h.clock(); inside {
		err = standing.Resume(at, a.grant())
	} else {
		err = standing.Begin(at, a.grant())
	}
	if err != nil && !(h.faults.serveAnything.On() && isGrantLost(err)) {
		return at, err
	}
	return at, h.admits(by)
}

// admits lets a call in unless the grain that makes it has a successor.
func (h *Host) admits(by view.Grant) error {
	if by.Kind != "" && !h.faults.admitStale.On() {
		return h.fence.admit(by)
	}
	return nil
}

// resume says whether a turn of the activation may go on.
func (a *activation) checkGrant() error {
	if a.isWorker() {
		return nil
	}
	err := a.host.Standing().Resume(a.host.clock(), a.grant())
	if a.host.faults.serveAnything.On() && isGrantLost(err) {
		return nil
	}
	return err
}

// goOn says whether something may be done, and whether what was waited for counts, for ctx through the
// activation. Once it has refused a turn, it refuses it for good.
func (a *activation) mayContinue(ctx context.Context) error {
	t := turnOf(ctx)
	if t != nil {
		if err := t.isLost(); err != nil {
			return err
		}
	}
	own := t != nil && t.activation == a
	if own {
		a.checkOneBlock(ctx, t)
	}
	if !own && a.isLosing() { // on behalf of a turn that must not go on, or beside it
		return fmt.Errorf("%s: it was lost, or a turn that has not ended yet has lost it: %w", a.id(), wire.ErrFenced)
	}
	err := a.checkGrant()
	switch {
	case err == nil:
		return nil
	case own:
		return t.lose(err)
	}
	return fenced(a.id(), err)
}

// losing says whether a turn that must not go on is not over yet, or the activation is not this silo's any more:
// others may have heard of that before this one does.
func (a *activation) isLosing() bool {
	a.lock()
	defer a.unlock()
	return a.dropped || slices.ContainsFunc(a.turns, func(t *turn) bool { return t.isLost() != nil })
}

func fenced(id wire.ID, why error) error {
	// A *view.Refusal says of itself that nothing was executed, which is not true of a turn: its text stays.
	return fmt.Errorf("%s: %v: %w", id, why, wire.ErrFenced)
}

// reply says whether the reply of a turn may leave. Began is the standing under which the turn began.
func (a *activation) mayReply(t *turn, began *view.Standing) error {
	if err := t.isLost(); err != nil {
		return err
	}
	now := a.host.clock()
	t.repliedAt = max(now, 0) // a lease that is not looked at has no time
	if a.isWorker() {
		return nil
	}
	standing := a.host.Standing()
	if standing == began && standing.Leased(now) { // it is immutable, so it still holds the slot
		return nil
	}
	err := standing.Reply(now, a.grant())
	if err == nil || a.host.faults.serveAnything.On() && isGrantLost(err) {
		return nil
	}
	return t.lose(err)
}

// isLost says why the turn must not go on, if that was found out.
func (t *turn) isLost() error {
	if own := t.ownContext.Load(); own != nil && own.why.Load() != nil {
		return *own.why.Load()
	}
	return nil
}

// lose ends a turn for good as far as its effects go: its context is cancelled, and the blocks that it is in
// cannot commit.
func (t *turn) lose(why error) error {
	err := why
	if !errors.Is(err, wire.ErrFenced) {
		err = fenced(t.activation.id(), why)
	}
	own := t.cancellable()
	if !own.why.CompareAndSwap(nil, &err) {
		return t.isLost()
	}
	own.cancel(err)
	t.stopAttempt(err)
	if tell := own.lost.Load(); tell != nil {
		(*tell)(err)
	}
	if b := t.opened.Load(); b != nil {
		b.Doom(err)
	}
	if t.in != nil {
		t.in.Doom(fmt.Errorf("%w: %w", err, wire.ErrAborted))
	}
	if whole, ok := t.Context.(*turn); ok && whole.call == t.call { // t is the activation that it begins with
		_ = whole.lose(why)
	}
	return err
}

// revoke ends all turns of the activation as lose does.
func (a *activation) revoke(why error) {
	a.lock()
	turns, deputy := slices.Clone(a.turns), a.secondary
	a.unlock()
	if deputy != nil {
		deputy.revoke(why)
	}
	for _, t := range turns {
		_ = t.lose(why)
	}
}

// fence is a view.Fence for many goroutines. Every call by a grain reads it, and processors would wait for each other at
// one lock. So a reader takes one of many locks, and a writer takes all.
type fence struct {
	locks [16]struct {
		sync.RWMutex
		_ [104]byte // a cache line of its own
	}
	seen view.Fence
}

func (f *fence) change(do func()) {
	for i := range f.locks {
		f.locks[i].Lock()
		defer f.locks[i].Unlock()
	}
	do()
}

func (f *fence) apply(t *view.Table) { f.change(func() { f.seen.Apply(t) }) }

// admit lets a grant pass or returns a *view.StaleToken.
func (f *fence) admit(g view.Grant) (err error) {
	lock := &f.locks[g.Slot%len(f.locks)]
	lock.RLock()
	newest := f.seen.Newest(g.Kind, g.Slot)
	lock.RUnlock()
	if g.Token != newest {
		f.change(func() { err = f.seen.Admit(g) })
	}
	return err
}
