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

// This file has the path of every call through one activation. Host.try calls run on the goroutine that has brought the
// call. run makes the turn, looks for a cycle (reenter.go), takes room from the limits, and waits at the gate (enter.go).
// perform then checks that the silo may serve the grain, activates the grain if needed, and calls the method. It checks
// again before the reply leaves (ownership.go).

// activation is one grain in memory. It is the wire.Activation through which the grain's code reaches its silo. Its
// gate and its states own what changes. Its own methods take a call through them, and through the parts of the host.
//
// A silo may hold a million idle activations, so each byte here counts.
type activation struct {
	core  wire.Core
	host  *Host
	kind  *wire.GrainKind
	token uint64 // the fencing token of the grant under which it began
	slot  uint16 // the slot of that grant
	shard uint8  // of the table

	// The lock of the shard guards these three. See shard.
	tag   uint32
	index uint32
	next  *activation

	gate   gate
	states txnStates
}

// grant returns the grant under which the activation began.
func (a *activation) grant() view.Grant {
	return view.Grant{Kind: a.id().Kind(), Slot: int(a.slot), Token: a.token}
}

func newActivation(h *Host, shard uint8, id wire.ID, kind *wire.GrainKind, grant view.Grant) *activation {
	a := &activation{
		host: h, kind: kind, slot: uint16(grant.Slot), shard: shard, token: grant.Token,
		gate: gate{shared: &h.gates, lastUsed: h.now()},
	}

	a.core = wire.NewCore(id, a)
	h.Views.Lull.Nudge() // see Host.collect
	return a
}

// id names the grain.
func (a *activation) id() wire.ID { return a.core.ID() }

// request is a call that asks for a turn.
type request struct {
	from   *turn        // the turn in this process that waits for the call
	chain  []link.Link  // the turns in other processes that wait for it
	in     *link.Branch // the block that it is made in
	by     view.Grant   // of the grain that calls; zero if none does
	method wire.Handler
	name   string
	traits wire.Traits
	what   runner // calls the method with the arguments
	size   int    // of the arguments, if they came encoded

	root     wire.BlockID // the id of the call from outside
	after    uint32       // how many attempts root had before it was retried
	indirect bool         // root is not this call, but one that has led to it
	retry    bool         // it was made before under the id root, so its outcome is asked for first
	reply    []byte       // for a retry: the stored reply of the block that the call has committed before
	answered uint64       // link.CallRequest.Answered
	effects  wire.Effects // of the call, when it has run

	// within is the call from outside that this one is a part of, although it has the id root. It is nil for most calls.
	within *commit.Attempt

	awaited      bool // its caller on another node expects the method's result, whatever the directives say here
	local        bool // made in this process, so the grain must be added to the participants of its block
	internal     bool // made by the host for its own ends: interceptors and limits do not apply
	withoutGrain bool // the grain is not activated for it
	ifActive     bool // it is refused if the grain is not active (ifactive.go)
	mayDivert    bool // if a slow method or a backlog has the turn, it goes to the secondary activation
	inCycle      bool // a turn of the grain waits for it, so only the secondary activation can serve it
	diverted     bool // it runs at the secondary activation

	// admitted is called when the call has the turn or waits for it. It is set for one-way calls from other nodes.
	admitted func()
	// queue is set if the call is the first of that queue of ordered calls.
	queue *orderedQueue
	// batch is set if the call is the present one of that batch of one-way calls.
	batch *link.Batch
	// now is set for a call that gets the turn from the one before, without waiting. It is that turn's repliedAt.
	now time.Duration
	// background is set for a try of background work.
	background *wire.Background
}

// inheritRoot notes the call from outside that has led to this one. What this call does counts as a part of that call.
func (r *request) inheritRoot(of commit.Attempt) {
	switch {
	case of.IsZero():
	case r.root.IsZero():
		r.root = wire.BlockID(of.ID)
		r.after = of.N
		r.indirect = true
	case r.traits.Idempotent: // see parts.go
		within := of
		r.within = &within
	}
}

// shares says whether the call may have the turn together with others. In a block it may not, because there the turn is
// a lock.
func (r *request) shares() bool { return r.traits.ReadOnly && r.in == nil }

// runner calls a method; a wire.Invocation is one.
type runner interface {
	Run(ctx context.Context, impl any) error
}

// verdict is what became of a call at an activation.
type verdict uint8

const (
	notRun         verdict = iota // the method was not called, and will not be
	ran                           // the method's own error, if any, or why the grain was not activated for the call
	outcomeUnknown                // it may have run, and its reply must not be believed
	ranEarlier                    // it was made before, and is not run again: request has the reply, or the error says why not
)

// run admits a call, runs it, and lets the next one in. If the call was not run, the error is errEnded, errSlowTurn, a
// *view.Refusal, a *view.StaleToken or a *wire.CallError.
func (a *activation) run(ctx context.Context, r *request) (verdict, error) {
	t := newTurn(ctx, a, r)
	if p := a.host.paused.Load(); p != nil {
		p.holdBack(ctx, a, r)
	}

	reentered, err := a.findReentry(t, r)
	if err != nil && r.escapesCycle(ctx, a) {
		return notRun, errSlowTurn
	}
	if err != nil {
		return notRun, err
	}

	// After errSlowTurn, Host.try takes the call to the secondary activation (secondary.go).
	r.mayDivert = a.mayUseSecondary(r, reentered)
	if r.mayDivert && (a.hasSlowTurn(0) || a.hasUsedSecondary(r)) {
		return notRun, errSlowTurn
	}

	s := &a.host.table.shards[a.shard]
	if err := a.host.limits.admit(s, a.id(), r); err != nil {
		return notRun, err
	}
	defer a.host.limits.release(s, r)

	return runInTurn(ctx, t, reentered, r)
}

// newTurn makes the turn of a call, and counts the call.
func newTurn(ctx context.Context, a *activation, r *request) *turn {
	var t *turn
	if r.traits.OneWay && r.in == nil && r.background == nil {
		t = newOneWayTurn(ctx, a.host)
	} else {
		t = &turn{Context: ctx}
	}

	t.activation = a
	t.call = a.host.table.number(a.shard)
	t.from = r.from
	t.chain = r.chain
	t.in = r.in
	t.root = r.root
	t.after = r.after
	t.method = r.method

	a.host.table.shards[a.shard].counter.count(a, t.call)
	a.host.slotCalls.count(a)

	if r.traits.ReadOnly {
		t.traits |= readOnly
	}
	if r.indirect {
		t.traits |= indirect
	}
	if r.within != nil {
		t.transactions().within = *r.within
	}
	// The turn keeps r.answered as a distance from the root, which fits into 32 bits. turn.Root converts it back.
	if n := r.root.Seq - r.answered; r.answered > 0 && n <= math.MaxUint32 {
		t.unanswered = uint32(n)
	}
	if r.traits.Reentrant {
		t.traits |= reentrant
	}
	if r.background != nil {
		t.traits |= inBackground
		if !r.traits.Reminder {
			t.traits |= ofBacklog
		}
	}
	if _, ok := r.what.(*timer); ok || r.withoutGrain {
		t.traits |= housekeeping
	}

	return t
}

// runInTurn is the second half of run. It waits for the turn, and performs the call. In one function, the two halves would have
// too many returns for the compiler to inline their deferred calls, which costs a twentieth of a local call.
func runInTurn(ctx context.Context, t *turn, reentered reentry, r *request) (verdict, error) {
	a := t.activation

	// A pull of an iterator may need no turn: see streams.go.
	if r.traits.Stream && a.gate.joinsStream(t, r) {
		defer t.finish()
		return a.perform(ctx, t, r, false)
	}

	inside, err := a.enter(ctx, t, reentered, r)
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

	return a.perform(ctx, t, r, inside)
}

// perform runs a call that has the turn. inside is the result of enter. The results are those of run.
func (a *activation) perform(ctx context.Context, t *turn, r *request, inside bool) (verdict, error) {
	// The standing is read after the call has the turn. Seal looks at the turns after its silo has published the sealed
	// standing. So either Seal sees this turn, or the turn is refused here.
	standing := a.host.Standing()
	began, err := mayBeginAt(a, r.now, standing, r.by, inside)
	if err != nil {
		return notRun, err
	}
	if r.ifActive && !a.gate.isActivated() {
		return ran, notActive(a.id(), r)
	}
	if r.in != nil {
		a.host.attempts.shareChanges(r.in, a)
	}
	if r.in != nil && r.local {
		t.marks.set(sharesBranch)
	}
	var impl any
	if !r.withoutGrain {
		impl = a.gate.begin(t, began)
	}
	if impl == nil && !r.withoutGrain {
		var retry bool
		impl, retry, err = a.activate(ctx, t, r)
		if retry {
			return notRun, err
		}

		began = a.host.ownership.clock() // The activation takes no time from the method.
	}
	isActive := err == nil

	// This comes after the activation, which a slot that winds down does not wait for.
	if isActive && !inside && (r.background != nil || r.traits.Stream) {
		if refused := a.refuseLongWork(r); refused != nil {
			return notRun, refused
		}
	}

	if isActive && !inside {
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
			oneWay.start(began)
			defer oneWay.end()
		}
		if (a.kind.HasPipelined() || a.kind.OneTransaction != "") && a.runsOneBlock(impl, r) {
			t.marks.set(isOneBlock)
		}
		watch := a.host.Meter.begin(t, r.by.Kind)
		if r.background != nil {
			err = a.runBackground(t, impl, r)
		} else if len(a.host.Incoming) == 0 || r.internal {
			err = a.guard(r.name, func() error { return r.what.Run(t, impl) })
		} else {
			err = a.guard(r.name, func() error { return intercepted(t, t, impl, *r) })
		}
		watch.finish()
	}
	err = t.reportEffects(r, err)
	if r.in != nil {
		t.closeWork(r)
		a.host.attempts.shareChanges(r.in, a)
	}
	// The reply carries what the attempt has read and written here, also if the method has failed. A failed activation has nothing
	// to report, and its record would contradict that of the attempt's next call, which reaches another activation.
	if r.in != nil && isActive {
		a.report(r.in)
	}
	if lost := a.mayReply(t, standing); lost != nil {
		if r.in != nil { // its block has no effect: another attempt finds the grain where it is now
			err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrAborted, Detail: lost.Error()}
			r.in.Doom(err)
			return ran, err
		}
		err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrUnknown, Detail: lost.Error()}
		if !r.indirect {
			err.Call = r.root
		}
		return outcomeUnknown, err
	}
	if r.in != nil && err == nil && r.in.Err() == nil {
		t.marks.set(succeeded)
	}
	// Remember a durable call that has succeeded, so that a repeated try does not run it again.
	if b := r.background; b != nil && err == nil && r.traits.Durable && !b.Keeper.IsZero() {
		a.host.background.succeed(durableCall{b.Keeper, b.ID})
	}
	return ran, err
}

// guard turns a panic of user code into an error, with its stack in the log.
func (a *activation) guard(method string, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = a.Panicked(method, p, debug.Stack())
		}
	}()

	return f()
}
