package host

import (
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Early lock release: at a busy grain, an attempt gives the lock up when its call returns, before it is submitted. Its
// drafts become the current versions, and the next attempts build on them. It never gets the lock back, because a
// version is named after its attempt, and one name must stand for one value. [commit.Turnstile.Returned] says when that
// is worth the risk.
//
// The leader holds the commit records of successors only for the tuning value OrderTime, 200 ms. So if a block goes on
// for longer than that after such a call, it or its successors may have to run again.
//
// There are two ways in. activation.exit calls callReturned for a grain that the block has called. planner.PassOwn calls
// releaseOwnEarly for the grain in whose turn a planned block began. Both end in releaseEarly. The turnstile's Pass frees
// the lock, and the branch's Passed notes that in the grain's record.

var errReleased = fmt.Errorf("the atomic block has come back to a grain whose lock it had released early: %w", wire.ErrAborted)

// callReturned is called when a block's call leaves the grain. If the attempt has only read the grain and has
// link.ModeLight, it frees the lock. It releases the lock of a writer early, if the call has succeeded, the attempt allows
// it, and the turnstile or the plan agrees. The gate is locked.
func (s *txnStates) callReturned(g *gate, lines *lines, grain wire.ID, t *turn) (wounds []commit.Attempt) {
	attempt := t.in.Holder.Attempt
	mode := t.in.Mode

	// The turnstile advises early release after a streak of attempts for which it would have worked. A planned attempt needs
	// no streak: it may release after the last call that it has planned here.
	mayRelease := g.turnstile.Returned(attempt)
	if mode&link.ModePlanned != 0 {
		mayRelease = t.state&nested == 0 && lines.returned(commit.Place{Attempt: attempt, Grain: grain})
	}

	switch drafted := s.drafted(g); {
	case !drafted && mode&link.ModeLight != 0:
		return g.signal(g.turnstile.Unlock(attempt))
	case !drafted || !mayRelease || mode&link.ModePass == 0 || !t.marks.has(succeeded):
		return nil
	}

	_, wounds = s.releaseEarly(g, grain, t.in)
	return wounds
}

// releaseEarly makes an attempt's drafts the current versions and frees its lock, if the turnstile agrees. The gate is
// locked.
func (s *txnStates) releaseEarly(g *gate, grain wire.ID, in *link.Branch) (released bool, wounds []commit.Attempt) {
	// Another goroutine of the attempt may use a state. After a deletion the next attempt would only wait for the outcome.
	if s.any(func(c *cell) bool { return c.InUse() || c.deletes && c.dirty && c.owner == in.Holder.Attempt }) {
		return false, nil
	}

	released, out := g.turnstile.Pass(in.Holder.Attempt)
	if !released {
		return false, nil
	}

	in.Passed(grain)
	for c := s.first; c != nil; c = c.next {
		switch {
		case c.owner != in.Holder.Attempt:
		case c.dirty:
			c.install()
		default:
			// A later writer of this cell first waits for the reader: see awaitReadable.
			c.reader = c.owner
		}
	}

	return true, g.signal(out)
}

// releaseOwnEarly releases the lock of the grain in whose turn a planned block began, if the block has changed that
// grain. The block's function goes on without the turn: to take it back between calls, it would have to wait for blocks
// that wait for it. So the grain must have no field that another turn could change under the function.
func (a *activation) releaseOwnEarly(t *turn, in *link.Branch) (released bool) {
	g := &a.gate
	g.lock()
	var wounds []commit.Attempt
	by, _ := g.turnstile.Held()

	// alone says that no other turn is nested in t or waits for it here, and that the attempt is the one that is open in t.
	alone := len(g.inside) == 1 && t.state&nested == 0 && t.opened.Load() == in
	if by == in.Holder && alone && a.states.drafted(g) && in.Err() == nil && (onlyStates(g.impl) || a.host.faults.passFields.On()) {
		// The turnstile lets no attempt release the lock while it has the turn. So the block lets go of the turn first, and
		// takes it again if the release fails.
		g.turnstile.CloseBlock(t.call)
		released, wounds = a.states.releaseEarly(g, a.id(), in)
		if released {
			a.host.lines.returned(commit.Place{Attempt: in.Holder.Attempt, Grain: a.id()})
		} else {
			wounds = g.signal(g.turnstile.OpenBlock(t.call, in.Holder))
		}
	}

	g.unlockAndWound(wounds)
	return released
}

// onlyStates says whether a grain has no other fields than grains.Implements and txn.State.
func onlyStates(impl any) bool { return onlyStatesType(reflect.TypeOf(impl)) }

// onlyStatesType is isOnlyStates with a cache.
func onlyStatesType(t reflect.Type) bool {
	only, known := hasOnlyStates.Load(t)
	if !known {
		only = isOnlyStates(t)
		hasOnlyStates.Store(t, only)
	}

	return only.(bool)
}

// hasOnlyStates caches the results of onlyStates by type.
var hasOnlyStates sync.Map

func isOnlyStates(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return false
	}

	for f := range t.Elem().Fields() {
		if !sameGeneric[txn.State[int]](f.Type) && !sameGeneric[grains.Implements[int]](f.Type) && !isUnimplemented(f) {
			return false
		}
	}

	return true
}

// isUnimplemented reports whether a field is the Unimplemented struct of a gRPC service, which holds no data.
func isUnimplemented(f reflect.StructField) bool {
	return f.Anonymous && f.Type.Size() == 0 && strings.HasPrefix(f.Name, "Unimplemented")
}

// sameGeneric says whether t is an instance of the generic type that T is one of.
func sameGeneric[T any](t reflect.Type) bool {
	like := reflect.TypeFor[T]()
	name, _, _ := strings.Cut(like.Name(), "[")
	return t.PkgPath() == like.PkgPath() && strings.HasPrefix(t.Name(), name+"[")
}
