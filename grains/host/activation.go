package host

import (
	"context"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// activation is one grain in memory. Its turnstile says who runs; mu guards all fields below it, and is
// held only for a step, from wake to rest. There may be a million that are idle, so what only those need
// that are at work is apart.
type activation struct {
	core  wire.Core
	host  *Host
	kind  *wire.GrainKind
	next  *activation // in its shard, whose lock guards it and place
	index uint32      // in the shard's row
	slot  uint16      // of the grant under which it began
	shard uint8       // its shard
	token uint64      // as well

	mu sync.Mutex
	*work
	impl         any // nil before the first turn
	cells        []*cell
	signals      *endSignals   // nil until somebody asks for it
	lastUsed     time.Duration // when a turn ended last, by the host's clock
	keepUntil    time.Duration // until when it is not collected, as well
	phase        phase
	moving       bool // it refuses calls only because the grain leaves this silo
	woundedAtEnd bool // it ends for another reason, and a block has waited until younger ones here are gone
	dropped      bool // it is not this silo's any more, and not told of its end

	tag uint32 // guarded by its shard; here it takes no room
}

// work is what an activation has that is at work; only wake and rest set it.
type work struct {
	turnstile commit.Turnstile
	waiting   map[commit.CallID]*waiter
	inside    []commit.CallID  // have the turn; what came back inside of a call comes after it
	turns     []*turn          // all that have begun and are not over, those that were given up for a while too
	changed   chan struct{}    // closed at the next change of inside, or of a turn's waits; nil while nobody waits for one
	yielded   int              // turns that were given up for a while
	streams   *wire.Streams    // nil while there are none
	secondary *secondary       // nil unless it may know more of the reminders
	barred    []commit.ID      // the last blocks that must not use a deputy
	youngest  commit.Timestamp // of the blocks that turns have opened or planned here
}

// spare is work that nobody has, as good as new.
var workPool = sync.Pool{New: func() any { return new(work) }}

// parting is how others wait for the end of an activation.
type endSignals struct {
	refusing chan struct{} // closed when it refuses calls
	drained  chan struct{} // closed when it has ended and no turn is left
	gone     chan struct{} // closed when another activation may take its place
}

// wake locks mu.
func (a *activation) lock() {
	a.mu.Lock()
	if a.work == nil {
		a.work = workPool.Get().(*work)
	}
}

// rest unlocks mu.
func (a *activation) unlock() {
	if w := a.work; len(w.turns) == 0 && w.turnstile.Blank() && len(w.waiting) == 0 && w.changed == nil && w.yielded == 0 && w.secondary == nil && (w.streams == nil || w.streams.Empty()) {
		a.work, w.streams, w.barred, w.youngest = nil, nil, nil, commit.Timestamp{}
		_ = w.turnstile.Warm() // another activation may have its first turn behind it
		workPool.Put(w)
	} else if len(w.waiting) == 0 && w.turnstile.Shrink() { // a grain that blocks have visited keeps its work
		w.waiting = nil
	}
	a.mu.Unlock()
}

// part is how others wait for the end; mu is held.
func (a *activation) endSignals() *endSignals {
	if a.signals == nil {
		a.signals = &endSignals{refusing: make(chan struct{}), drained: make(chan struct{}), gone: make(chan struct{})}
		if a.phase != serving {
			close(a.signals.refusing)
		}
		if !a.phase.hasTurns() {
			close(a.signals.drained)
		}
		if a.phase == gone {
			close(a.signals.gone)
		}
	}
	return a.signals
}

// gone is closed when another activation may take the place of this one.
func (a *activation) gone() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.endSignals().gone
}

// grant is what it began under.
func (a *activation) grant() view.Grant {
	return view.Grant{Kind: a.id().Kind(), Slot: int(a.slot), Token: a.token}
}

// waiter is a call that waits for the turn or the lock.
type waiter struct {
	granted bool
	done    chan struct{}
	returns bool // it is a turn that was given up and comes back, or a part of one: whatever happens, it gets what it waits for
}

// cell is one state field, and what is known of its version.
type cell struct {
	wire.Cell
	key      commit.StateKey
	versions commit.Versions
	owner    commit.Attempt // that touched it last
	dirty    bool           // holds a draft of owner's
	deletes  bool           // that draft is a wire.Deletion
	inPlan   bool           // owner follows a plan
	planned  commit.Attempt // the last that did so, and has made a version
	reader   commit.Attempt // the last that has passed the lock on after it had only read this state
	// The encodings of the current version and of the draft, if they are large enough for patches.
	base, draft []byte
}

func newActivation(h *Host, at uint8, id wire.ID, kind *wire.GrainKind, grant view.Grant) *activation {
	a := &activation{
		host: h, kind: kind, slot: uint16(grant.Slot), shard: at, token: grant.Token, lastUsed: h.now(),
	}
	a.core = wire.NewCore(id, a)
	h.Views.Lull.Nudge() // see Host.collect
	return a
}

// id names the grain.
func (a *activation) id() wire.ID { return a.core.ID() }

// running is a call to be admitted.
type request struct {
	from         *turn
	chain        []link.Link
	in           *link.Branch
	by           view.Grant // of the grain that calls; zero: none does
	root         wire.BlockID
	after        uint32
	indirect     bool // root is not this call, but one in whose course it is made
	method       wire.Handler
	name         string
	traits       wire.Traits
	what         runner
	internal     bool // the host's, for its own ends: of no interest to interceptors, and not bounded
	withoutGrain bool // it does without the grain, which is not activated for it
	mayDivert    bool // it does not wait for a slow method: see deputy.go
	diverted     bool // the deputy has it
	size         int  // of the arguments, where they came encoded
	local        bool // made in this process, by whose block the grain is to be noted
	retry        bool // made before, under the id root: what became of it is asked first
	// answered is link.CallRequest.Answered.
	answered uint64
	reply    []byte // of a block that it had begun then, and that has committed
	// admitted is called when the call has the turn, or waits for it; nil as a rule.
	admitted func()
	// background is set for a try of background work.
	background *wire.Background
}

// inCourse notes the call from outside in whose course this one is made: what it does is a part of that.
func (r *request) inheritRoot(of commit.Attempt) {
	if r.root.IsZero() && !of.IsZero() {
		r.root, r.after, r.indirect = wire.BlockID(of.ID), of.N, true
	}
}

// shares says whether the call may have the turn together with others. In a block it may not: there to have
// the turn is a lock.
func (r *request) shares() bool { return r.traits.ReadOnly && r.in == nil }

// runner calls a method; a wire.Invocation is one.
type runner interface {
	Run(ctx context.Context, impl any) error
}

// verdict is what became of a call at an activation.
type verdict uint8

const (
	notRun         verdict = iota // the method was not called, and will not be
	ran                           // the method's own error, if any
	outcomeUnknown                // it may have run, and its reply must not be believed
	ranEarlier                    // it was made before, and is not run again: running has the reply, or the error says why not
)

// run admits a call, runs it and lets the next one in. Where it was not run the error is errEnded, errOccupied, a
// *view.Refusal, a *view.StaleToken or a *wire.CallError.
func (a *activation) run(ctx context.Context, r *request) (verdict, error) {
	t := &turn{
		Context: ctx, activation: a, call: a.host.number(a.shard),
		from: r.from, chain: r.chain, in: r.in, root: r.root, after: r.after, method: r.method,
	}
	a.host.shards[a.shard].counter.count(a, t.call)
	a.host.slotCalls.count(a)
	a.awaitPause(ctx, r)
	if r.traits.ReadOnly {
		t.traits |= readOnly
	}
	if r.indirect {
		t.traits |= indirect
	}
	if n := r.root.Seq - r.answered; r.answered > 0 && n <= math.MaxUint32 {
		t.unanswered = uint32(n)
	}
	if r.traits.Reentrant {
		t.traits |= reentrant
	}
	if _, ok := r.what.(*timer); ok || r.withoutGrain {
		t.traits |= housekeeping
	}
	back, err := a.findReentry(t, r)
	if err != nil {
		return notRun, err
	}
	if r.mayDivert = a.mayUseSecondary(r, back); r.mayDivert && (a.hasSlowTurn() || a.hasUsedSecondary(r)) {
		return notRun, errSlowTurn
	}
	if err := a.admit(r); err != nil {
		return notRun, err
	}
	defer a.release(r)
	inside := false
	if a.joinsStream(t, r) {
		defer t.finish()
	} else {
		if inside, err = a.enter(ctx, t, back, r); err != nil {
			return notRun, err
		}
		defer a.leave(t)
	}
	return a.perform(t, r, inside)
}

// perform runs a call that has the turn. Its results are those of run.
func (a *activation) perform(t *turn, r *request, inside bool) (verdict, error) {
	// Having the turn comes before this question: who seals the slot asks for the turns after its silo has
	// published that, and so sees this one or has it refused here.
	standing := a.host.Standing()
	began, err := a.mayBegin(standing, r.by, inside)
	if err != nil {
		return notRun, err
	}
	var impl any
	if !r.withoutGrain {
		impl, err = a.instance(t, r.name, began)
	}
	if err == nil {
		if a.runsOneBlock(impl, r) {
			t.marks.set(isOneBlock)
		}
		if r.background != nil {
			err = a.runBackground(t, impl, r)
		} else if len(a.host.Incoming) == 0 || r.internal {
			err = a.guard(r.name, func() error { return r.what.Run(t, impl) })
		} else {
			err = a.guard(r.name, func() error { return a.intercepted(t, t, impl, *r) })
		}
	}
	if r.in != nil {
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
