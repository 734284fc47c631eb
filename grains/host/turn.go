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

// activation.run makes a turn for each call, and passes it to the method as its context. So whatever the method does with
// that context can find the turn (turnOf): to check that it may go on, to extend the chain of waiting turns, or to open a
// block. The context ends when the turn ends or is lost. Most methods never ask for Done, so the cancellable context is made
// only on demand. The gate keeps the turn's state.

// turn is one call at one activation, from its admission to its return. It is the context that the method runs under,
// and the Opener of the blocks that the method begins. Each call allocates one, so its size counts.
type turn struct {
	context.Context
	activation *activation
	call       commit.CallID
	from       *turn        // the turn in this process that waits for this one
	chain      []link.Link  // the turns in other processes that do
	in         *link.Branch // the block that the call is made in
	root       wire.BlockID // the call from outside that it serves, or that has led to it
	after      uint32       // attempts of root that were made before
	unanswered uint32       // how many ids of the caller, up to root, may lack an answer; 0: not known
	method     wire.Handler
	opened     atomic.Pointer[link.Branch] // the block that is open in this turn

	ownContext atomic.Pointer[cancellable]      // made when somebody asks for Done
	txns       atomic.Pointer[turnTransactions] // made when the turn first needs it
	kept       atomic.Int32                     // how many holds keep the turn beyond its call; see Keep and hold
	marks      marks

	repliedAt time.Duration // when mayReply was asked, by the clock of leases; 0: it was not
	traits    trait
	state     turnState // guarded by the gate
	callsOut  uint16    // calls for which it was given up and that are under way; guarded as well
	began     stamp     // 0: not yet; guarded as well
}

// marks note what has happened in a turn. Any goroutine may read them.
type marks struct{ bits atomic.Uint32 }

const (
	isOver            uint32 = 1 << iota
	rootTaken                // a block has the id of root, or has committed under it
	succeeded                // the method has returned nil in a block, and the block is not known to fail
	isOneBlock               // see runsOneBlock
	givenUpEarly             // it is given up by giveUpEarly. Only this mark, rootTaken, inParallel, inTransaction and keepsTurn are ever cleared
	blockBegan               // that block has begun
	blockEnded               // and it has ended
	exceedsBlock             // see checkOneBlock
	isWaiting                // its block has waited for serial execution or for its commit, and has kept the turn
	expedited                // it has been moved to the front of the queue; see gate.awaitBack
	inParallel               // its method waits in grains.Parallel, outside of transactions; see parallel.go
	inTransaction            // a transaction has begun in it, and has not returned; see gate.beginTransaction
	keptByIterator           // its method goes on after its call is answered; see Keep
	waitsConcurrently        // several goroutines have given it up at the same time
	sharesBranch             // it serves a local call in a transaction
	isTimed                  // it has a stopwatch
	hasChanged               // see wire.Changed
	hasCommitted             // see wire.CommittedChanges
	returnedNil              // its method has succeeded, whatever the interceptors make of that
	replyDiffers             // the reply that the ledger keeps is not that of the whole method
	awaited                  // its slot winds down, and waits for it; see winddown.go
	keepsTurn                // its transaction is not wounded, and retries without giving the turn up; see keepTurnForReminders
	reclaims                 // it was lent, and comes back ahead of the queue; see turn.reclaim
)

func (m *marks) has(mark uint32) bool { return m.bits.Load()&mark != 0 }

// set says whether the mark had been set before.
func (m *marks) set(mark uint32) bool { return m.bits.Or(mark)&mark != 0 }

// clear says whether the mark had been set.
func (m *marks) clear(mark uint32) bool { return m.bits.And(^mark)&mark != 0 }

// trait says what kind of call a turn serves. It is set before the turn begins.
type trait uint8

const (
	readOnly trait = 1 << iota
	reentrant
	inOnDeactivate // it runs HandOver or OnDeactivate
	housekeeping   // it is a timer's, or runs without the grain: an idle grain stays idle
	indirect       // root is the call that another turn serves
	activating     // it activates the grain, for whoever calls: it has no origin
	inBackground   // it is a try of background work
	ofBacklog      // that work is a durable call or an event, of which any number may follow
)

// turnState says how a call holds the right to run at its grain.
type turnState uint8

const (
	sharing   turnState = 1 << iota // together with others
	nested                          // inside of one that waits for it
	pinned                          // it is not given up: a block is open in it, or about to be
	givenUp                         // it was given up for a call
	returning                       // somebody waits until it is back
	exited                          // it is over
)

// cancellable is a turn's own context, below its caller's.
type cancellable struct {
	context.Context
	cancel context.CancelCauseFunc
	why    atomic.Pointer[error]           // why nothing that the turn does counts any more
	lost   atomic.Pointer[func(why error)] // is told of the turn's loss; see Keep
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

	if t.marks.has(isOver) {
		own.cancel(errTurnOver)
	}

	return own
}

// Done is closed when the caller's context is done, when the turn has lost its grain, and when it is over.
func (t *turn) Done() <-chan struct{} { return t.cancellable().Done() }

// Err says whether Done is closed.
func (t *turn) Err() error {
	if own := t.ownContext.Load(); own != nil {
		return own.Err()
	}
	if t.marks.has(isOver) {
		return context.Canceled
	}

	return t.Context.Err()
}

// finish ends the turn's own context.
func (t *turn) finish() {
	t.marks.set(isOver)
	if own := t.ownContext.Load(); own != nil {
		own.cancel(errTurnOver)
	}
	t.stopAttempt(errTurnOver)
}

// Below implements Opener. A child context of the turn would force the turn to make its own cancellable context, which costs
// a map and a channel. So the attempt's context is a child of the caller's, and the turn cancels it directly (stopAttempt).
func (t *turn) Below(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	if own, _ := ctx.(*turn); own != t || t.ownContext.Load() != nil {
		return context.WithCancelCause(ctx)
	}

	var above context.Context = uncancelled{t}
	w := t.transactions().newWatched()
	w.uncancelled = uncancelled{t}
	w.Watcher = actor.Watch(wire.BeforeValues(t.Context))
	if w.Watcher != nil {
		above = w
	}

	inside, stop := context.WithCancelCause(above)
	w.stop = stop
	t.transactions().stop.Store(&w.stop)

	if err := t.isLost(); err != nil {
		stop(err)
	} else if t.marks.has(isOver) {
		stop(errTurnOver)
	}

	return inside, stop
}

func (t *turn) stopAttempt(why error) {
	txns := t.txns.Load()
	if txns == nil {
		return
	}

	if stop := txns.stop.Load(); stop != nil {
		(*stop)(why)
	}
}

// turnTransactions is the part of a turn that only transactions need.
type turnTransactions struct {
	stop    atomic.Pointer[context.CancelCauseFunc] // ends an attempt's context that is not below ownContext; see Below
	ending  atomic.Pointer[Ending]                  // of the last transaction that had the id of root; see turn_root.go
	pending link.Pending                            // see turn_pending.go
	within  commit.Attempt                          // request.within; set before the turn begins
	watch   *stopwatch                              // set before the mark isTimed

	// The first attempt needs no allocation of its own.
	firstUsed atomic.Bool
	first     watched
}

func (t *turn) transactions() *turnTransactions {
	if txns := t.txns.Load(); txns != nil {
		return txns
	}

	t.txns.CompareAndSwap(nil, new(turnTransactions))
	return t.txns.Load()
}

func (x *turnTransactions) newWatched() *watched {
	if x.firstUsed.CompareAndSwap(false, true) {
		return &x.first
	}
	return new(watched)
}

// uncancelled has the values of a turn, but ends only when the context of the turn's caller does.
type uncancelled struct{ *turn }

func (u uncancelled) Done() <-chan struct{} { return u.Context.Done() }
func (u uncancelled) Err() error            { return u.Context.Err() }
func (u uncancelled) Value(key any) any     { return u.value(key, u.Context) }

// watched is uncancelled for a call from another node. Only package context uses it, and learns of its end through the
// AfterFunc method of the Watcher, not through Done.
type watched struct {
	uncancelled
	*actor.Watcher
	stop context.CancelCauseFunc // of the attempt; here it needs no allocation of its own
}

var never = make(chan struct{})

func (*watched) Done() <-chan struct{} { return never }

// block returns the block whose calls may come back into this turn.
func (t *turn) block() (id commit.ID, ok bool) {
	b := t.opened.Load()
	if b == nil {
		b = t.in
	}

	if b == nil {
		return commit.ID{}, false
	}

	return b.Holder.Attempt.ID, true
}

// links returns the chain of waiting turns for a call that t makes in the block in. The last link is t.
func (t *turn) links(in *link.Branch) []link.Link {
	if t == nil {
		return nil
	}

	var links []link.Link
	switch {
	case !t.isAwaited(in):
	case t.from != nil:
		links = t.from.links(in)
	default:
		links = append(links, t.chain...)
		if !t.isOf(in) {
			for i := range links { // the block of those turns is not the one of this call
				links[i].InBlock = false
			}
		}
	}

	return append(links, t.link(in))
}

// isAwaited reports whether the turns before t still wait for a call that t has led to, and that is made in the transaction in. They stop
// waiting when t is over, unless their transaction has to wait for the call.
func (t *turn) isAwaited(in *link.Branch) bool { return !t.marks.has(isOver) || t.isOf(in) }

// isOf says whether the call that t serves was made in that block.
func (t *turn) isOf(in *link.Branch) bool {
	return in != nil && t.in != nil && t.in.Holder.Attempt.ID == in.Holder.Attempt.ID
}

// link describes t to a call that it waits for, and that is made in the block in.
func (t *turn) link(in *link.Branch) link.Link {
	id, ok := t.block()
	ok = ok && !t.isHook() // no call is nested in a hook
	return link.Link{Grain: t.activation.id(), Call: t.call, InBlock: ok && in != nil && id == in.Holder.Attempt.ID}
}

// Open implements Opener. From now on the turn counts as held by the attempt, so an older block that waits for it wounds the
// attempt. expect lists the attempt first, because attemptTable.wound ignores one that it does not know.
func (t *turn) Open(b *link.Branch) {
	t.opened.Store(b)
	a := t.activation
	if t.isLost() != nil { // it was lost while the block began
		b.Doom(t.isLost())
	}

	late := mutations.Compiled && a.host.faults.expectLate != nil
	if !late { // before it holds the turn: from then on it may be wounded, by a call on another goroutine
		a.host.attempts.expect(b.Holder.Attempt, b.Coordinator)
	}

	var wounds []commit.Attempt
	if t.mayYield() { // otherwise a wound would not make it give up its turn
		wounds = a.gate.openBlock(t.call, b)
	}

	if late {
		a.host.faults.expectLate()
		a.host.attempts.expect(b.Holder.Attempt, b.Coordinator)
	}

	a.gate.wound(wounds)
}

// Close implements Opener.
func (t *turn) Close(b *link.Branch) {
	t.opened.CompareAndSwap(b, nil)
	t.activation.gate.closeBlock(t.call)
}

// Yield implements Opener.
func (t *turn) Yield(next commit.Holder) error {
	t.opened.Store(nil)
	if t.isHook() {
		return t.activation.mayContinue(t)
	}
	if t.marks.has(keepsTurn) {
		return t.retryWithTurn(t)
	}

	// The turn may have been given up for the commit, which has failed (oneblock.go).
	if err := t.pinAgain(); err != nil {
		return err
	}
	if !t.activation.gate.yield(t, next) {
		return noRetry(t.activation.id())
	}
	if err := t.pinAgain(); err != nil {
		return err
	}

	return t.activation.mayContinue(t)
}

// mayYield reports whether t is given up between the attempts of its transaction.
func (t *turn) mayYield() bool { return !t.isHook() && !t.marks.has(keepsTurn) }

// retryWithTurn says why a transaction must not have another attempt, in a turn that it already has for that.
func (t *turn) retryWithTurn(ctx context.Context) error {
	a := t.activation
	a.gate.lock()
	may := a.gate.mayRetry()
	a.gate.unlock()

	if !may {
		return noRetry(a.id())
	}

	return a.mayContinue(ctx)
}

// pinAgain takes the turn back for another attempt, if it was given up early. It waits no longer than a new call would.
func (t *turn) pinAgain() error {
	if !t.marks.has(givenUpEarly) {
		return nil
	}
	if err := t.activation.gate.takeBackWithin(t.Context, t); err != nil {
		return err
	}

	return t.activation.pin(t, t)
}

// noRetry ends a block that must not have another attempt: see gate.mayRetry.
func noRetry(grain wire.ID) error {
	return fmt.Errorf("%s ends: call anew: %w", grain, wire.ErrAborted)
}
