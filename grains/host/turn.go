package host

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// activation.run creates a turn for each call, and passes it to the method as its context. So any operation that the method
// performs with that context can find the turn (turnOf): to check that it may continue, to extend the chain of waiting turns, or
// to open a transaction. The context ends when the turn ends or is fenced. Most methods never call Done, so the cancellable
// context is created only on demand. The scheduler keeps the turn's state.

// turn is one call at one activation, from its admission to its return. It is the context that the method runs under, and the
// Opener of the transactions that the method begins. Each call allocates one, so its size matters.
type turn struct {
	context.Context
	activation    *activation
	call          commit.CallID
	callerTurn    *turn        // the turn in this process that waits for this one
	chain         []link.Link  // the turns in other processes that wait for it
	branch        *link.Branch // the transaction in which the call is made
	root          wire.BlockID // the external call that the turn serves, or that has led to it
	priorAttempts uint32       // how many attempts root made before it was retried
	unansweredIDs uint32       // how many ids of the caller, up to root, may lack a reply; 0 if unknown
	method        wire.Handler
	openBranch    atomic.Pointer[link.Branch] // the transaction that is open in this turn

	ownContext atomic.Pointer[cancellable]      // created on the first call of Done
	txns       atomic.Pointer[turnTransactions] // created when the turn first needs it
	holdCount  atomic.Int32                     // how many operations keep the turn beyond its call; see Keep and hold
	flags      turnFlags

	repliedAt     time.Duration // when mayReply was called, by the lease clock; 0 if it was not
	traits        trait
	state         turnState   // guarded by the scheduler
	outgoingCalls uint16      // the calls in progress for which the turn was yielded; guarded by the scheduler
	startedAt     compactTime // 0 until the method begins; guarded by the scheduler
}

// turnFlags records what has happened in a turn. Any goroutine may read the flags.
type turnFlags struct{ bits atomic.Uint32 }

const (
	isOver            uint32 = 1 << iota
	rootTaken                // a transaction has the id of root, or has committed under it
	succeeded                // the method has returned nil in a transaction that is not known to fail
	isSingleTxn              // see runsSingleTxn
	yieldedEarly             // set by yieldEarly. Only this flag, rootTaken, inParallel, inTransaction and keepsTurn are ever cleared
	txnBegan                 // the single transaction has begun
	txnEnded                 // the single transaction has ended
	exceedsTxn               // the method has done more than its single transaction; see checkSingleTxn
	isWaiting                // its transaction has waited for conflicting transactions or for its commit, and has kept the turn
	expedited                // it has been moved to the front of the queue; see scheduler.awaitReacquired
	inParallel               // its method waits in grains.Parallel, outside of transactions; see parallel.go
	inTransaction            // a transaction has begun in it, and has not returned; see scheduler.beginTransaction
	heldByIterator           // its method continues after its call is answered; see Keep
	waitsConcurrently        // several goroutines have yielded it at the same time
	sharesBranch             // it serves a local call in a transaction
	isTimed                  // it has a stopwatch
	hasChanged               // it may have changed something; see wire.Changed
	hasCommitted             // it may have committed changes; see wire.CommittedChanges
	returnedNil              // its method has succeeded, whatever the interceptors return
	replyDiffers             // the reply that the ledger stores differs from the result of the whole method
	awaitedByWindDown        // its slot is about to move, and waits for it; see winddown.go
	keepsTurn                // older transactions do not abort its transaction, which retries without yielding the turn; see keepTurnForReminders
	reclaimsTurn             // it was released temporarily, and reacquires the turn ahead of the queue; see turn.reclaim
)

func (m *turnFlags) has(flag uint32) bool { return m.bits.Load()&flag != 0 }

// set sets a flag, and reports whether it was already set.
func (m *turnFlags) set(flag uint32) bool { return m.bits.Or(flag)&flag != 0 }

// clear clears a flag, and reports whether it was set.
func (m *turnFlags) clear(flag uint32) bool { return m.bits.And(^flag)&flag != 0 }

// trait describes what kind of call a turn serves. It is set before the turn begins.
type trait uint8

const (
	readOnly trait = 1 << iota
	reentrant
	inOnDeactivate // it runs HandOver or OnDeactivate
	housekeeping   // it is a timer tick, or runs without the grain, so an idle grain stays idle
	indirect       // root is the call that another turn serves
	activating     // it activates the grain on behalf of all callers, so it has no origin
	inBackground   // it is a delivery of background work
	inBacklog      // that work is a durable call or an event, of which any number may follow
)

// turnState describes how a call holds the right to run at its grain.
type turnState uint8

const (
	sharing        turnState = 1 << iota // it shares the turn with other read-only calls
	nested                               // it runs inside a turn that waits for it
	pinned                               // it must not be yielded, because a transaction is open in it or about to be
	yieldedForCall                       // it was yielded for a call
	returning                            // a goroutine is waiting to reacquire it
	exited                               // it is over
)

// cancellable is a turn's own context, a child of its caller's context.
type cancellable struct {
	context.Context
	cancel   context.CancelCauseFunc
	fenceErr atomic.Pointer[error]              // the reason why the turn was fenced, or nil
	onFenced atomic.Pointer[func(reason error)] // called when the turn is fenced; see Keep
}

var errTurnOver = errors.New("the turn is over")

// cancellable returns the turn's own context. Most turns never ask for it, and do not pay for one.
func (t *turn) cancellable() *cancellable {
	if own := t.ownContext.Load(); own != nil {
		return own
	}

	own := &cancellable{}
	own.Context, own.cancel = context.WithCancelCause(t.Context)
	if !t.ownContext.CompareAndSwap(nil, own) {
		own.cancel(nil)
		return t.ownContext.Load()
	}

	if t.flags.has(isOver) {
		own.cancel(errTurnOver)
	}

	return own
}

// Done is closed when the caller's context is done, when the turn is fenced, and when the turn is over.
func (t *turn) Done() <-chan struct{} { return t.cancellable().Done() }

// Err returns a non-nil error once Done is closed.
func (t *turn) Err() error {
	if own := t.ownContext.Load(); own != nil {
		return own.Err()
	}
	if t.flags.has(isOver) {
		return context.Canceled
	}

	return t.Context.Err()
}

// finish ends the turn's own context.
func (t *turn) finish() {
	t.flags.set(isOver)
	if own := t.ownContext.Load(); own != nil {
		own.cancel(errTurnOver)
	}
	t.stopAttempt(errTurnOver)
}

// Below implements Opener: it derives the context of an attempt. A child context of the turn would force the turn to create its
// own cancellable context, which costs a map and a channel. So the attempt's context is a child of the caller's, and the turn
// cancels it directly (stopAttempt).
func (t *turn) Below(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	if own, _ := ctx.(*turn); own != t || t.ownContext.Load() != nil {
		return context.WithCancelCause(ctx)
	}

	var parent context.Context = callerContext{t}
	w := t.transactions().newWatchedContext()
	w.callerContext = callerContext{t}
	w.Watcher = actor.Watch(wire.BeforeValues(t.Context))
	if w.Watcher != nil {
		parent = w
	}

	attemptCtx, stop := context.WithCancelCause(parent)
	w.stop = stop
	t.transactions().stop.Store(&w.stop)

	if err := t.fenceError(); err != nil {
		stop(err)
	} else if t.flags.has(isOver) {
		stop(errTurnOver)
	}

	return attemptCtx, stop
}

func (t *turn) stopAttempt(reason error) {
	txns := t.txns.Load()
	if txns == nil {
		return
	}

	if stop := txns.stop.Load(); stop != nil {
		(*stop)(reason)
	}
}

// turnTransactions is the part of a turn that only transactions need.
type turnTransactions struct {
	stop          atomic.Pointer[context.CancelCauseFunc] // cancels an attempt's context that is not a child of ownContext; see Below
	ending        atomic.Pointer[Ending]                  // how the last transaction with the id of root has ended; see turn_root.go
	pending       link.Pending                            // see turn_pending.go
	enclosingCall commit.Attempt                          // request.enclosingCall; set before the turn begins
	watch         *stopwatch                              // set before the flag isTimed

	// The first attempt needs no allocation of its own.
	firstUsed atomic.Bool
	first     watchedContext
}

func (t *turn) transactions() *turnTransactions {
	if txns := t.txns.Load(); txns != nil {
		return txns
	}

	t.txns.CompareAndSwap(nil, new(turnTransactions))
	return t.txns.Load()
}

// newWatchedContext returns the storage for the context of one attempt.
func (x *turnTransactions) newWatchedContext() *watchedContext {
	if x.firstUsed.CompareAndSwap(false, true) {
		return &x.first
	}
	return new(watchedContext)
}

// callerContext has the values of a turn, but ends only when the context of the turn's caller does.
type callerContext struct{ *turn }

func (u callerContext) Done() <-chan struct{} { return u.Context.Done() }
func (u callerContext) Err() error            { return u.Context.Err() }
func (u callerContext) Value(key any) any     { return u.value(key, u.Context) }

// watchedContext is the variant of callerContext for a call from another node. Only package context uses it, and learns of its end
// through the AfterFunc method of the Watcher, not through Done.
type watchedContext struct {
	callerContext
	*actor.Watcher
	stop context.CancelCauseFunc // cancels the attempt; stored here, it needs no allocation of its own
}

var neverClosed = make(chan struct{})

func (*watchedContext) Done() <-chan struct{} { return neverClosed }

// transactionID returns the id of the transaction whose calls may reenter this turn.
func (t *turn) transactionID() (id commit.ID, ok bool) {
	b := t.openBranch.Load()
	if b == nil {
		b = t.branch
	}

	if b == nil {
		return commit.ID{}, false
	}

	return b.Holder.Attempt.ID, true
}

// links returns the chain of waiting turns for a call that t makes in the transaction branch. The last link is t.
func (t *turn) links(branch *link.Branch) []link.Link {
	if t == nil {
		return nil
	}

	var links []link.Link
	switch {
	case !t.isAwaited(branch):
	case t.callerTurn != nil:
		links = t.callerTurn.links(branch)
	default:
		links = append(links, t.chain...)
		if !t.isCalledIn(branch) {
			for i := range links { // those turns belong to a different transaction than this call
				links[i].InBlock = false
			}
		}
	}

	return append(links, t.link(branch))
}

// isAwaited reports whether the turns before t in the chain of callers still wait for a call that t has led to, and that is made
// in the transaction branch. They stop waiting when t is over, unless their transaction has to wait for the call.
func (t *turn) isAwaited(branch *link.Branch) bool {
	return !t.flags.has(isOver) || t.isCalledIn(branch)
}

// isCalledIn reports whether the call that t serves was made in the transaction branch.
func (t *turn) isCalledIn(branch *link.Branch) bool {
	return branch != nil && t.branch != nil && t.branch.Holder.Attempt.ID == branch.Holder.Attempt.ID
}

// link describes t to a call that it waits for, and that is made in the transaction branch.
func (t *turn) link(branch *link.Branch) link.Link {
	id, ok := t.transactionID()
	ok = ok && !t.isHook() // no call is nested in a hook
	return link.Link{Grain: t.activation.id(), Call: t.call, InBlock: ok && branch != nil && id == branch.Holder.Attempt.ID}
}

// Open implements Opener. From now on the turn counts as held by the attempt, so an older transaction that waits for it wounds
// (aborts) the attempt. Open registers the attempt first, because attemptTable.wound ignores unknown attempts.
func (t *turn) Open(b *link.Branch) {
	t.openBranch.Store(b)
	a := t.activation
	if t.fenceError() != nil { // the turn was fenced while the transaction began
		b.Doom(t.fenceError()) // the attempt can no longer commit
	}

	late := mutations.Compiled && a.host.faults.beforeWoundable != nil
	if !late { // register it before it holds the turn, because from then on a call on another goroutine may wound it
		a.host.attempts.register(b.Holder.Attempt, b.Coordinator)
	}

	var wounds []commit.Attempt
	if t.mayYield() { // otherwise a wound would not make it yield its turn
		wounds = a.scheduler.openTransaction(t.call, b)
	}

	if late {
		a.host.faults.beforeWoundable()
		a.host.attempts.register(b.Holder.Attempt, b.Coordinator)
	}

	a.scheduler.wound(wounds)
}

// Close implements Opener.
func (t *turn) Close(b *link.Branch) {
	t.openBranch.CompareAndSwap(b, nil)
	t.activation.scheduler.closeTransaction(t.call)
}

// Yield implements Opener.
func (t *turn) Yield(next commit.Holder) error {
	t.openBranch.Store(nil)
	if t.isHook() {
		return t.activation.mayContinue(t)
	}
	if t.flags.has(keepsTurn) {
		return t.retryWithTurn(t)
	}

	// The turn may have been yielded for the commit, which has failed (turn_single_transaction.go).
	if err := t.pinAgain(); err != nil {
		return err
	}
	if !t.activation.scheduler.yield(t, next) {
		return noRetryError(t.activation.id())
	}
	if err := t.pinAgain(); err != nil {
		return err
	}

	return t.activation.mayContinue(t)
}

// mayYield reports whether t is yielded between the attempts of its transaction.
func (t *turn) mayYield() bool { return !t.isHook() && !t.flags.has(keepsTurn) }

// retryWithTurn returns an error if a transaction must not make another attempt. It is for a turn that is already held for that
// attempt.
func (t *turn) retryWithTurn(ctx context.Context) error {
	a := t.activation
	a.scheduler.lock()
	mayRetry := a.scheduler.mayRetry()
	a.scheduler.unlock()

	if !mayRetry {
		return noRetryError(a.id())
	}

	return a.mayContinue(ctx)
}

// pinAgain takes the turn back for another attempt, if it was yielded early. It waits no longer than a new call would.
func (t *turn) pinAgain() error {
	if !t.flags.has(yieldedEarly) {
		return nil
	}
	if err := t.activation.scheduler.reacquireWithTimeout(t.Context, t); err != nil {
		return err
	}

	return t.activation.pin(t, t)
}

// noRetryError returns the error that ends a transaction which must not make another attempt: see scheduler.mayRetry.
func noRetryError(grain wire.ID) error {
	return fmt.Errorf("%s is being deactivated: call again: %w", grain, wire.ErrAborted)
}
