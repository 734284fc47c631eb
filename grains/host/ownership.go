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

// This file keeps an activation from having effects after its silo has lost the grain. A turn is checked at three points:
// mayBegin when it gets the turn, mayContinue before each effect and after each wait, and mayReply before its reply leaves.
// A turn that fails one of the last two is lost for good (turn.lose). The checks run on the turn's own goroutine.
//
// Each check asks the standing whether the silo has a lease, and holds the slot under the activation's token.
// Standing.Begin also refuses a sealed slot. Resume and Reply do not, so that the turns there can finish. One check at the
// beginning would not do: the lease may run out during any wait, and another silo may then activate the grain.

// ownership says which grains this silo may serve now. An activation begins under a view.Grant: a slot with a fencing
// token. Each question goes to the newest view.Standing, with the newest reading of the lease's clock. Ownership also
// remembers the newest token of each slot, to refuse calls from activations that have been replaced.
type ownership struct {
	fence  fence
	config *Config
	faults *faults
}

// clock is the present time of leases.
func (o *ownership) clock() time.Duration {
	if o.faults.outliveLeases.On() {
		return math.MinInt64
	}
	return o.config.Now()
}

// newest returns the newest membership that this silo knows. Config.Standing and Config.Views get it one after the other.
func (o *ownership) newest() *view.Table {
	t := o.config.Standing().Table()
	if v := o.config.Views.Current(); v != nil && v.Number > t.Number {
		return v
	}
	return t
}

// slot is [Host.Slot].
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

// holds says whether this silo holds the slot of a grain, even if it may not serve it now.
func (o *ownership) holds(id wire.ID) bool {
	owner, ok := o.config.Standing().Table().OwnerOfSlot(id.Kind(), o.slot(id))
	return ok && owner.ID == o.config.Self
}

// held says whether a membership gives this silo the slot of an activation under its token, sealed or not. A merge of pools
// raises tokens without moving slots. Finishes says that this has happened, and that the activation's turns may finish.
func (o *ownership) held(t *view.Table, a *activation) bool {
	if a.isWorker() {
		return true
	}
	row, ok := t.OfSlot(a.id().Kind(), int(a.slot))
	return ok && row.Holder.ID == o.config.Self && (row.Token == a.token || o.config.Standing().Finishes(a.grant()) || o.faults.compareHolders.On())
}

// admits refuses a call whose calling grain has been replaced: its slot has a newer fencing token than by.
func (o *ownership) admits(by view.Grant) error {
	if by.Kind != "" && !o.faults.admitStale.On() {
		return o.fence.admit(by)
	}
	return nil
}

// isGrantLost says whether an error refuses a grant that the silo does not hold any more, or is giving away. The other
// refusals may pass while the grant stays: the silo has no lease, has none yet (Starting), or has heard of a membership that
// it has not applied (Behind).
func isGrantLost(err error) bool {
	r, ok := err.(*view.Refusal)
	return ok && r.Reason != view.NoLease && r.Reason != view.Behind && r.Reason != view.Starting
}

// mayBegin says why a call that has the turn must not run: this silo does not serve the grain, or the calling grain has been
// replaced. At is the time of the check. With inside, the call is a part of a running turn, which may finish where no new
// turn starts. The errors are errEnded, *view.Refusal and *view.StaleToken. Nothing was executed then.
func (a *activation) mayBegin(standing *view.Standing, by view.Grant, inside bool) (at time.Duration, err error) {
	return mayBeginAt(a, 0, standing, by, inside)
}

// mayBeginAt is mayBegin for a caller that may have just read the leases' clock. Otherwise at is 0.
func mayBeginAt(a *activation, at time.Duration, standing *view.Standing, by view.Grant, inside bool) (_ time.Duration, err error) {
	h := a.host
	if inside && a.gate.isDropped() { // so the turn that the call is a part of is lost too
		return 0, errEnded
	}

	if at == 0 {
		at = h.ownership.clock()
	}

	if a.isWorker() {
		return at, h.ownership.admits(by)
	}

	if inside {
		err = standing.Resume(at, a.grant())
	} else {
		err = standing.Begin(at, a.grant())
	}

	if err != nil && !(h.faults.serveAnything.On() && isGrantLost(err)) {
		return at, err
	}

	return at, h.ownership.admits(by)
}

// checkGrant says why the silo may not go on with turns of the activation.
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

// mayContinue says why the grain must not do anything for ctx, or use what it has waited for. A turn that it has
// refused once is lost for good.
func (a *activation) mayContinue(ctx context.Context) error {
	t := turnOf(ctx)
	if t != nil {
		if err := t.isLost(); err != nil {
			return err
		}
	}

	// own says that ctx is that of a turn of this activation. Only such a turn is marked as lost here.
	own := t != nil && t.activation == a
	if own {
		stopwatchOf(t).pause()
		a.checkOneBlock(ctx, t)
	}

	if !own && a.gate.isLosing() { // ctx may belong to a goroutine that a lost turn has started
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

// afterWait returns the error of a wait in ctx's turn, or that of mayContinue if the turn must not go on.
func (a *activation) afterWait(ctx context.Context, err error) error {
	watch := stopwatchIn(ctx, a)
	watch.discard() // drops the wait, if nothing has paused the stopwatch before it

	if lost := a.mayContinue(ctx); lost != nil {
		return lost
	}

	watch.restart()
	return err
}

func fenced(id wire.ID, why error) error {
	// Only the text of why is kept. A *view.Refusal would say that nothing was executed, which is not true of a turn.
	return fmt.Errorf("%s: %v: %w", id, why, wire.ErrFenced)
}

// mayReply says why the reply of a turn must not leave. Began is the standing under which the turn began.
func (a *activation) mayReply(t *turn, began *view.Standing) error {
	if err := t.isLost(); err != nil {
		return err
	}

	now := a.host.ownership.clock()
	t.repliedAt = max(now, 0) // the clock is negative if leases are switched off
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

// lose takes all further effects from a turn: its context is cancelled, and the blocks that it is in cannot commit.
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

	// The method of an iterator has kept the turn: see Keep.
	if tell := own.lost.Load(); tell != nil {
		(*tell)(err)
	}
	if b := t.opened.Load(); b != nil {
		b.Doom(err)
	}
	if t.in != nil {
		t.in.Doom(fmt.Errorf("%w: %w", err, wire.ErrAborted))
	}

	return err
}

// fence has the newest fencing token that was seen for each slot, in memberships or in calls. It is a view.Fence for many
// goroutines. Every call by a grain reads it, and processors would wait for each other at one lock. So a reader takes one of
// many locks, and a writer takes all.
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

// admit returns a *view.StaleToken if g has an older token than the newest. It remembers a newer one.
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
