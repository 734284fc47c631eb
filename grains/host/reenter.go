package host

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// back says how a call that turns of its own grain wait for may run. The zero back is that of any other call.
type reentry struct {
	// within is the turn that it runs inside of, 0 for none.
	within commit.CallID
	// of is a turn that waits for it without having the grain's turn: it is a part of that, and waits like
	// anyone else.
	of commit.CallID
}

// isPart says whether the turn that a call came back to is still under way, so that the call is a part of what
// may finish where no turn starts any more; a.mu is held.
func (a *activation) isPart(b reentry) bool {
	return b.within != 0 && a.turnstile.Has(b.within) || b.of != 0 && a.turnOf(b.of) != nil
}

// turnOf is the turn of that call here, nil if it is over; a.mu is held.
func (a *activation) turnOf(call commit.CallID) *turn {
	for _, t := range a.turns {
		if t.call == call {
			return t
		}
	}
	return nil
}

// back finds the turns of this grain that wait for the call. In one block it runs inside of the last of them.
// Otherwise each must either have given the turn up for what it waits for, or read only, as the call does:
// else the call would wait for ever.
func (a *activation) findReentry(t *turn, r *request) (b reentry, err error) {
	if t.from == nil && len(t.chain) == 0 || a.host.faults.waitInCycles.On() || a.isWorker() {
		return b, nil // a worker has another activation for the call: see hire
	}
	blocked := false
	for l := range t.waiters(r.in) {
		if l.Grain != a.id() {
			continue
		}
		if l.InBlock && b == (reentry{}) && !blocked {
			return reentry{within: l.Call}, nil
		}
		switch a.howWaits(l.Call, r) {
		case waitsWithoutTurn:
			b.of = l.Call
		case waitsReading:
			if b.within == 0 {
				b.within = l.Call
			}
		case waitsWithTurn:
			blocked = true
		}
	}
	if !blocked {
		return b, nil
	}
	var path []string
	for _, l := range append(t.from.links(t.in), t.chain...) {
		path = append(path, l.Grain.String())
	}
	return b, &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrCycle,
		Detail: strings.Join(append(path, a.id().String()), " → ")}
}

// waiting is how a turn waits for a call that has come back.
type waitKind uint8

const (
	notWaiting       waitKind = iota // it does not: it is not here any more
	waitsWithoutTurn                 // without the turn
	waitsReading                     // with it, and neither changes anything
	waitsWithTurn                    // with it
)

func (a *activation) howWaits(call commit.CallID, r *request) waitKind {
	a.lock()
	defer a.unlock()
	switch t := a.turnOf(call); {
	case t == nil:
		return notWaiting
	case t.state&givenUp != 0:
		return waitsWithoutTurn
	case t.traits&readOnly != 0 && t.in == nil && r.shares():
		return waitsReading
	}
	return waitsWithTurn
}

// waiters are the turns that wait for the call of t, which is made in block in; the innermost first.
func (t *turn) waiters(in *link.Branch) func(yield func(link.Link) bool) {
	return func(yield func(link.Link) bool) {
		chain, foreign := t.chain, false
		for f := t.from; f != nil; f = f.from {
			if !yield(f.link(in)) {
				return
			}
			chain, foreign = f.chain, !f.isOf(in)
		}
		for i := len(chain) - 1; i >= 0; i-- {
			l := chain[i]
			l.InBlock = l.InBlock && !foreign
			if !yield(l) {
				return
			}
		}
	}
}

// whileAway makes a call for which t gives the turn up, unless a block is open in it. The turn is back before
// it returns.
func (a *activation) withoutTurn(ctx context.Context, t *turn, call func() error) error {
	if t.in == nil && wire.BlockOf(ctx) == nil && a.giveUp(t) {
		defer a.comeBack(t, commit.Holder{})
	}
	return call()
}

// giveUp gives the turn up for one more call of t; it does not where the turn must stay, nor inside of another one
// that keeps it: nobody would be let in, and t would come back behind those who wait for that one.
func (a *activation) giveUp(t *turn) bool {
	a.lock()
	for t.state&(givenUp|exited|pinned|sharing|nested) == 0 && a.inside[len(a.inside)-1] != t.call {
		// A call that came back into the turn, and whose answer nobody waits for any more, still runs in it.
		changed := a.change()
		a.unlock()
		<-changed
		a.lock()
	}
	if t.state&(exited|pinned|nested) != 0 || t.callsOut == math.MaxUint16 {
		a.unlock()
		return false
	}
	t.callsOut++
	if t.state&givenUp != 0 {
		a.unlock()
		return true
	}
	t.state |= givenUp
	a.yielded++
	a.inside = slices.DeleteFunc(a.inside, func(c commit.CallID) bool { return c == t.call })
	a.notifyChange()
	wounds := a.signal(a.turnstile.Leave(t.call))
	a.unlock()
	a.wound(wounds)
	return true
}

// comeBack returns when a call for which t gave the turn up is over, and t has the turn again. With several
// calls under way at a time it comes back when the last of them is over: until then some of t's code waits for a
// call that may have to come back to the grain. By is the attempt that is about to begin in t, if any: it wounds younger ones.
func (a *activation) comeBack(t *turn, by commit.Holder) {
	a.lock()
	defer a.unlock()
	t.callsOut--
	for t.state&givenUp != 0 {
		if t.callsOut > 0 || t.state&returning != 0 {
			changed := a.change()
			a.unlock()
			<-changed
			a.lock()
			continue
		}
		t.state |= returning
		if !a.awaitReturn(t, by) {
			return
		}
		t.state &^= returning
		if t.callsOut > 0 { // another call has begun meanwhile, on another goroutine
			wounds := a.signal(a.turnstile.Leave(t.call))
			a.notifyChange()
			a.unlock()
			a.wound(wounds)
			a.lock()
			continue
		}
		a.noteBack(t)
	}
}

// isBack notes that t has the turn again; a.mu is held.
func (a *activation) noteBack(t *turn) {
	t.state &^= givenUp
	a.yielded--
	a.inside = append(a.inside, t.call)
	a.notifyChange()
}

// fetch waits for the turn for t, whose method runs, whatever happens meanwhile. It is false where the method
// has returned. a.mu is held before and after, not in between.
func (a *activation) awaitReturn(t *turn, by commit.Holder) bool {
	if a.host.faults.comeBackBeside.On() {
		return true
	}
	granted, w, wounds := a.arriveAgain(t, by)
	if w != nil {
		w.returns = true
	}
	a.unlock()
	a.wound(wounds)
	if !granted {
		<-w.done
	}
	a.lock()
	if t.state&exited == 0 && !granted && !w.granted && !by.IsPlain() { // the attempt has ended meanwhile
		return a.awaitReturn(t, commit.Holder{})
	}
	return t.state&exited == 0
}

// arriveAgain is arrive for a turn that was given up.
func (a *activation) arriveAgain(t *turn, by commit.Holder) (granted bool, w *waiter, wounds []commit.Attempt) {
	if by.IsPlain() {
		return a.arrive(t, by, 0, t.state&sharing != 0)
	}
	granted, out := a.turnstile.Resume(t.call, by)
	if !granted {
		w = a.addWaiter(t.call)
	}
	return granted, w, a.signal(out)
}

// abandon ends a turn that is over and was given up for calls that its method has not waited for; a.mu is held.
func (a *activation) abandon(t *turn) {
	t.state &^= givenUp
	a.yielded--
	if w := a.waiting[t.call]; w != nil {
		delete(a.waiting, t.call)
		close(w.done)
	}
}

// own makes the turn t's own, and keeps it from being given up for calls: a block is about to be opened in it.
// It comes back from the calls that are under way first. The error says that turns which wait for t have the
// grain's turn too, or that t must not go on.
func (a *activation) pin(ctx context.Context, t *turn) error {
	a.takeBack(t)
	a.lock()
	for t.state&givenUp != 0 {
		changed := a.change()
		a.unlock()
		<-changed
		a.lock()
	}
	if t.state&sharing != 0 && t.state&nested != 0 {
		a.unlock()
		return &wire.CallError{To: a.id(), Method: t.method.Info().Name, Cause: wire.ErrCycle,
			Detail: "an atomic block begins in a readonly method whose grain already waits for this call; begin it in the first method"}
	}
	t.state |= pinned
	if t.state&sharing == 0 {
		a.unlock()
		return nil
	}
	t.state &^= sharing
	a.yielded++
	a.inside = slices.DeleteFunc(a.inside, func(c commit.CallID) bool { return c == t.call })
	granted, out := a.turnstile.Alone(t.call)
	var w *waiter
	if !granted {
		w = a.addWaiter(t.call)
		w.returns = true
	}
	wounds := a.signal(out)
	a.unlock()
	a.wound(wounds)
	if !granted {
		<-w.done
	}
	a.lock()
	a.yielded--
	a.inside = append(a.inside, t.call)
	a.unlock()
	if granted {
		return nil
	}
	return a.mayContinue(ctx)
}

// disown says that the block is over; the turn stays t's own.
func (a *activation) unpin(t *turn) {
	a.lock()
	t.state &^= pinned
	a.notifyChange()
	a.unlock()
}

// Within says whether ctx is that of a turn here, or of one that a turn here waits for, and names the grain.
func (h *Host) Within(ctx context.Context) (grain wire.ID, ok bool) {
	for _, l := range turnOf(ctx).links(nil) {
		s, hash := h.shard(l.Grain)
		s.mu.Lock()
		at := []*activation{s.find(hash, l.Grain)}
		if c := s.pools[l.Grain]; c != nil {
			at = slices.Clone(c.busy)
		}
		s.mu.Unlock()
		for _, a := range at {
			if a == nil {
				continue
			}
			a.lock()
			ok = a.turnOf(l.Call) != nil
			a.unlock()
			if ok {
				return l.Grain, true
			}
		}
	}
	return wire.ID{}, false
}
