package host

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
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
	place uint32      // in the shard's row
	slot  uint16      // of the grant under which it began
	at    uint8       // its shard
	token uint64      // as well

	mu sync.Mutex
	*work
	impl      any // nil before the first turn
	cells     []*cell
	parting   *parting      // nil until somebody asks for it
	used      time.Duration // when a turn ended last, by the host's clock
	keep      time.Duration // until when it is not collected, as well
	phase     phase
	moving    bool // it refuses calls only because the grain leaves this silo
	outwaited bool // it ends for another reason, and a block has waited until younger ones here are gone
	dropped   bool // it is not this silo's any more, and not told of its end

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
	deputy    *deputy          // nil unless it may know more of the reminders
	barred    []commit.ID      // the last blocks that must not use a deputy
	youngest  commit.Timestamp // of the blocks that turns have opened here
}

// spare is work that nobody has, as good as new.
var spare = sync.Pool{New: func() any { return new(work) }}

// parting is how others wait for the end of an activation.
type parting struct {
	leaving chan struct{} // closed when it refuses calls
	quiet   chan struct{} // closed when it has ended and no turn is left
	gone    chan struct{} // closed when another activation may take its place
}

// wake locks mu.
func (a *activation) wake() {
	a.mu.Lock()
	if a.work == nil {
		a.work = spare.Get().(*work)
	}
}

// rest unlocks mu.
func (a *activation) rest() {
	if w := a.work; len(w.turns) == 0 && w.turnstile.Blank() && len(w.waiting) == 0 && w.changed == nil && w.yielded == 0 && w.deputy == nil && (w.streams == nil || w.streams.Empty()) {
		a.work, w.streams, w.barred, w.youngest = nil, nil, nil, commit.Timestamp{}
		_ = w.turnstile.Warm() // another activation may have its first turn behind it
		spare.Put(w)
	} else if len(w.waiting) == 0 && w.turnstile.Shrink() { // a grain that blocks have visited keeps its work
		w.waiting = nil
	}
	a.mu.Unlock()
}

// part is how others wait for the end; mu is held.
func (a *activation) part() *parting {
	if a.parting == nil {
		a.parting = &parting{leaving: make(chan struct{}), quiet: make(chan struct{}), gone: make(chan struct{})}
		if a.phase != serving {
			close(a.parting.leaving)
		}
		if !a.phase.hasTurns() {
			close(a.parting.quiet)
		}
		if a.phase == gone {
			close(a.parting.gone)
		}
	}
	return a.parting
}

// gone is closed when another activation may take the place of this one.
func (a *activation) gone() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.part().gone
}

// grant is what it began under.
func (a *activation) grant() view.Grant {
	return view.Grant{Kind: a.id().Kind(), Slot: int(a.slot), Token: a.token}
}

// waiter is a call that waits for the turn or the lock.
type waiter struct {
	granted bool
	done    chan struct{}
	back    bool // it is a turn that was given up and comes back, or a part of one: whatever happens, it gets what it waits for
}

// cell is one state field, and what is known of its version.
type cell struct {
	wire.Cell
	key      commit.StateKey
	versions commit.Versions
	owner    commit.Attempt // that touched it last
	dirty    bool           // holds a draft of owner's
	inPlan   bool           // owner follows a plan
	planned  commit.Attempt // the last that did so, and has made a version
	reader   commit.Attempt // the last that has passed the lock on after it had only read this state
	// The encodings of the current version and of the draft, if they are large enough for patches.
	base, draft []byte
}

func newActivation(h *Host, at uint8, id wire.ID, kind *wire.GrainKind, grant view.Grant) *activation {
	a := &activation{
		host: h, kind: kind, slot: uint16(grant.Slot), at: at, token: grant.Token, used: h.now(),
	}
	a.core = wire.NewCore(id, a)
	h.Views.Lull.Nudge() // see Host.collect
	return a
}

// id names the grain.
func (a *activation) id() wire.ID { return a.core.ID() }

// running is a call to be admitted.
type running struct {
	from     *turn
	chain    []link.Link
	in       *link.Branch
	by       view.Grant // of the grain that calls; zero: none does
	root     wire.BlockID
	after    uint32
	passedOn bool // root is not this call, but one in whose course it is made
	method   wire.Handler
	name     string
	traits   wire.Traits
	what     runner
	own      bool // the host's, for its own ends: of no interest to interceptors, and not bounded
	bare     bool // it does without the grain, which is not activated for it
	hurried  bool // it does not wait for a slow method: see deputy.go
	deputed  bool // the deputy has it
	size     int  // of the arguments, where they came encoded
	local    bool // made in this process, by whose block the grain is to be noted
	retry    bool // made before, under the id root: what became of it is asked first
	// answered is link.CallRequest.Answered.
	answered uint64
	reply    []byte // of a block that it had begun then, and that has committed
	// admitted is called when the call has the turn, or waits for it; nil as a rule.
	admitted func()
	// background is set for a try of background work.
	background *wire.Background
}

// inCourse notes the call from outside in whose course this one is made: what it does is a part of that.
func (r *running) inCourse(of commit.Attempt) {
	if r.root.IsZero() && !of.IsZero() {
		r.root, r.after, r.passedOn = wire.BlockID(of.ID), of.N, true
	}
}

// shares says whether the call may have the turn together with others. In a block it may not: there to have
// the turn is a lock.
func (r *running) shares() bool { return r.traits.ReadOnly && r.in == nil }

// runner calls a method; a wire.Invocation is one.
type runner interface {
	Run(ctx context.Context, impl any) error
}

// verdict is what became of a call at an activation.
type verdict uint8

const (
	notRun   verdict = iota // the method was not called, and will not be
	ran                     // the method's own error, if any
	unproven                // it may have run, and its reply must not be believed
	earlier                 // it was made before, and is not run again: running has the reply, or the error says why not
)

// run admits a call, runs it and lets the next one in. Where it was not run the error is errEnded, errOccupied, a
// *view.Refusal, a *view.StaleToken or a *wire.CallError.
func (a *activation) run(ctx context.Context, r running) (verdict, error) {
	t := &turn{
		Context: ctx, activation: a, call: a.host.number(a.at),
		from: r.from, chain: r.chain, in: r.in, root: r.root, after: r.after, method: r.method,
	}
	a.host.shards[a.at].tally.count(a, t.call)
	if r.traits.ReadOnly {
		t.traits |= readOnly
	}
	if r.passedOn {
		t.traits |= passedOn
	}
	if n := r.root.Seq - r.answered; r.answered > 0 && n <= math.MaxUint32 {
		t.unanswered = uint32(n)
	}
	if r.traits.Reentrant {
		t.traits |= reentrant
	}
	if _, ok := r.what.(*timer); ok || r.bare {
		t.traits |= ticking
	}
	back, err := a.back(t, &r)
	if err != nil {
		return notRun, err
	}
	if r.hurried = a.mayDepute(&r, back); r.hurried && (a.occupied() || a.isAtDeputy(&r)) {
		return notRun, errOccupied
	}
	if err := a.admit(&r); err != nil {
		return notRun, err
	}
	defer a.release(&r)
	inside := false
	if a.joins(t, &r) {
		defer t.finish()
	} else {
		if inside, err = a.enter(ctx, t, back, &r); err != nil {
			return notRun, err
		}
		defer a.leave(t)
	}
	return a.perform(t, &r, inside)
}

// perform runs a call that has the turn. Its results are those of run.
func (a *activation) perform(t *turn, r *running, inside bool) (verdict, error) {
	// Having the turn comes before this question: who seals the slot asks for the turns after its silo has
	// published that, and so sees this one or has it refused here.
	began, err := a.begin(r.by, inside)
	if err != nil {
		return notRun, err
	}
	var impl any
	if !r.bare {
		impl, err = a.ready(t, r.name, began)
	}
	if err == nil {
		if r.background != nil {
			err = a.runBackground(t, impl, r)
		} else if len(a.host.Incoming) == 0 || r.own {
			err = a.guard(r.name, func() error { return r.what.Run(t, impl) })
		} else {
			err = a.guard(r.name, func() error { return a.intercepted(t, t, impl, *r) })
		}
	}
	if r.in != nil {
		a.report(r.in)
	}
	if lost := a.reply(t); lost != nil {
		if r.in != nil { // its block has no effect: another attempt finds the grain where it is now
			err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrAborted, Detail: lost.Error()}
			r.in.Doom(err)
			return ran, err
		}
		err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrUnknown, Detail: lost.Error()}
		if !r.passedOn {
			err.Call = r.root
		}
		return unproven, err
	}
	if r.in != nil && err == nil && r.in.Err() == nil {
		t.done.set(isSound)
	}
	if b := r.background; b != nil && err == nil && r.traits.Durable && !b.Keeper.IsZero() {
		a.host.background.succeed(kept{b.Keeper, b.ID})
	}
	return ran, err
}

// enter waits until the call has the turn, and says whether it is a part of another one, or may run like one. A call that
// would wait where no turn may start is refused at once.
func (a *activation) enter(ctx context.Context, t *turn, back back, r *running) (inside bool, err error) {
	var by commit.Holder
	if t.in != nil {
		if a.host.presence.join(t.in.Holder.Attempt, t.in.Coordinator, a) != nil {
			return false, a.tooLate(t, r)
		}
		if !a.anywhere() { // which has nothing to lock
			by = holder(t.in, t.from != nil || len(t.chain) > 0)
		}
		if t.in.Mode&link.ModePlanned != 0 && back.within == 0 {
			a.host.lines.await(ctx, commit.Place{Attempt: t.in.Holder.Attempt, Grain: a.id()})
		}
	}
	share := r.shares()
	a.wake()
	if a.deputy != nil {
		if a.rest(); a.isAtDeputy(r) {
			return false, a.bar(t, r)
		}
		a.wake()
	}
	inside = a.isPart(back)
	if !inside && a.phase == serving && !a.turnstile.Passes(by, back.within, share) {
		a.rest()
		if _, err := a.begin(r.by, false); err != nil {
			return false, err
		}
		a.wake()
		inside = a.isPart(back)
		if !inside && a.phase == serving && !r.own && a.full() && !a.turnstile.Passes(by, back.within, share) {
			a.rest()
			return false, a.tooMany(r)
		}
	}
	ahead := !inside && a.goesAhead(by)
	if a.phase != serving && !inside && !ahead {
		var wounds []commit.Attempt
		if !a.host.faults.endInPeace.On() {
			younger, out := a.turnstile.Outwait(by)
			a.outwaited = a.outwaited || younger && !a.moving
			wounds = a.signal(out)
		}
		a.rest()
		a.act(wounds)
		return false, errEnded
	}
	granted, w, wounds := a.arrive(t, by, back.within, share)
	if granted {
		a.turns = append(a.turns, t)
		a.has(t, share, inside && back.within != 0)
	} else {
		w.back = inside
		if ahead {
			a.yielded++ // the activation does not end before the call has had its turn
			defer a.waited()
		}
	}
	a.rest()
	a.act(wounds)
	if r.admitted != nil {
		r.admitted()
	}
	if granted {
		return inside || ahead, nil
	}
	if r.hurried {
		var stop context.CancelCauseFunc
		ctx, stop = a.untilOccupied(ctx)
		defer stop(nil)
	}
	a.host.load.waiting.Add(1)
	err = a.await(ctx, t.call, w, patience)
	a.host.load.waiting.Add(-1)
	if err == nil {
		a.wake()
		a.turns = append(a.turns, t)
		a.has(t, share, inside && back.within != 0)
		a.rest()
		return inside || ahead, nil
	}
	if err == context.Canceled && context.Cause(ctx) == errOccupied {
		return false, errOccupied
	}
	if err != errRefused {
		a.host.load.expired.Add(1)
		return false, &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + err.Error(), Ended: wire.EndOf(ctx)}
	}
	a.wake()
	defer a.rest()
	if a.phase != serving || t.in == nil {
		return false, errEnded
	}
	return false, a.tooLate(t, r)
}

// goesAhead says whether a block's call is let in although the grain moves; a.mu is held. A younger block that was opened
// here keeps the activation from ending, and may need what the older one holds. It cannot run again elsewhere, because its
// method has begun. So both end here, the older first. New blocks are younger, and do not delay the move.
func (a *activation) goesAhead(by commit.Holder) bool {
	return a.moving && a.phase.hasTurns() && !by.IsPlain() && by.Timestamp.Older(a.youngest) && !a.host.faults.endInPeace.On()
}

// waited says that a call that goes ahead waits no longer.
func (a *activation) waited() {
	a.wake()
	defer a.rest()
	a.yielded--
	a.settle()
}

// tooLate refuses a call whose attempt is over, as was heard here before it: no other try of the call may run.
func (a *activation) tooLate(t *turn, r *running) error {
	err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrAborted, Detail: "the atomic block's attempt is over"}
	t.in.Doom(err)
	return err
}

// arrive asks for the turn; where it is not granted, w is what to wait for. a.mu is held.
func (a *activation) arrive(t *turn, by commit.Holder, within commit.CallID, share bool) (granted bool, w *waiter, wounds []commit.Attempt) {
	if a.impl == nil {
		a.turnstile.Cold()
	}
	var out []commit.Signal
	switch {
	case share && a.host.faults.readBeside.On():
		granted = true
	case share:
		granted, out = a.turnstile.Share(t.call, within)
	default:
		granted, out = a.turnstile.Arrive(t.call, by, within)
	}
	if !granted {
		w = a.wait(t.call)
	}
	return granted, w, a.signal(out)
}

// has notes that a call has the turn now; a.mu is held.
func (a *activation) has(t *turn, share, within bool) {
	a.inside = append(a.inside, t.call)
	if share {
		t.state |= sharing
	}
	if within {
		t.state |= nested
	}
}

// leave ends a turn, unless a method goes on in it.
func (a *activation) leave(t *turn) {
	if t.kept.Add(-1) < 0 {
		a.exit(t)
	}
}

// exit ends a turn.
func (a *activation) exit(t *turn) {
	a.wake()
	if t.traits&ticking == 0 {
		if a.used = t.looked; a.used == 0 {
			a.used = a.host.Now()
		}
		a.used += a.host.Views.Lull.Skipped() // see Host.now
	}
	a.turns = slices.DeleteFunc(a.turns, func(o *turn) bool { return o == t })
	a.inside = slices.DeleteFunc(a.inside, func(c commit.CallID) bool { return c == t.call })
	if t.state&away != 0 {
		a.abandon(t)
	}
	t.state |= left
	a.tellChange()
	wounds := a.signal(a.turnstile.Leave(t.call))
	if t.in != nil {
		wounds = append(wounds, a.returned(t)...)
	}
	a.settle()
	a.rest()
	a.act(wounds)
	t.finish()
}

// change is closed at the next change of what turns wait for, and of who has the turn; a.mu is held.
func (a *activation) change() <-chan struct{} {
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

// tellChange tells those who wait for one; a.mu is held.
func (a *activation) tellChange() {
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// alone waits until the calls that came back to the grain inside of call have left: one whose answer
// nobody waits for any more may still run, and no other turn may run beside it.
func (a *activation) alone(call commit.CallID) {
	a.wake()
	for a.inside[len(a.inside)-1] != call {
		changed := a.change()
		a.rest()
		<-changed
		a.wake()
	}
	a.rest()
}

// yield gives the turn of call up, to those who wait, and returns when it has come back. It comes back
// whatever happens meanwhile: the method that runs in it is not over. The error says that its block must not
// be tried again.
func (a *activation) yield(call commit.CallID, next commit.Holder) error {
	a.alone(call)
	a.wake()
	inside := a.inside
	a.inside = nil
	granted, out := a.turnstile.Yield(call, next)
	var w *waiter
	if !granted {
		w = a.wait(call)
		w.back = true
		a.yielded++
	}
	wounds := a.signal(out)
	a.rest()
	a.act(wounds)
	if !granted {
		<-w.done
		if !w.granted {
			a.regain(inside)
		}
	}
	a.wake()
	defer a.rest()
	a.inside = inside
	if !granted {
		a.yielded--
	}
	if a.outwaited { // another try would let an older block wait again
		return fmt.Errorf("%s ends: call anew: %w", a.id(), wire.ErrAborted)
	}
	return nil
}

// regain gets a yielded turn back, as a plain one, after another coordinator has taken its block over.
func (a *activation) regain(inside []commit.CallID) {
	a.wake()
	granted, out := a.turnstile.Arrive(inside[0], commit.Holder{}, 0)
	var w *waiter
	if !granted {
		w = a.wait(inside[0])
		w.back = true
	}
	wounds := a.signal(out)
	a.rest()
	a.act(wounds)
	if w != nil {
		<-w.done // nobody refuses a plain call that comes back
	}
	a.wake()
	defer a.rest()
	for _, call := range inside[1:] {
		a.turnstile.Arrive(call, commit.Holder{}, inside[0])
	}
}

// wait notes a waiting call; a.mu is held.
func (a *activation) wait(call commit.CallID) *waiter {
	w := &waiter{done: make(chan struct{})}
	if a.waiting == nil {
		a.waiting = map[commit.CallID]*waiter{}
	}
	a.waiting[call] = w
	return w
}

// await waits for a call to be granted what it waits for, and for patience, where that is not 0 and ctx has no
// deadline. It returns errRefused, errTooLong or ctx's error, after which the call waits no longer.
func (a *activation) await(ctx context.Context, call commit.CallID, w *waiter, patience time.Duration) error {
	var late <-chan time.Time
	if _, bounded := ctx.Deadline(); !bounded && patience > 0 {
		t := time.NewTimer(patience)
		defer t.Stop()
		late = t.C
	}
	var err error
	select {
	case <-w.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-late:
		err = errTooLong
	}
	if err != nil {
		a.wake()
		if a.waiting[call] == w {
			delete(a.waiting, call)
			wounds := a.signal(a.turnstile.Cancel(call))
			a.rest()
			a.act(wounds)
			return err
		}
		a.rest() // answered meanwhile
	}
	if !w.granted {
		return errRefused
	}
	return nil
}

// signal tells waiters what the turnstile says and returns the wounds, to be acted on without a.mu.
func (a *activation) signal(signals []commit.Signal) (wounds []commit.Attempt) {
	for _, s := range signals {
		switch s.Kind {
		case commit.Wound:
			wounds = append(wounds, s.Attempt)
		case commit.Grant, commit.Refuse:
			if w := a.waiting[s.Call]; w != nil {
				delete(a.waiting, s.Call)
				w.granted = s.Kind == commit.Grant
				close(w.done)
			}
		}
	}
	return wounds
}

// act tells coordinators that older blocks need what their attempts hold; a.mu is not held.
func (a *activation) act(wounds []commit.Attempt) {
	for _, v := range wounds {
		if coordinator, ok := a.host.presence.wounded(v); ok {
			a.host.Blocks.Wound(coordinator, v)
		}
	}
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
