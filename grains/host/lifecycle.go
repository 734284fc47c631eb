package host

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ready returns the implementation, made and activated in the first turn, for a turn that began then. The error is a
// *wire.CallError: the method was not called.
func (a *activation) instance(t *turn, method string, began time.Duration) (any, error) {
	a.mu.Lock()
	t.began = stampOf(began)
	impl := a.impl
	a.mu.Unlock()
	if impl != nil {
		return impl, nil
	}
	err := a.guard("activation", func() (err error) {
		if impl, err = a.newInstance(t); err != nil {
			return err
		}
		memory, ok := a.host.handovers.take(a.host, a.id(), a.token)
		to, takes := impl.(grains.HandsOver)
		if !ok || !takes {
			return nil
		}
		if err := a.guard("TakeOver", func() error {
			return a.runFirst(t, func(ctx context.Context) error { return to.TakeOver(ctx, memory) })
		}); err != nil {
			a.host.Logger.Warn("a grain did not take over the memory of its former activation, and starts without",
				slog.String("grain", a.id().String()), slog.Any("error", err))
			impl, err = a.newInstance(t)
			return err
		}
		return nil
	})
	if err != nil {
		a.lock()
		wounds := a.refuseCalls()
		a.unlock()
		a.wound(wounds)
		a.host.stopInBackground(a, "its activation failed")
		var failed error
		if panicked := a.guard("activation", func() error {
			failed = wire.NotActivated(a.id(), method, err, t.method.ErrorTable())
			return nil
		}); panicked != nil { // what OnActivate has returned is no error
			failed = wire.NotActivated(a.id(), method, panicked, nil)
		}
		return nil, failed
	}
	a.lock()
	a.impl = impl
	_ = a.signal(a.turnstile.Warm()) // wounds nobody: who shares the turn is plain
	a.unlock()
	return impl, nil
}

// make makes an instance and activates it.
func (a *activation) newInstance(t *turn) (any, error) {
	grain := a.core.NewGrain()
	impl := a.kind.New(grain)
	saved := a.bind(grain)
	if len(saved) > 0 {
		if err := a.runFirst(t, func(ctx context.Context) error { return a.loadSaved(ctx, saved) }); err != nil {
			return nil, err
		}
	}
	if on, ok := impl.(interface{ OnActivate(context.Context) error }); ok {
		return impl, a.runFirst(t, on.OnActivate)
	}
	return impl, nil
}

// first runs what comes before the method that t is for, in a turn that is lost when t is. A block that is begun
// there must not take the call's id.
func (a *activation) runFirst(t *turn, f func(context.Context) error) error {
	before := t.forActivation()
	a.lock()
	a.turns = append(a.turns, before)
	a.unlock()
	defer func() {
		a.lock()
		a.turns = slices.DeleteFunc(a.turns, func(o *turn) bool { return o == before })
		a.unlock()
	}()
	if why := t.isLost(); why != nil {
		_ = before.lose(why)
	}
	return f(before)
}

// bind takes over the grain's fields of transactional state, and returns those of durable state.
func (a *activation) bind(grain *wire.Grain) []wire.Saved {
	cells, saved := grain.Fields()
	a.lock()
	defer a.unlock()
	a.cells = nil
	for _, c := range cells {
		a.cells = append(a.cells, &cell{Cell: c, key: commit.StateKey{Grain: a.id(), State: c.Number()}})
	}
	return saved
}

// end refuses all calls that wait and all that come; the turns that run, or were given up for a while, go
// on. a.mu is held; the wounds are to be acted on without it.
func (a *activation) refuseCalls() (wounds []commit.Attempt) {
	a.moving = false
	if a.phase == serving {
		a.phase.to(refusing)
		if a.signals != nil {
			close(a.signals.refusing)
		}
	}
	if !a.host.faults.keepWaiters.On() {
		for call, w := range a.waiting {
			if !w.returns {
				delete(a.waiting, call)
				// Nothing is granted by this: who waits is refused, who yielded waits for those that run.
				wounds = append(wounds, a.signal(a.turnstile.Cancel(call))...)
				close(w.done)
			}
		}
	}
	a.checkDrained()
	return wounds
}

// settle closes quiet when the last turn has left an activation that refuses calls; a.mu is held.
func (a *activation) checkDrained() {
	if a.phase == serving || !a.phase.hasTurns() || a.yielded > 0 || a.turnstile.Running() {
		return
	}
	if a.phase.isClaimed() {
		a.phase.to(deactivating)
	} else {
		a.phase.to(empty)
	}
	if a.signals != nil {
		close(a.signals.drained)
	}
}

// ending is how an activation ends.
type ending struct {
	why   string
	moves bool            // the grain leaves this silo, and nothing is wrong with its activation
	to    view.SiloID     // takes over what the grain remembers; "": nobody
	token uint64          // that the slot is sealed under
	in    context.Context // bounds that
}

// stop ends the activation: what waits is refused, so that its callers go elsewhere; what runs ends; the
// grain is deactivated, and only then another activation may take its place. The error says that ctx ended
// first, or is OnDeactivate's. One call stops it; others only wait.
func (a *activation) stop(ctx context.Context, e ending) error {
	a.lock()
	moving := e.moves && (a.phase == serving || a.moving)
	wounds := a.refuseCalls()
	a.moving = moving
	first, streams := a.claim(), a.streams
	var over <-chan struct{} // nil for an idle activation, of which millions may end
	if !first {
		over = a.endSignals().gone
	} else if a.phase.hasTurns() {
		over = a.endSignals().drained
	}
	a.unlock()
	a.wound(wounds)
	if streams != nil {
		streams.Leave()
	}
	if over != nil {
		select {
		case <-over:
		case <-ctx.Done():
			return fmt.Errorf("%s still runs a turn: %w", a.id(), ctx.Err())
		}
	}
	if !first {
		return nil
	}
	defer a.markGone()
	defer a.host.forget(a)
	a.host.logDeactivated(a, e.why)
	a.endStreams()
	a.lock()
	dropped := a.dropped
	a.unlock()
	if a.impl == nil || dropped {
		return nil
	}
	if e.to != "" {
		a.handOver(e)
	}
	off, ok := a.impl.(onDeactivator)
	if !ok || a.isDropped() { // HandOver may still run
		return nil
	}
	bounded, cancel := a.host.leaveWithin(ctx)
	defer cancel()
	return a.runHook(bounded, "OnDeactivate", func() error { return a.runLast(bounded, off.OnDeactivate) })
}

// sharedDeadline is the context of all idle grains that begin to leave within a moment. A timer for each of a million would
// make the garbage collector run, and delay calls.
type sharedDeadline struct {
	mu     sync.Mutex
	ctx    context.Context
	cancel context.CancelFunc // not called: the context ends by its deadline, or with the host
	made   time.Time
}

// leaveWithin bounds ctx by about leaveTime.
func (h *Host) leaveWithin(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx != h.life {
		return context.WithTimeout(ctx, deactivateTime)
	}
	d := &h.idleDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.made) > deactivateTime/1000 {
		d.made = time.Now()
		d.ctx, d.cancel = context.WithTimeout(ctx, deactivateTime)
	}
	return d.ctx, func() {}
}

// hook runs a method of a grain that leaves. If the method ignores the end of ctx, the activation is fenced and ends
// without it.
func (a *activation) runHook(ctx context.Context, method string, f func() error) error {
	var err error
	if wire.RunOrAbandon(ctx, func() { err = a.guard(method, f) }) {
		return err
	}
	why := fmt.Errorf("%s of %s ignores the end of its context and was abandoned: %w", method, a.id(), ctx.Err())
	a.fence(why)
	return why
}

// fence takes the effect from everything that the activation does from now on.
func (a *activation) fence(why error) {
	a.lock()
	a.dropped = true
	a.unlock()
	a.revoke(why)
}

// leaveTime bounds OnDeactivate, as a call without a deadline is bounded.
const deactivateTime = link.DefaultTimeout

// last runs what comes after the last turn, as a turn that the calls which it makes are found to come back to.
func (a *activation) runLast(ctx context.Context, f func(context.Context) error) error {
	t := &turn{Context: ctx, activation: a, call: a.host.number(a.shard), traits: inOnDeactivate, method: hostMethod, began: stampOf(a.host.Now())}
	a.lock()
	a.turns = append(a.turns, t)
	a.unlock()
	defer func() {
		a.lock()
		a.turns = slices.DeleteFunc(a.turns, func(o *turn) bool { return o == t })
		a.unlock()
		t.finish()
	}()
	return f(t)
}

// farewells is which activation each waits for whose OnDeactivate runs: for the end of another, which may wait too.
type endWaits struct {
	mu    sync.Mutex
	waits map[*activation]*activation
}

// wait notes that a call below t waits for the end of an activation. It is false where that waits for one whose end t is
// a part of.
func (f *endWaits) wait(t *turn, ended *activation) (by *activation, ok bool) {
	for t != nil && t.traits&inOnDeactivate == 0 {
		t = t.from
	}
	if t == nil {
		return nil, true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for next := ended; next != nil; next = f.waits[next] {
		if next == t.activation {
			return nil, false
		}
	}
	if f.waits == nil {
		f.waits = map[*activation]*activation{}
	}
	f.waits[t.activation] = ended
	return t.activation, true
}

// over says that by waits no longer.
func (f *endWaits) over(by *activation) {
	if by != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.waits, by)
	}
}

// lost ends an activation whose grant is not held any more. Its grain is told nothing: what OnDeactivate would
// save comes too late, because another activation may have begun.
func (a *activation) endLost(in *view.Table) {
	why := fmt.Errorf("in version %d of the membership its slot has another holder, or was acquired anew", in.Number)
	a.fence(why)
	if !a.host.retire(a, math.MaxInt64, why.Error()) { // it is not idle
		a.host.stopInBackground(a, why.Error())
	}
}

// drop ends the activation at once and tells its grain nothing: it is not this silo's any more.
func (a *activation) drop(why error) {
	a.lock()
	a.dropped = true
	wounds := a.refuseCalls()
	a.unlock()
	a.wound(wounds)
	a.revoke(why)
	a.host.forget(a)
	a.host.sealing.begin(func() { a.host.finish(a, ending{why: why.Error()}) })
}

func (a *activation) isDropped() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dropped
}

func (a *activation) isStopping() bool {
	a.lock()
	defer a.unlock()
	return a.phase.isClaimed()
}
