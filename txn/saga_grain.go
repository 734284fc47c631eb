package txn

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

// This file is the grain behind each run. Its kind is built by hand, where grainc generates those of other grains. The
// methods of Run (saga_run.go) arrive in serve. Start, Signal, Cancel and the other changes make no step: each changes the
// record in one atomic block, and sets the reminder. The reminder then calls advance (saga_drive.go), which makes the steps.
// Only turns of the grain use its mutable fields, so they have no lock.

// sagaGrain is the grain of one run. Its key is the run's id. The grain with the empty key has no run, and serves List.
//
// A run that has something to do, now or later, has a reminder. Each block that changes the time of that work sets the
// reminder anew.
type sagaGrain struct {
	wire.Grain
	program *sagaProgram
	run     State[sagaRecord]
	limiter State[limiter.State] // only of a grain that has no run: see saga_limiter.go

	driverToken chan struct{} // capacity one. A turn takes the token out while it drives the run
	end         *sagaEnd      // nil until a Wait needs it
	calling     *runningCall  // the call that is under way, or nil
	started     *sagaRecord   // what Start has just written, or nil: see begin
	startedAt   time.Time     // when Start wrote it
	batcher     callBatcher

	permit   permitUse     // of a run
	limiting limiterMemory // of a limiter

	reporting     bool // the run is a child, and waits for its parent's reply
	batchHalvings int  // how often a batch of children was too large: see childrenFailed
}

// sagaEnd is how advance tells the turns that serve Wait that the run has finished.
type sagaEnd struct {
	found chan struct{}
	run   sagaRecord // read after found is closed
}

// sagaOp is the number of a method of sagaGrain. The numbers travel between nodes, so they must stay.
type sagaOp uint32

const (
	opAdvance sagaOp = iota + 1
	opStart
	opStatus
	opData
	opWait
	opList
	opSignal
	opCancel
	opResume
	opAbandon
	opDelete
	opRepair
	// Only silos call the following ones.
	opStartChild
	opChildEnded
	opCollect
	opAcquire
	opRelease
	opWake
	opSwapPage
	opAdmit
	opUsesPermit
)

func (op sagaOp) name() string {
	return [...]string{
		"Advance", "Start", "Status", "Data", "Wait", "List", "Signal", "Cancel", "Resume", "Abandon", "Delete", "Repair",
		"StartChild", "ChildEnded", "Collect", "Acquire", "Release", "Wake", "SwapPage", "Admit", "UsesPermit",
	}[op-opAdvance]
}

// silosMethod is a method by which runs and limiters call each other.
type silosMethod struct {
	*wire.Method[sagaRequest, sagaReply]
}

// OnlyForSilos makes wire.GrainKind.Closed refuse the calls of clients.
func (silosMethod) OnlyForSilos() {}

// sagaState is the number of the state that holds the record.
const sagaState = 1

// startMethod is the method Start of a saga's kind, with the saga's program attached. Whoever has only the kind gets at the
// saga through it: Run for the codecs, the HTTP API, and silos for lists and health.
type startMethod struct {
	*wire.Method[sagaRequest, sagaReply]
	program *sagaProgram
}

// Causes returns the errors that keep their identity as the cause of a Failure.
func (m startMethod) Causes() *wire.ErrorTable { return m.program.errors }

// Codec returns the wire.Codec of a signal, or with "" that of the data. It is nil for a signal that the saga does not know.
func (m startMethod) Codec(signal string) any {
	if signal == "" {
		return m.program.codec
	}
	return m.program.signals[signal].codec
}

// Steps returns the names of the steps of a version, or nil if this build lacks that version.
func (m startMethod) Steps(version uint32) (names []string) {
	plan := m.program.earlier[version]
	if version == m.program.present.version {
		plan = m.program.present
	}

	for i := 0; plan != nil && i < len(plan.steps); i++ {
		names = append(names, plan.steps[i].name)
	}

	return names
}

// grain returns the kind of the grains of the saga's runs.
func (p *sagaProgram) grain() grains.Kind {
	methods := []wire.Handler{opAdvance.reminder(), startMethod{opStart.method(), p}}
	for op := opStatus; op <= opRepair; op++ {
		methods = append(methods, op.method())
	}

	for op := opStartChild; op <= opSwapPage; op++ {
		methods = append(methods, silosMethod{op.method()})
	}

	methods = append(methods, opAdmit.reminder(), silosMethod{opUsesPermit.method()})

	// Sealed keeps clients from calling Advance, and from setting or clearing the run's reminder.
	return wire.NewKind(SagaPrefix+p.name, wire.KindOptions{IdleAfter: time.Minute, Sealed: true}, func(at *wire.Grain) *sagaGrain {
		g := &sagaGrain{program: p, driverToken: make(chan struct{}, 1)}
		g.driverToken <- struct{}{}
		wire.Bind(at, sagaState, "run", &g.run, sagaRecordCodec())

		if !inPage && strings.HasPrefix(at.GrainID().Key(), limiterPrefix) {
			wire.Bind(at, limiterState, "limiter", &g.limiter, limiterCodec())
		}

		return g
	}, methods...)
}

// reminder describes Advance or Admit, which the reminder of a run or of a limiter calls.
func (op sagaOp) reminder() *wire.Method[wire.Tick, struct{}] {
	return &wire.Method[wire.Tick, struct{}]{
		Number: uint32(op), Name: op.name(), Traits: wire.Traits{Reminder: true}, Result: wire.EmptyCodec,
		Limits: wire.Limits{Timeout: wire.NoTimeout}, // each step has its own
		Args: wire.Codec[wire.Tick]{ // the record says what is due
			Append: func(b []byte, _ wire.Tick) []byte { return b },
			Decode: func([]byte) (wire.Tick, error) { return wire.Tick{}, nil },
		},
		Do: func(ctx context.Context, impl any, tick wire.Tick) (struct{}, error) {
			switch {
			case inPage: // A page hosts no run, so it need not contain the driver.
				return struct{}{}, wire.ErrUnsupported
			case op == opAdmit:
				return struct{}{}, impl.(*sagaGrain).admit(ctx)
			}

			return struct{}{}, impl.(*sagaGrain).advance(ctx, tick)
		},
	}
}

// method describes any method but those of reminders, for both the caller and the grain.
func (op sagaOp) method() *wire.Method[sagaRequest, sagaReply] {
	// The methods from Status to List only read. Each other one may be repeated.
	reads := op >= opStatus && op <= opList
	return &wire.Method[sagaRequest, sagaReply]{
		Number: uint32(op), Traits: wire.Traits{ReadOnly: reads, Idempotent: !reads},
		Name:   op.name(),
		Args:   wire.Codec[sagaRequest]{Append: appendSagaRequest, Decode: decodeSagaRequest},
		Result: wire.Codec[sagaReply]{Append: appendSagaReply, Decode: decodeSagaReply},
		Errors: &wire.ErrorTable{Package: "github.com/martinelli-go/martinelli/txn", Errors: []wire.ErrorEntry{
			wire.Sentinel(1, ErrNoRun), wire.Sentinel(2, ErrTooLate), wire.Sentinel(3, ErrRunLimit), wire.Sentinel(4, ErrNoSignal),
			wire.Sentinel(5, ErrUnfinished), wire.Sentinel(6, ErrNotPaused), wire.Sentinel(7, ErrRound),
		}},
		Do: func(ctx context.Context, impl any, q sagaRequest) (sagaReply, error) {
			if inPage {
				return sagaReply{}, wire.ErrUnsupported
			}
			return impl.(*sagaGrain).serve(ctx, op, q)
		},
	}
}

// serve runs any method but those of reminders. A change is one atomic block, or a part of the caller's block.
func (g *sagaGrain) serve(ctx context.Context, op sagaOp, q sagaRequest) (sagaReply, error) {
	switch op {
	case opList:
		if g.GrainID().Key() != "" { // Config.Authorize recognises a list by its empty key
			return sagaReply{}, fmt.Errorf("only the grain with the empty key lists runs. Use List of the saga: %w", wire.ErrDenied)
		}
		return g.list(ctx, q)
	case opWait, opStatus, opData:
		return g.serveRead(ctx, op)
	case opChildEnded:
		return g.batcher.serve(ctx, op, q, childBatch, g.serveReports)
	case opCollect:
		return g.serveCollect(ctx)
	case opAcquire, opRelease:
		return g.batcher.serve(ctx, op, q, maxLimiterBatch, g.commitRequests)
	case opWake:
		return g.serveWake(ctx, q)
	case opUsesPermit:
		return sagaReply{Waits: g.permit.limiter == q.Name}, nil
	case opSwapPage:
		return g.serveSwapPage(ctx, q)
	case opStartChild:
		op = opStart
	default:
		q.Parent = sagaParent{} // No client may name one.
	}

	// Start guesses that the id is new, which saves loading the state. If the guess is wrong, the ledger refuses the
	// attempt. So only the first attempt may guess. A caller's block never does, because each of its attempts comes here
	// anew.
	guess := op == opStart && wire.BlockOf(ctx) == nil
	return AtomicValue(ctx, g, func(ctx context.Context) (sagaReply, error) {
		g.started = nil
		if guess {
			ctx = wire.ExpectAbsent(ctx)
			guess = false
		}

		r, err := g.run.Read(ctx)
		if err != nil {
			return sagaReply{}, err
		}

		now := time.Now()
		changed, err := g.apply(ctx, op, q, &r, now)
		if err != nil {
			return sagaReply{}, g.about(err)
		}
		if !changed {
			return sagaReply{}, nil
		}
		if err := g.store(ctx, r); err != nil {
			return sagaReply{}, err
		}

		if at, ok := r.next(); ok && op == opStart && g.calling == nil { // no Call has to be cancelled and nobody waits, so wake only when a step is due
			if r.Begun && sortOf(r.Step) == blockStep {
				g.started = &r
				g.startedAt = now
			}
			return sagaReply{}, g.remind(ctx, later(at, now))
		}

		return sagaReply{}, g.remind(ctx, now)
	})
}

// about adds the run's id and the saga's name to an error.
func (g *sagaGrain) about(err error) error {
	return fmt.Errorf("run %.256q of saga %s: %w", g.GrainID().Key(), g.program.name, err)
}

// store writes the record in the block of ctx. The zero record deletes the state. While older releases make deleting
// unsupported, it is stored as it is.
func (g *sagaGrain) store(ctx context.Context, r sagaRecord) error {
	if r.Phase == 0 {
		if err := g.run.Delete(ctx); !errors.Is(err, wire.ErrUnsupported) {
			return err
		}
	}

	return g.run.Update(ctx, func(kept *sagaRecord) error {
		*kept = r
		return nil
	})
}

// remind has advance called at a time, and again until it returns nil.
func (g *sagaGrain) remind(ctx context.Context, at time.Time) error {
	return setReminder(ctx, g, opAdvance, at)
}

func setReminder(ctx context.Context, g *sagaGrain, op sagaOp, at time.Time) error {
	return wire.SetReminder(ctx, g, op.reminder(), grains.At(at).Retry(math.MaxInt32, time.Second))
}

// storeAndWake is store and remind.
func (g *sagaGrain) storeAndWake(ctx context.Context, r sagaRecord, at time.Time) error {
	if err := g.store(ctx, r); err != nil {
		return err
	}
	return g.remind(ctx, at)
}

// leaveMemory deactivates the grain after this turn, unless a Wait, a Call or a report to the parent is under way. Later calls
// would have to wait for that, also the one that cancels the Call or collects the child. The host also keeps the grain if a call
// waits for the turn. That is usually a Wait, which calls leaveMemory itself.
func (g *sagaGrain) leaveMemory() {
	if g.end == nil && g.calling == nil && !g.reporting {
		grains.Deactivate(g)
	}
}

// apply changes r as a caller asks. It returns false if there is nothing to change, as for a repeated call. The cases after
// the last opAbandon are those of Cancel.
func (g *sagaGrain) apply(ctx context.Context, op sagaOp, q sagaRequest, r *sagaRecord, now time.Time) (changed bool, err error) {
	switch {
	case op == opStart && q.Name != "": // permissions would judge the data as the value of that signal: see Carried
		return false, fmt.Errorf("a start names no signal. Use Start of the saga: %w", wire.ErrDenied)
	case op == opStart && r.Phase != 0:
		return false, nil
	case op == opStart:
		return true, g.start(ctx, r, q, now)
	case op == opDelete && r.unfinished():
		return false, fmt.Errorf("%w: it is %v. Wait for it, or abandon it", ErrUnfinished, r.Phase)
	case op == opDelete && r.isUncollected():
		return false, fmt.Errorf("%w: its parent has yet to take its result. Try again, or abandon the parent and then resume this run", ErrUnfinished)
	case op == opDelete: // also without a run: an empty record may be left of one
		*r = sagaRecord{}
		return true, g.run.Delete(ctx) // unlike store, it tells the caller if that cannot be done
	case r.Phase == 0:
		return false, ErrNoRun
	case op == opSignal:
		return g.receive(r, q)
	case op == opRepair:
		return true, g.repair(r, q)
	case op == opResume:
		r.resume(now)
		return r.unfinished() || r.isUncollected(), nil
	case op == opCancel && (r.Phase == Compensating || r.Phase == Compensated), op == opAbandon && r.Phase == Abandoned:
		return false, nil
	case !r.unfinished():
		return false, fmt.Errorf("%w: it is %v", ErrTooLate, r.Phase)
	case op == opAbandon:
		if r.Phase == Running {
			r.Reason, r.Failed, r.Why = abandoned, r.Step, ErrAbandoned.Error()
		}
		r.finish(Abandoned, now)
	case r.reachedPivot():
		return false, fmt.Errorf("%w: it has reached its pivot. Let it finish, or abandon it", ErrTooLate)
	default:
		r.fail(cancelled, ErrCancelled.Error(), now)
	}

	return true, nil
}

// start checks the id and the data, and makes r the record of a new run at its first step.
func (g *sagaGrain) start(ctx context.Context, r *sagaRecord, q sagaRequest, now time.Time) error {
	p, id := g.program, g.GrainID().Key()
	if err := checkRunID(id); err != nil {
		return err
	}
	if strings.HasPrefix(id, limiterPrefix) && p.hasLimits() {
		return fmt.Errorf("%w: in a saga with limits, ids that begin with %q are reserved: choose another", ErrRunLimit, limiterPrefix)
	}

	data, err := p.checkData(q.Data)
	if err != nil {
		return err
	}

	*r = sagaRecord{
		Phase: Running, Nonce: nonceOf(ctx, q.Parent), Version: p.present.version, Plan: p.present.hash,
		Data: data, Values: wire.ValuesOf(ctx).ForStorage(), Started: now, Keep: p.keep, Parent: q.Parent,
	}

	// The values of a context have a size limit, and each step adds its key to them. Find out now whether that fits.
	if longest := withCallKey(context.Background(), r.Values, string(make([]byte, maxCallKey))); longest.Err() != nil {
		return fmt.Errorf("%w: no room for the key of a step: %w", ErrRunLimit, context.Cause(longest))
	}

	if p.timeout > 0 {
		r.Deadline = now.Add(p.timeout)
	}

	return r.goToNextStep(p.present, now)
}

// checkData returns what a run stores for a caller's data.
func (p *sagaProgram) checkData(data []byte) ([]byte, error) {
	if len(data) > maxSagaData {
		return nil, tooMuchData(len(data))
	}

	// Decoding checks the data. newer keeps the caller's bytes unless they are of an older version of the type.
	recoded, err := p.recode(data)
	if err != nil {
		return nil, err
	}

	data = newer(data, recoded)
	if len(data) > maxSagaData { // a migration may add to it
		return nil, tooMuchData(len(data))
	}

	return data, nil
}

// repair replaces the data of a paused run, or the value of one of its signals.
func (g *sagaGrain) repair(r *sagaRecord, q sagaRequest) (err error) {
	switch {
	case !r.Paused:
		return fmt.Errorf("%w: it is %v. Only a step with PauseOnFailure pauses its run", ErrNotPaused, r.Phase)
	case q.Name != "":
		if round := r.roundOf(q.Name).Number; q.Round != 0 && q.Round != round {
			return fmt.Errorf("%w: the repair is for round %d, and the signal %s is in round %d", ErrRound, q.Round, q.Name, round)
		}

		if signal, known := g.program.signals[q.Name]; known {
			q.Data = completed(q.Data, signal.recode)
		}

		delete(r.Signals, q.Name)
		return g.storeSignal(r, q)
	}

	r.Data, err = g.program.checkData(completed(q.Data, g.program.recode))
	return err
}

// receive takes a signal. Only the first value of each signal counts, in each round.
func (g *sagaGrain) receive(r *sagaRecord, q sagaRequest) (changed bool, err error) {
	var step *sagaStep
	inLoop := false
	if r.unfinished() {
		plan, err := g.program.planOf(r)
		if err == nil {
			step = plan.named(q.Name)
		}
		inLoop = step != nil && step.inLoop || err != nil && r.roundOf(q.Name).Number > 1
	}

	if repeated, err := r.checkRound(q.Name, q.Round, inLoop); repeated || err != nil {
		return false, err
	}
	if _, sent := r.Signals[q.Name]; sent {
		return false, nil
	}
	if step != nil && step.sort == awaitStep && step.hasElse && r.passed(step) {
		return false, fmt.Errorf("%w: it has gone on without the signal %s", ErrTooLate, q.Name)
	}

	return true, g.storeSignal(r, q)
}

// storeSignal checks a signal, and stores it in r.
func (g *sagaGrain) storeSignal(r *sagaRecord, q sagaRequest) error {
	signal, known := g.program.signals[q.Name]
	size := len(q.Data)
	for _, value := range r.Signals {
		size += len(value)
	}

	switch {
	case !known:
		return g.program.noSignal(q.Name)
	case r.Phase != Running:
		return fmt.Errorf("%w: it is %v", ErrTooLate, r.Phase)
	case size > maxSagaData:
		return tooMuchData(size)
	}

	recoded, err := signal.recode(q.Data)
	if err != nil {
		return &wire.DecodeFailure{Err: wire.At("signal "+q.Name, err)}
	}

	value := newer(q.Data, recoded)
	size += len(value) - len(q.Data)
	if size > maxSagaData { // a migration may add to it
		return tooMuchData(size)
	}

	r.signal(q.Name, value)
	return nil
}

// serveRead runs Wait, Status or Data. A caller's block may come back, so the grain stays for that.
func (g *sagaGrain) serveRead(ctx context.Context, op sagaOp) (reply sagaReply, err error) {
	if op == opWait {
		reply, err = g.wait(ctx)
	} else {
		reply, err = g.read(ctx, op == opData)
	}

	if err == nil && !reply.Run.unfinished() && wire.BlockOf(ctx) == nil {
		g.leaveMemory()
	}

	return reply, err
}

func (g *sagaGrain) read(ctx context.Context, withData bool) (sagaReply, error) {
	r, err := AtomicValue(ctx, g, g.run.Read)
	if err != nil {
		return sagaReply{}, err
	}
	return g.reply(r, withData)
}

// reply returns the summary of a run. With withData it adds the data, and the encoded cause of a failure.
func (g *sagaGrain) reply(r sagaRecord, withData bool) (sagaReply, error) {
	if r.Phase == 0 {
		return sagaReply{}, g.about(ErrNoRun)
	}

	told := g.program.summary(g.GrainID().Key(), r)
	if withData {
		told.Data = r.Data
		told.Cause = r.Cause
	}

	return sagaReply{Run: told}, nil
}

// longestPoll is how long one call waits for the end of a run. A call without a deadline has 30 seconds.
const longestPoll = 20 * time.Second

// wait is a long poll. It returns the run with its data once it has finished, or else its summary after longestPoll. Other
// turns run meanwhile. Although the method is read-only, it may set g.end: a turn that has opened a block no longer runs
// beside others.
func (g *sagaGrain) wait(ctx context.Context) (sagaReply, error) {
	r, err := AtomicValue(ctx, g, g.run.Read)
	if err != nil {
		return sagaReply{}, err
	}
	if !r.unfinished() {
		return g.reply(r, true)
	}

	if g.end == nil {
		g.end = &sagaEnd{found: make(chan struct{})}
	}

	end := g.end // the turn was not given up since the record was read
	poll, cancel := context.WithTimeout(ctx, longestPoll)
	defer cancel()

	grains.Receive(poll, end.found)
	select {
	case <-end.found:
		if end.run.Nonce == r.Nonce { // it is the run that was read above, and not another with its id
			return g.reply(end.run, true)
		}
		return g.read(ctx, true)
	default:
		return g.reply(r, false)
	}
}
