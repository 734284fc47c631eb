package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps an activation from having effects after its silo has lost the grain. A turn is checked at three points: by
// mayBegin when it gets the turn, by mayContinue before each effect and after each wait, and by mayReply before its reply is
// sent. A turn that fails one of the last two checks is fenced permanently (turn.fence). The checks run on the turn's own
// goroutine.
//
// Each check asks the lease state (view.Standing) whether the silo has a lease, and holds the slot under the activation's fencing
// token. Standing.Begin also refuses a slot that is sealed for a move (seal.go). Resume and Reply do not, so that the turns there
// can finish. A single check at the beginning would not be enough: the lease may expire during any wait, and another silo may then
// activate the grain.

// ownership decides which grains this silo may serve now. An activation begins under a view.Grant: a slot with a fencing token.
// Each check uses the newest view.Standing, and a fresh reading of the lease clock. ownership also remembers the newest token of
// each slot, to refuse calls from activations that have been replaced.
type ownership struct {
	tokens fencingTokens
	config *Config
	faults *faults
}

// clock returns the current time of the lease clock.
func (o *ownership) clock() time.Duration {
	if o.faults.outliveLeases.On() {
		return math.MinInt64
	}
	return o.config.Now()
}

// newestMembership returns the newest membership that this silo knows. Config.Standing and Config.Views are updated one after the
// other, so either may be ahead.
func (o *ownership) newestMembership() *view.Table {
	t := o.config.Standing().Table()
	if v := o.config.Views.Current(); v != nil && v.Number > t.Number {
		return v
	}
	return t
}

// slot implements [Host.Slot].
func (o *ownership) slot(id wire.ID) int {
	k := o.config.Kinds[id.Kind()].Grain()
	if k == nil {
		return o.config.Standing().Table().Slot(id)
	}

	if k.ChoosesSlot() {
		if slot, ok := o.config.Directory.Find(id); ok {
			return slot
		}
	}

	return view.SlotIn(id, k.Group)
}

// grantFor returns the grant under which an activation of a grain may begin here. The error is a *view.Refusal.
func (o *ownership) grantFor(id wire.ID) (view.Grant, error) {
	g, err := o.config.Standing().ActivateIn(o.clock(), id.Kind(), o.slot(id))
	if o.faults.activateAnything.On() && isGrantLost(err) {
		return g, nil
	}
	return g, err
}

// holds reports whether this silo holds the slot of a grain, even if it may not serve it now.
func (o *ownership) holds(id wire.ID) bool {
	owner, ok := o.config.Standing().Table().OwnerOfSlot(id.Kind(), o.slot(id))
	return ok && owner.ID == o.config.Self
}

// holdsGrant reports whether a membership gives this silo the slot of an activation under its token, sealed or not. A merge of
// pools (sets of kinds that the same silos host) raises tokens without moving slots. Standing.Finishes reports whether that has
// happened, in which case the activation's turns may finish.
func (o *ownership) holdsGrant(t *view.Table, a *activation) bool {
	if a.isWorker() {
		return true
	}
	row, ok := t.OfSlot(a.id().Kind(), int(a.slot))
	return ok && row.Holder.ID == o.config.Self && (row.Token == a.token || o.config.Standing().Finishes(a.grant()) || o.faults.compareHolders.On())
}

// checkCallerToken refuses a call whose calling grain has been replaced, which means that its slot has a newer fencing token than
// callerGrant.
func (o *ownership) checkCallerToken(callerGrant view.Grant) error {
	if callerGrant.Kind != "" && !o.faults.admitStale.On() {
		return o.tokens.admit(callerGrant)
	}
	return nil
}

// isGrantLost reports whether an error refuses a grant that the silo no longer holds, or is giving away. The other refusals are
// temporary, and the grant may survive them: the silo has no lease, has none yet (Starting), or has heard of a membership that it
// has not applied (Behind).
func isGrantLost(err error) bool {
	r, ok := err.(*view.Refusal)
	return ok && r.Reason != view.NoLease && r.Reason != view.Behind && r.Reason != view.Starting
}

// mayBegin returns an error if a call that has the turn must not run: this silo does not serve the grain, or the calling grain
// has been replaced. now is the time of the check. If inRunningTurn is set, the call is a part of a running turn, which may
// finish where no new turn starts. The errors are errEnded, *view.Refusal and *view.StaleToken, and all mean that nothing was
// executed.
func (a *activation) mayBegin(leaseState *view.Standing, callerGrant view.Grant, inRunningTurn bool) (now time.Duration, err error) {
	return mayBeginAt(a, 0, leaseState, callerGrant, inRunningTurn)
}

// mayBeginAt is mayBegin for a caller that may have just read the lease clock. A caller that has not read it passes 0 for now.
func mayBeginAt(a *activation, now time.Duration, leaseState *view.Standing, callerGrant view.Grant, inRunningTurn bool) (_ time.Duration, err error) {
	h := a.host
	if inRunningTurn && a.scheduler.isKilled() { // the turn that the call is a part of is fenced too
		return 0, errEnded
	}

	if now == 0 {
		now = h.ownership.clock()
	}

	if a.isWorker() {
		return now, h.ownership.checkCallerToken(callerGrant)
	}

	if inRunningTurn {
		err = leaseState.Resume(now, a.grant())
	} else {
		err = leaseState.Begin(now, a.grant())
	}

	if err != nil && !(h.faults.serveAnything.On() && isGrantLost(err)) {
		return now, err
	}

	return now, h.ownership.checkCallerToken(callerGrant)
}

// checkGrant returns an error if the silo may not continue the turns of the activation.
func (a *activation) checkGrant() error {
	if a.isWorker() {
		return nil
	}

	err := a.host.Standing().Resume(a.host.ownership.clock(), a.grant())
	if a.host.faults.serveAnything.On() && isGrantLost(err) {
		return nil
	}

	return err
}

// mayContinue returns an error if the grain must not do anything for ctx, or use a result that it has waited for. A turn that
// fails this check once is fenced permanently.
func (a *activation) mayContinue(ctx context.Context) error {
	t := turnOf(ctx)
	if t != nil {
		if err := t.fenceError(); err != nil {
			return err
		}
	}

	// Only a turn of this activation is fenced here.
	isOwnTurn := t != nil && t.activation == a
	if isOwnTurn {
		stopwatchOf(t).pause()
		a.checkSingleTxn(ctx, t)
	}

	if !isOwnTurn && a.scheduler.isFenced() { // ctx may belong to a goroutine that a fenced turn has started
		return fmt.Errorf("%s: the silo has lost the grain, now or during a turn that is still running: %w", a.id(), wire.ErrFenced)
	}

	err := a.checkGrant()
	switch {
	case err == nil:
		return nil
	case isOwnTurn:
		return t.fence(err)
	}

	return newFencedError(a.id(), err)
}

// afterWait returns the error of a wait in ctx's turn, or the error of mayContinue if the turn must not continue.
func (a *activation) afterWait(ctx context.Context, err error) error {
	watch := stopwatchIn(ctx, a)
	watch.discard() // excludes the wait from the measurement, if nothing paused the stopwatch before it

	if fenceErr := a.mayContinue(ctx); fenceErr != nil {
		return fenceErr
	}

	watch.restart()
	return err
}

func newFencedError(id wire.ID, reason error) error {
	// Only the text of reason is kept. A *view.Refusal would imply that nothing was executed, which is not true of a turn.
	return fmt.Errorf("%s: %v: %w", id, reason, wire.ErrFenced)
}

// mayReply returns an error if the reply of a turn must not be sent. initial is the lease state under which the turn began.
func (a *activation) mayReply(t *turn, initial *view.Standing) error {
	if err := t.fenceError(); err != nil {
		return err
	}

	now := a.host.ownership.clock()
	t.repliedAt = max(now, 0) // the clock is negative if leases are switched off
	if a.isWorker() {
		return nil
	}

	leaseState := a.host.Standing()
	if leaseState == initial && leaseState.Leased(now) { // a lease state is immutable, so the silo still holds the slot
		return nil
	}

	err := leaseState.Reply(now, a.grant())
	if err == nil || a.host.faults.serveAnything.On() && isGrantLost(err) {
		return nil
	}

	return t.fence(err)
}

// fenceError returns the error with which the turn was fenced, or nil if it was not.
func (t *turn) fenceError() error {
	if own := t.ownContext.Load(); own != nil && own.fenceErr.Load() != nil {
		return *own.fenceErr.Load()
	}
	return nil
}

// fence keeps a turn from having any further effect: its context is cancelled, and the transactions that it is in cannot commit.
func (t *turn) fence(reason error) error {
	err := reason
	if !errors.Is(err, wire.ErrFenced) {
		err = newFencedError(t.activation.id(), reason)
	}

	ownCtx := t.cancellable()
	if !ownCtx.fenceErr.CompareAndSwap(nil, &err) {
		return t.fenceError()
	}

	ownCtx.cancel(err)
	t.stopAttempt(err)

	// The method of an iterator has kept the turn: see Keep.
	if notify := ownCtx.onFenced.Load(); notify != nil {
		(*notify)(err)
	}
	if b := t.openBranch.Load(); b != nil {
		b.Doom(err)
	}
	if t.branch != nil {
		t.branch.Doom(fmt.Errorf("%w: %w", err, wire.ErrAborted))
	}

	return err
}

// fencingTokens has the newest fencing token that was seen for each slot, in memberships or in calls. It is a view.Fence that is
// safe for concurrent use. Every call by a grain reads it, and CPUs would contend for a single lock. So a reader takes one of
// many locks, and a writer takes all of them.
type fencingTokens struct {
	locks [16]struct {
		sync.RWMutex
		_ [104]byte // padding, so that each lock has a cache line of its own
	}
	seen view.Fence
}

func (f *fencingTokens) withAllLocks(do func()) {
	for i := range f.locks {
		f.locks[i].Lock()
		defer f.locks[i].Unlock()
	}
	do()
}

func (f *fencingTokens) apply(t *view.Table) { f.withAllLocks(func() { f.seen.Apply(t) }) }

// admit returns a *view.StaleToken if g has an older token than the newest. It remembers a newer one.
func (f *fencingTokens) admit(g view.Grant) (err error) {
	lock := &f.locks[g.Slot%len(f.locks)]
	lock.RLock()
	newest := f.seen.Newest(g.Kind, g.Slot)
	lock.RUnlock()

	if g.Token != newest {
		f.withAllLocks(func() { err = f.seen.Admit(g) })
	}

	return err
}
