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

// Early lock release: at a busy grain, an attempt releases the lock when its call returns, before the attempt is submitted. Its
// drafts (uncommitted values) become the current versions, and the next attempts build on them. It never gets the lock back,
// because a version is identified by its attempt, and so can stand for only one value. [commit.Turnstile.Returned] decides when
// early release is worth the risk.
//
// The ledger's leader makes the commit records of the dependent attempts wait for the record of that attempt, but only for
// tuning.Values.OrderTime, 200 ms. So if a transaction continues for longer than that after such a call, it or its dependents may
// have to run again.
//
// There are two entry points. activation.exit calls callReturned for a grain that the transaction has called. planner.PassOwn
// calls releaseOwnEarly for the grain in whose turn a planned transaction began. Both lead to releaseEarly. There, the turnstile
// (the grain's lock state machine) frees the lock in Pass, and link.Branch.Passed notes that in the attempt's read and write sets
// for the grain.

var errReleased = fmt.Errorf("the transaction has come back to a grain whose lock it had released early: %w", wire.ErrAborted)

// callReturned is called when a transaction's call returns from the grain. If the attempt has only read the grain and has
// link.ModeLight, which allows unlocking after reads, it frees the lock. It releases the lock of a writer early if the call has
// succeeded, the attempt allows it (link.ModePass), and the turnstile or the plan (plan.go) agrees. The scheduler is locked.
func (s *txnStates) callReturned(sched *scheduler, queues *planQueues, grain wire.ID, t *turn) (wounds []commit.Attempt) {
	attempt := t.branch.Holder.Attempt
	mode := t.branch.Mode

	// The turnstile advises early release after a streak of attempts for which it would have worked. A planned attempt needs
	// no streak: it may release after the last call that it has planned here.
	mayRelease := sched.turnstile.Returned(attempt)
	if mode&link.ModePlanned != 0 {
		mayRelease = t.state&nested == 0 && queues.returned(commit.Place{Attempt: attempt, Grain: grain})
	}

	switch hasDraft := s.hasDraft(sched); {
	case !hasDraft && mode&link.ModeLight != 0:
		return sched.signal(sched.turnstile.Unlock(attempt))
	case !hasDraft || !mayRelease || mode&link.ModePass == 0 || !t.flags.has(succeeded):
		return nil
	}

	_, wounds = s.releaseEarly(sched, grain, t.branch)
	return wounds
}

// releaseEarly makes an attempt's drafts the current versions and frees its lock, if the turnstile agrees. The scheduler is
// locked.
func (s *txnStates) releaseEarly(sched *scheduler, grain wire.ID, branch *link.Branch) (released bool, wounds []commit.Attempt) {
	// Another goroutine of the attempt may be using a state. After a deletion, the next attempt would only wait for the outcome.
	if s.any(func(c *cell) bool { return c.InUse() || c.deletes && c.dirty && c.owner == branch.Holder.Attempt }) {
		return false, nil
	}

	released, signals := sched.turnstile.Pass(branch.Holder.Attempt)
	if !released {
		return false, nil
	}

	branch.Passed(grain)
	for c := s.first; c != nil; c = c.next {
		switch {
		case c.owner != branch.Holder.Attempt:
		case c.dirty:
			c.install()
		default:
			// A later writer of this cell first waits for the reader: see awaitReadable.
			c.reader = c.owner
		}
	}

	return true, sched.signal(signals)
}

// releaseOwnEarly releases the lock of the grain in whose turn a planned transaction began, if the transaction has changed that
// grain. The transaction's function continues without the turn: to reacquire it between calls, it would have to wait for
// transactions that are waiting for it. So the grain must have no field that another turn could change while the function runs.
func (a *activation) releaseOwnEarly(t *turn, branch *link.Branch) (released bool) {
	sched := &a.scheduler
	sched.lock()
	var wounds []commit.Attempt
	holder, _ := sched.turnstile.Held()

	// alone is true if no other turn is nested in t or waits for it here, and the attempt is the one that is open in t.
	alone := len(sched.turnHolders) == 1 && t.state&nested == 0 && t.openBranch.Load() == branch
	if holder == branch.Holder && alone && a.states.hasDraft(sched) && branch.Err() == nil &&
		(hasOnlyTxnState(sched.impl) || a.host.faults.releaseWithFields.On()) {
		// The turnstile lets no attempt release the lock while it has the turn. So the transaction releases the turn first
		// (CloseBlock), and reacquires it (OpenBlock) if the release fails.
		sched.turnstile.CloseBlock(t.call)
		released, wounds = a.states.releaseEarly(sched, a.id(), branch)
		if released {
			a.host.planQueues.returned(commit.Place{Attempt: branch.Holder.Attempt, Grain: a.id()})
		} else {
			wounds = sched.signal(sched.turnstile.OpenBlock(t.call, branch.Holder))
		}
	}

	sched.unlockAndWound(wounds)
	return released
}

// hasOnlyTxnState reports whether a grain has no fields other than grains.Implements and txn.State.
func hasOnlyTxnState(impl any) bool { return typeHasOnlyTxnState(reflect.TypeOf(impl)) }

// typeHasOnlyTxnState returns the result of hasOnlyTxnFields, which it caches by type.
func typeHasOnlyTxnState(t reflect.Type) bool {
	only, known := onlyTxnStateCache.Load(t)
	if !known {
		only = hasOnlyTxnFields(t)
		onlyTxnStateCache.Store(t, only)
	}

	return only.(bool)
}

// onlyTxnStateCache caches the results of hasOnlyTxnFields by type.
var onlyTxnStateCache sync.Map

// hasOnlyTxnFields reports whether t points to a struct with no fields other than grains.Implements, txn.State and the Unimplemented
// struct of a gRPC service.
func hasOnlyTxnFields(t reflect.Type) bool {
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

// sameGeneric reports whether t and T are instances of the same generic type.
func sameGeneric[T any](t reflect.Type) bool {
	generic := reflect.TypeFor[T]()
	name, _, _ := strings.Cut(generic.Name(), "[")
	return t.PkgPath() == generic.PkgPath() && strings.HasPrefix(t.Name(), name+"[")
}
