package host

import (
	"context"
	"math"
	"runtime/debug"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the path of every call through one activation. Host.tryCall calls run on the goroutine that delivered the call.
// run creates the turn, checks for a cycle (reenter.go), takes capacity from the limits, and waits in the scheduler's queue
// (enter.go). perform then checks that the silo may serve the grain, activates the grain if needed, and calls the method. It checks
// again before the reply is sent (ownership.go).

// activation is one grain in memory. It is the wire.Activation through which the grain's code reaches its silo. Its mutable state
// is in the fields scheduler and states. Its methods take a call through those two, and through the parts of the host.
//
// A silo may hold a million idle activations, so each byte here counts.
type activation struct {
	core  wire.Core
	host  *Host
	kind  *wire.GrainKind
	token uint64 // the fencing token of the grant (a slot with its token) under which it began
	slot  uint16 // the slot of that grant
	shard uint8  // its shard of the table

	// The shard's lock guards these three fields. See shard.
	tag   uint32
	index uint32
	next  *activation

	scheduler scheduler
	states    txnStates
}

// grant returns the grant under which the activation began.
func (a *activation) grant() view.Grant {
	return view.Grant{Kind: a.id().Kind(), Slot: int(a.slot), Token: a.token}
}

func newActivation(h *Host, shard uint8, id wire.ID, kind *wire.GrainKind, grant view.Grant) *activation {
	a := &activation{
		host: h, kind: kind, slot: uint16(grant.Slot), shard: shard, token: grant.Token,
		scheduler: scheduler{shared: &h.schedulerShared, lastUsed: h.now()},
	}

	a.core = wire.NewCore(id, a)
	h.Views.Lull.Nudge() // wakes Host.collect, if a test is skipping idle periodic work
	return a
}

// id returns the grain's id.
func (a *activation) id() wire.ID { return a.core.ID() }

// request is a call that asks for a turn.
type request struct {
	callerTurn  *turn        // the turn in this process that waits for the call
	chain       []link.Link  // the turns in other processes that wait for it
	branch      *link.Branch // the transaction in which the call is made, or nil
	callerGrant view.Grant   // the grant of the calling grain; zero if the caller is not a grain
	method      wire.Handler
	name        string
	traits      wire.Traits
	runner      runner // calls the method with the arguments
	size        int    // the size of the arguments in bytes, if they arrived encoded

	root          wire.BlockID // the id of the external call
	priorAttempts uint32       // how many attempts root had before it was retried
	indirect      bool         // root is not this call, but a call that led to it
	retry         bool         // the call was made before under the id root, so its outcome is looked up first
	reply         []byte       // for a retry: the stored reply of the transaction that the call committed earlier
	answered      uint64       // the sequence number up to which the caller has received all replies
	effects       wire.Effects // the effects of the call, once it has run

	// enclosingCall is the external call that this call is a part of, although this call has its own id in root. It is nil for
	// most calls.
	enclosingCall *commit.Attempt

	expectsResult bool // its caller on another node waits for the method's result, regardless of this build's directives
	local         bool // made in this process, so the grain must be added to the participants of its transaction
	internal      bool // made by the host for its own purposes: interceptors and limits do not apply
	withoutGrain  bool // the grain is not activated for it
	ifActive      bool // it is refused if the grain is not active (ifactive.go)
	mayDivert     bool // if a slow method or a backlog of durable calls and events has the turn, it goes to the secondary activation
	inCycle       bool // a turn of the grain waits for it, so only the secondary activation can serve it
	diverted      bool // it runs at the secondary activation

	// onAdmitted is called when the call has the turn or has begun to wait for it. It is set for one-way calls from other nodes.
	onAdmitted func()
	// queue is set if the call is at the head of this queue of ordered calls.
	queue *orderedQueue
	// batch is set if the call is the current call of this batch of one-way calls.
	batch *link.Batch
	// handoffTime is set for a call that gets the turn directly from the previous call. It is that turn's repliedAt.
	handoffTime time.Duration
	// background is set for a delivery: one attempt to run a reminder tick, a durable call or an event.
	background *wire.Background
}

// inheritRoot records the external call that led to this call. Everything that this call does counts as a part of that external
// call.
func (r *request) inheritRoot(outer commit.Attempt) {
	switch {
	case outer.IsZero():
	case r.root.IsZero():
		r.root = wire.BlockID(outer.ID)
		r.priorAttempts = outer.N
		r.indirect = true
	case r.traits.Idempotent: // see calls_inner.go
		enclosing := outer
		r.enclosingCall = &enclosing
	}
}

// canShareTurn reports whether the call may share the turn with other calls. In a transaction it may not, because there the turn
// is a lock.
func (r *request) canShareTurn() bool { return r.traits.ReadOnly && r.branch == nil }

// runner calls a method; a wire.Invocation is one.
type runner interface {
	Run(ctx context.Context, impl any) error
}

// callOutcome is the outcome of a call at an activation.
type callOutcome uint8

const (
	notRun         callOutcome = iota // the method was not called, and will not be
	ran                               // the error, if any, is the method's own, or explains why the grain was not activated
	outcomeUnknown                    // the method may have run, and its reply must not be trusted
	ranEarlier                        // the call was made before and is not run again: request has the reply, or the error explains why not
)

// run admits a call, runs it, and then admits the next call. If the call was not run, the error is errEnded, errSlowTurn, a
// *view.Refusal, a *view.StaleToken or a *wire.CallError.
func (a *activation) run(ctx context.Context, r *request) (callOutcome, error) {
	t := newTurn(ctx, a, r)
	if p := a.host.paused.Load(); p != nil {
		p.delayCall(ctx, a, r)
	}

	reentered, err := a.findReentry(t, r)
	if err != nil && r.escapesCycle(ctx, a) {
		return notRun, errSlowTurn
	}
	if err != nil {
		return notRun, err
	}

	// After errSlowTurn, Host.tryCall takes the call to the secondary activation (secondary.go).
	r.mayDivert = a.mayUseSecondary(r, reentered)
	if r.mayDivert && (a.hasSlowTurn(0) || a.hasUsedSecondary(r.branch)) {
		return notRun, errSlowTurn
	}

	s := &a.host.table.shards[a.shard]
	if err := a.host.limits.admit(s, a.id(), r); err != nil {
		return notRun, err
	}
	defer a.host.limits.release(s, r)

	return runInTurn(ctx, t, reentered, r)
}

// newTurn creates the turn of a call, and counts the call.
func newTurn(ctx context.Context, a *activation, r *request) *turn {
	var t *turn
	if r.traits.OneWay && r.branch == nil && r.background == nil {
		t = newOneWayTurn(ctx, a.host)
	} else {
		t = &turn{Context: ctx}
	}

	t.activation = a
	t.call = a.host.table.number(a.shard)
	t.callerTurn = r.callerTurn
	t.chain = r.chain
	t.branch = r.branch
	t.root = r.root
	t.priorAttempts = r.priorAttempts
	t.method = r.method

	a.host.table.shards[a.shard].counter.count(a, t.call)
	a.host.slotCalls.count(a)

	if r.traits.ReadOnly {
		t.traits |= readOnly
	}
	if r.indirect {
		t.traits |= indirect
	}
	if r.enclosingCall != nil {
		t.transactions().enclosingCall = *r.enclosingCall
	}
	// The turn keeps r.answered as a distance from the root, which fits into 32 bits. turn.Root converts it back.
	if n := r.root.Seq - r.answered; r.answered > 0 && n <= math.MaxUint32 {
		t.unansweredIDs = uint32(n)
	}
	if r.traits.Reentrant {
		t.traits |= reentrant
	}
	if r.background != nil {
		t.traits |= inBackground
		if !r.traits.Reminder {
			t.traits |= inBacklog
		}
	}
	if _, ok := r.runner.(*timer); ok || r.withoutGrain {
		t.traits |= housekeeping
	}

	return t
}

// runInTurn is the second half of run. It waits for the turn, and performs the call. As one function, the two halves would have
// too many returns for the compiler to inline their deferred calls, which would slow a local call by about 5%.
func runInTurn(ctx context.Context, t *turn, reentered reentry, r *request) (callOutcome, error) {
	a := t.activation

	// A call that pulls the next batch from an iterator may need no turn: see streams.go.
	if r.traits.Stream && a.scheduler.joinsIterator(t, r) {
		defer t.finish()
		return a.perform(ctx, t, r, false)
	}

	inRunningTurn, err := a.enter(ctx, t, reentered, r)
	if failure, ok := err.(*activationFailure); ok {
		return ran, failure.result(r)
	}
	if err != nil {
		return notRun, err
	}
	if r.batch != nil || r.queue != nil {
		return performQueued(ctx, t, r)
	}
	defer a.endCall(t)

	return a.perform(ctx, t, r, inRunningTurn)
}

// perform runs a call that has the turn. inRunningTurn is the result of enter. The results are the same as those of run.
func (a *activation) perform(ctx context.Context, t *turn, r *request, inRunningTurn bool) (callOutcome, error) {
	// The lease state, which lists the slots that this silo may serve, is read after the call has the turn. Seal, which closes a
	// moving slot to new turns, examines the turns after its silo has published the sealed lease state. So either Seal sees this
	// turn, or the turn is refused here.
	leaseState := a.host.Standing()
	start, err := mayBeginAt(a, r.handoffTime, leaseState, r.callerGrant, inRunningTurn)
	if err != nil {
		return notRun, err
	}
	if r.ifActive && !a.scheduler.isActivated() {
		return ran, notActive(a.id(), r)
	}
	if r.branch != nil {
		a.host.attempts.shareChanges(r.branch, a)
	}
	if r.branch != nil && r.local {
		t.flags.set(sharesBranch)
	}
	var impl any
	if !r.withoutGrain {
		impl = a.scheduler.begin(t, start)
	}
	if impl == nil && !r.withoutGrain {
		var retry bool
		impl, retry, err = a.activate(ctx, t, r)
		if retry {
			return notRun, err
		}

		start = a.host.ownership.clock() // The time spent on activation does not count against the method.
	}
	isActive := err == nil

	// This check follows the activation, because draining a slot before a move (winddown.go) does not wait for activations.
	if isActive && !inRunningTurn && (r.background != nil || r.traits.Stream) {
		if refused := a.refuseLongWork(r); refused != nil {
			return notRun, refused
		}
	}

	if isActive && !inRunningTurn {
		refused := a.host.closing.refusal(a, r)
		if refused != nil {
			return notRun, refused
		}
	}

	if isActive && r.queue != nil && !a.host.ordered.begin(r.queue, a.token) {
		return notRun, errEnded
	}

	if isActive {
		if oneWay, ok := t.Context.(*oneWayContext); ok {
			oneWay.start(start)
			defer oneWay.end()
		}
		if (a.kind.HasPipelined() || a.kind.OneTransaction != "") && a.runsSingleTxn(impl, r) {
			t.flags.set(isSingleTxn)
		}
		methodWatch := a.host.Meter.begin(t, r.callerGrant.Kind)
		if r.background != nil {
			err = a.runBackground(t, impl, r)
		} else if len(a.host.Incoming) == 0 || r.internal {
			err = a.guard(r.name, func() error { return r.runner.Run(t, impl) })
		} else {
			err = a.guard(r.name, func() error { return runIntercepted(t, t, impl, *r) })
		}
		methodWatch.finish()
	}
	err = t.reportEffects(r, err)
	if r.branch != nil {
		t.closeWork(r)
		a.host.attempts.shareChanges(r.branch, a)
	}
	// The reply carries what the attempt has read and written here, also if the method has failed. A failed activation has nothing
	// to report, and its record would contradict that of the attempt's next call, which reaches another activation.
	if r.branch != nil && isActive {
		a.report(r.branch)
	}
	if fenceErr := a.mayReply(t, leaseState); fenceErr != nil {
		if r.branch != nil { // its transaction has no effect, and the next attempt finds the grain at its new silo
			err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrAborted, Detail: fenceErr.Error()}
			r.branch.Doom(err)
			return ran, err
		}
		err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrUnknown, Detail: fenceErr.Error()}
		if !r.indirect {
			err.Call = r.root
		}
		return outcomeUnknown, err
	}
	if r.branch != nil && err == nil && r.branch.Err() == nil {
		t.flags.set(succeeded)
	}
	// Remember a durable call that has succeeded, so that a repeated delivery does not run it again. Keeper is the grain that
	// stores the call.
	if b := r.background; b != nil && err == nil && r.traits.Durable && !b.Keeper.IsZero() {
		a.host.background.recordSuccess(durableCall{b.Keeper, b.ID})
	}
	return ran, err
}

// guard turns a panic of user code into an error, and logs its stack.
func (a *activation) guard(method string, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = a.Panicked(method, p, debug.Stack())
		}
	}()

	return f()
}
