package host

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how an attempt gives up a grain's lock before it is submitted; see commit.Turnstile.Pass.

var errReleased = fmt.Errorf("the atomic block has come back to a grain that it had passed on to others: %w", wire.ErrAborted)

// returned frees the lock after a call of a block, if the attempt can do without it. a.mu is held.
func (a *activation) callReturned(t *turn) (wounds []commit.Attempt) {
	attempt, mode := t.in.Holder.Attempt, t.in.Mode
	pass := a.turnstile.Returned(attempt)
	if mode&link.ModePlanned != 0 {
		pass = t.state&nested == 0 && a.host.lines.returned(commit.Place{Attempt: attempt, Grain: a.id()})
	}
	switch drafted := a.drafted(); {
	case !drafted && mode&link.ModeLight != 0:
		return a.signal(a.turnstile.Unlock(attempt))
	case !drafted || !pass || mode&link.ModePass == 0 || !t.marks.has(succeeded):
		return nil
	}
	_, wounds = a.releaseEarly(t.in)
	return wounds
}

// pass makes an attempt's drafts the current versions, and frees its lock, if the turnstile agrees. a.mu is held.
func (a *activation) releaseEarly(in *link.Branch) (passed bool, wounds []commit.Attempt) {
	// Another goroutine of the attempt may use a state. After a deletion the next attempt would only wait for the outcome.
	if slices.ContainsFunc(a.cells, func(c *cell) bool { return c.InUse() || c.deletes && c.dirty && c.owner == in.Holder.Attempt }) {
		return false, nil
	}
	passed, out := a.turnstile.Pass(in.Holder.Attempt)
	if !passed {
		return false, nil
	}
	in.Passed(a.id())
	for _, c := range a.cells {
		switch {
		case c.owner != in.Holder.Attempt:
		case c.dirty:
			c.install()
		default:
			c.reader = c.owner
		}
	}
	return true, a.signal(out)
}

// passOwn passes on the grain in whose turn a planned block was begun, if the block has changed it. The block's function goes
// on without the turn: to take it back between calls, it would have to wait for blocks that wait for it. So the grain must
// have no field that another turn could change under the function.
func (a *activation) releaseOwnEarly(t *turn, in *link.Branch) (passed bool) {
	a.lock()
	var wounds []commit.Attempt
	by, _ := a.turnstile.Held()
	alone := len(a.inside) == 1 && t.state&nested == 0 && t.opened.Load() == in
	if by == in.Holder && alone && a.drafted() && in.Err() == nil && (onlyStates(a.impl) || a.host.faults.passFields.On()) {
		a.turnstile.CloseBlock(t.call)
		if passed, wounds = a.releaseEarly(in); passed {
			a.host.lines.returned(commit.Place{Attempt: in.Holder.Attempt, Grain: a.id()})
		} else {
			wounds = a.signal(a.turnstile.OpenBlock(t.call, in.Holder))
		}
	}
	a.unlock()
	a.wound(wounds)
	return passed
}

// onlyStates says whether a grain has no other fields than grains.Implements and txn.State.
func onlyStates(impl any) bool {
	t := reflect.TypeOf(impl)
	only, known := hasOnlyStates.Load(t)
	if !known {
		only = isOnlyStates(t)
		hasOnlyStates.Store(t, only)
	}
	return only.(bool)
}

// hasOnlyStates remembers that by type.
var hasOnlyStates sync.Map

func isOnlyStates(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return false
	}
	for f := range t.Elem().Fields() {
		if !sameGeneric[txn.State[int]](f.Type) && !sameGeneric[grains.Implements[int]](f.Type) {
			return false
		}
	}
	return true
}

// sameGeneric says whether t is an instance of the generic type that T is one of.
func sameGeneric[T any](t reflect.Type) bool {
	like := reflect.TypeFor[T]()
	name, _, _ := strings.Cut(like.Name(), "[")
	return t.PkgPath() == like.PkgPath() && strings.HasPrefix(t.Name(), name+"[")
}

// install makes the draft the current version, which is tentative; a.mu is held.
func (c *cell) install() {
	c.dirty = false
	if c.versions.Submitted(c.owner) {
		c.Install()
		c.base, c.draft = c.draft, nil
		if c.deletes {
			c.versions.Deleted()
		}
	}
	if c.inPlan {
		c.planned = c.owner
	}
}
