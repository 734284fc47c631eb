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

// This file implements the grain behind each run. Its kind is built by hand, whereas grainc generates the kinds of other grains.
// The calls of Run's methods (saga_run.go) arrive in serve. Start, Signal, Cancel and the other changes do not execute steps:
// each changes the record in one transaction, and sets the reminder. The reminder then calls advance (saga_drive.go), which
// executes the steps. Only turns of the grain use its mutable fields, so they need no lock.

// sagaGrain is the grain of one run. Its key is the run's id. The grain with the empty key has no run, and serves List.
//
// A run that has something to do, now or later, has a reminder. Each transaction that changes the time of that work sets the
// reminder again.
type sagaGrain struct {
	wire.Grain
	program *sagaProgram
	run     State[sagaRecord]
	limiter State[limiter.State] // used only by a grain that enforces a rate or concurrency limit, and has no run: see saga_limiter.go

	driveSemaphore chan struct{}   // a binary semaphore, which a turn holds while it executes the steps
	completion     *sagaCompletion // nil until a Wait needs it
	activeCall     *runningCall    // the Call that is in progress, or nil
	startedRecord  *sagaRecord     // the record that Start has just written, or nil: see loadRecord
	startedAt      time.Time       // when Start wrote it
	batcher        callBatcher

	permit        permitUse     // used if the grain is a run
	limiterMemory limiterMemory // used if the grain is a limiter

	isReporting   bool // the run is a child, and waits for its parent's reply
	batchHalvings int  // how often a batch of children was too large: see handleChildrenFailure
}

// sagaCompletion lets advance notify the turns that serve Wait that the run has finished.
type sagaCompletion struct {
	done chan struct{}
	run  sagaRecord // may be read once done is closed
}

// sagaOp is the number of a method of sagaGrain. The numbers are sent between nodes, so they must not change.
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
	// Only silos call the following methods.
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

// siloOnlyMethod is a method by which runs and limiters call each other.
type siloOnlyMethod struct {
	*wire.Method[sagaRequest, sagaReply]
}

// OnlyForSilos makes wire.GrainKind.Closed refuse the calls of clients.
func (siloOnlyMethod) OnlyForSilos() {}

// recordStateNumber is the number of the state that holds the record.
const recordStateNumber = 1

// startMethod is the Start method of a saga's kind, with the saga's program attached. Code that has only the kind reaches the
// saga through it: Run does so for the codecs, as do the HTTP API, and silos for List and health checks.
type startMethod struct {
	*wire.Method[sagaRequest, sagaReply]
	program *sagaProgram
}

// Causes returns the errors that keep their identity as the cause of a Failure.
func (m startMethod) Causes() *wire.ErrorTable { return m.program.errors }

// Codec returns the wire.Codec of a signal, or of the run's data if signal is "". It returns nil for a signal that the saga does
// not know.
func (m startMethod) Codec(signal string) any {
	if signal == "" {
		return m.program.codec
	}
	return m.program.signals[signal].codec
}

// Steps returns the names of the steps of a version, or nil if this build lacks that version.
func (m startMethod) Steps(version uint32) (names []string) {
	def := m.program.earlier[version]
	if version == m.program.current.version {
		def = m.program.current
	}

	for i := 0; def != nil && i < len(def.steps); i++ {
		names = append(names, def.steps[i].name)
	}

	return names
}

// grainKind returns the kind of the grains of the saga's runs.
func (p *sagaProgram) grainKind() grains.Kind {
	methods := []wire.Handler{opAdvance.reminderMethod(), startMethod{opStart.method(), p}}
	for op := opStatus; op <= opRepair; op++ {
		methods = append(methods, op.method())
	}

	for op := opStartChild; op <= opSwapPage; op++ {
		methods = append(methods, siloOnlyMethod{op.method()})
	}

	methods = append(methods, opAdmit.reminderMethod(), siloOnlyMethod{opUsesPermit.method()})

	// The option Sealed keeps clients from calling Advance, and from setting or clearing the run's reminder.
	return wire.NewKind(SagaPrefix+p.name, wire.KindOptions{IdleAfter: time.Minute, Sealed: true}, func(base *wire.Grain) *sagaGrain {
		g := &sagaGrain{program: p, driveSemaphore: make(chan struct{}, 1)}
		g.driveSemaphore <- struct{}{}
		wire.Bind(base, recordStateNumber, "run", &g.run, sagaRecordCodec())

		if !inBrowser && strings.HasPrefix(base.GrainID().Key(), limiterPrefix) {
			wire.Bind(base, limiterStateNumber, "limiter", &g.limiter, limiterCodec())
		}

		return g
	}, methods...)
}

// reminderMethod returns the descriptor of Advance or Admit, which the reminder of a run or of a limiter calls.
func (op sagaOp) reminderMethod() *wire.Method[wire.Tick, struct{}] {
	return &wire.Method[wire.Tick, struct{}]{
		Number: uint32(op), Name: op.name(), Traits: wire.Traits{Reminder: true}, Result: wire.EmptyCodec,
		Limits: wire.Limits{Timeout: wire.NoTimeout}, // each step has its own timeout
		Args: wire.Codec[wire.Tick]{ // the arguments are empty, because the record determines what is due
			Append: func(b []byte, _ wire.Tick) []byte { return b },
			Decode: func([]byte) (wire.Tick, error) { return wire.Tick{}, nil },
		},
		Do: func(ctx context.Context, impl any, tick wire.Tick) (struct{}, error) {
			switch {
			case inBrowser: // A browser hosts no runs, so its program need not contain the code that executes steps.
				return struct{}{}, wire.ErrUnsupported
			case op == opAdmit:
				return struct{}{}, impl.(*sagaGrain).admit(ctx)
			}

			return struct{}{}, impl.(*sagaGrain).advance(ctx, tick)
		},
	}
}

// method returns the descriptor of a method that is not a reminder, for both the caller and the grain.
func (op sagaOp) method() *wire.Method[sagaRequest, sagaReply] {
	// The methods from Status to List are read-only. All others are idempotent.
	isReadOnly := op >= opStatus && op <= opList
	return &wire.Method[sagaRequest, sagaReply]{
		Number: uint32(op), Traits: wire.Traits{ReadOnly: isReadOnly, Idempotent: !isReadOnly},
		Name:   op.name(),
		Args:   wire.Codec[sagaRequest]{Append: appendSagaRequest, Decode: decodeSagaRequest},
		Result: wire.Codec[sagaReply]{Append: appendSagaReply, Decode: decodeSagaReply},
		Errors: &wire.ErrorTable{Package: "github.com/martinelli-go/martinelli/txn", Errors: []wire.ErrorEntry{
			wire.Sentinel(1, ErrNoRun), wire.Sentinel(2, ErrTooLate), wire.Sentinel(3, ErrRunLimit), wire.Sentinel(4, ErrNoSignal),
			wire.Sentinel(5, ErrUnfinished), wire.Sentinel(6, ErrNotPaused), wire.Sentinel(7, ErrRound),
		}},
		Do: func(ctx context.Context, impl any, request sagaRequest) (sagaReply, error) {
			if inBrowser {
				return sagaReply{}, wire.ErrUnsupported
			}
			return impl.(*sagaGrain).serve(ctx, op, request)
		},
	}
}

// serve runs any method that is not a reminder. A change is one transaction, or part of the caller's transaction.
func (g *sagaGrain) serve(ctx context.Context, op sagaOp, request sagaRequest) (sagaReply, error) {
	switch op {
	case opList:
		if g.GrainID().Key() != "" { // Config.Authorize recognises a call of List by its empty key
			return sagaReply{}, fmt.Errorf("only the grain with the empty key lists runs. Use List of the saga: %w", wire.ErrDenied)
		}
		return g.list(ctx, request)
	case opWait, opStatus, opData:
		return g.serveRead(ctx, op)
	case opChildEnded:
		return g.batcher.serve(ctx, op, request, maxChildBatch, g.serveReports)
	case opCollect:
		return g.serveCollect(ctx)
	case opAcquire, opRelease:
		return g.batcher.serve(ctx, op, request, maxLimiterBatch, g.commitRequests)
	case opWake:
		return g.serveWake(ctx, request)
	case opUsesPermit:
		return sagaReply{Waits: g.permit.limiterKey == request.Name}, nil
	case opSwapPage:
		return g.serveSwapPage(ctx, request)
	case opStartChild:
		op = opStart
	default:
		request.Parent = sagaParent{} // A client must not name a parent.
	}

	// Start assumes that the id is new, which saves loading the state. If the assumption is wrong, the ledger refuses the
	// attempt, so a retry must load the state. Inside a caller's transaction Start always loads the state, because each attempt
	// calls serve again, and serve cannot tell a retry from the first attempt.
	expectAbsent := op == opStart && wire.BlockOf(ctx) == nil
	return AtomicValue(ctx, g, func(ctx context.Context) (sagaReply, error) {
		g.startedRecord = nil
		if expectAbsent {
			ctx = wire.ExpectAbsent(ctx)
			expectAbsent = false
		}

		r, err := g.run.Read(ctx)
		if err != nil {
			return sagaReply{}, err
		}

		now := time.Now()
		changed, err := g.applyRequest(ctx, op, request, &r, now)
		if err != nil {
			return sagaReply{}, g.wrapError(err)
		}
		if !changed {
			return sagaReply{}, nil
		}
		if err := g.store(ctx, r); err != nil {
			return sagaReply{}, err
		}

		// After a Start, no Call has to be cancelled and nobody waits. So the reminder is set only for when the first step is
		// due.
		if at, ok := r.nextActionTime(); ok && op == opStart && g.activeCall == nil {
			if r.Begun && stepTypeOf(r.Step) == atomicStep {
				g.startedRecord = &r
				g.startedAt = now
			}
			return sagaReply{}, g.scheduleAdvance(ctx, laterTime(at, now))
		}

		return sagaReply{}, g.scheduleAdvance(ctx, now)
	})
}

// wrapError adds the run's id and the saga's name to an error.
func (g *sagaGrain) wrapError(err error) error {
	return fmt.Errorf("run %.256q of saga %s: %w", g.GrainID().Key(), g.program.name, err)
}

// store writes the record in the transaction of ctx. The zero record deletes the state. As long as older releases make deletion
// unsupported, the zero record is stored instead.
func (g *sagaGrain) store(ctx context.Context, r sagaRecord) error {
	if r.Phase == 0 {
		if err := g.run.Delete(ctx); !errors.Is(err, wire.ErrUnsupported) {
			return err
		}
	}

	return g.run.Update(ctx, func(stored *sagaRecord) error {
		*stored = r
		return nil
	})
}

// scheduleAdvance sets the reminder that calls advance at the given time, and retries it until it returns nil.
func (g *sagaGrain) scheduleAdvance(ctx context.Context, at time.Time) error {
	return setReminder(ctx, g, opAdvance, at)
}

func setReminder(ctx context.Context, g *sagaGrain, op sagaOp, at time.Time) error {
	return wire.SetReminder(ctx, g, op.reminderMethod(), grains.At(at).Retry(math.MaxInt32, time.Second))
}

// storeAndWake stores the record, and schedules advance for the given time.
func (g *sagaGrain) storeAndWake(ctx context.Context, r sagaRecord, at time.Time) error {
	if err := g.store(ctx, r); err != nil {
		return err
	}
	return g.scheduleAdvance(ctx, at)
}

// deactivateIfUnused deactivates the grain after this turn, unless a Wait, a Call or a report to the parent is in progress. In
// that case, later calls would have to wait for it to end, including the call that cancels the Call or collects the child. The
// host also keeps the grain active if a call is waiting for the turn. That call is usually a Wait, which calls deactivateIfUnused
// itself.
func (g *sagaGrain) deactivateIfUnused() {
	if g.completion == nil && g.activeCall == nil && !g.isReporting {
		grains.Deactivate(g)
	}
}

// applyRequest changes r as the caller requests. It returns false if there is nothing to change, as for a repeated call. The
// cases after the last opAbandon handle Cancel.
func (g *sagaGrain) applyRequest(ctx context.Context, op sagaOp, request sagaRequest, r *sagaRecord, now time.Time) (changed bool, err error) {
	switch {
	case op == opStart && request.Name != "": // permission checks would treat the data as the value of that signal: see saga_rules.go
		return false, fmt.Errorf("a start names no signal. Use Start of the saga: %w", wire.ErrDenied)
	case op == opStart && r.Phase != 0:
		return false, nil
	case op == opStart:
		return true, g.start(ctx, r, request, now)
	case op == opDelete && r.isUnfinished():
		return false, fmt.Errorf("%w: it is %v. Wait for it, or abandon it", ErrUnfinished, r.Phase)
	case op == opDelete && r.isUncollected():
		return false, fmt.Errorf("%w: its parent has yet to take its result. Try again, or abandon the parent and then resume this run", ErrUnfinished)
	case op == opDelete: // even if there is no run, because a deleted run may have left an empty record
		*r = sagaRecord{}
		return true, g.run.Delete(ctx) // unlike store, this returns an error to the caller if deletion is unsupported
	case r.Phase == 0:
		return false, ErrNoRun
	case op == opSignal:
		return g.receiveSignal(r, request)
	case op == opRepair:
		return true, g.repair(r, request)
	case op == opResume:
		r.resume(now)
		return r.isUnfinished() || r.isUncollected(), nil
	case op == opCancel && (r.Phase == Compensating || r.Phase == Compensated), op == opAbandon && r.Phase == Abandoned:
		return false, nil
	case !r.isUnfinished():
		return false, fmt.Errorf("%w: it is %v", ErrTooLate, r.Phase)
	case op == opAbandon:
		if r.Phase == Running {
			// Record the reason, the step and the message of the failure.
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
func (g *sagaGrain) start(ctx context.Context, r *sagaRecord, request sagaRequest, now time.Time) error {
	p, id := g.program, g.GrainID().Key()
	if err := checkRunID(id); err != nil {
		return err
	}
	if strings.HasPrefix(id, limiterPrefix) && p.hasLimits() {
		return fmt.Errorf("%w: in a saga with limits, ids that begin with %q are reserved: choose another", ErrRunLimit, limiterPrefix)
	}

	data, err := p.checkData(request.Data)
	if err != nil {
		return err
	}

	*r = sagaRecord{
		Phase: Running, Nonce: nonceOf(ctx, request.Parent), Version: p.current.version, Plan: p.current.hash,
		Data: data, Values: wire.ValuesOf(ctx).ForStorage(), Started: now, Keep: p.keep, Parent: request.Parent,
	}

	// The values of a context have a size limit, and each step adds its idempotency key to them. Find out now whether that fits.
	if longest := withCallKey(context.Background(), r.Values, string(make([]byte, maxCallKey))); longest.Err() != nil {
		return fmt.Errorf("%w: the context values leave no space for the key of a step: %w", ErrRunLimit, context.Cause(longest))
	}

	if p.timeout > 0 {
		r.Deadline = now.Add(p.timeout)
	}

	return r.goToNextStep(p.current, now)
}

// checkData validates a caller's data, and returns the encoding that the run stores.
func (p *sagaProgram) checkData(data []byte) ([]byte, error) {
	if len(data) > maxSagaData {
		return nil, dataSizeError(len(data))
	}

	// Decoding validates the data. chooseEncoding keeps the caller's bytes unless they encode an older version of the type.
	recoded, err := p.recode(data)
	if err != nil {
		return nil, err
	}

	data = chooseEncoding(data, recoded)
	if len(data) > maxSagaData { // a migration may have enlarged the data
		return nil, dataSizeError(len(data))
	}

	return data, nil
}

// repair replaces the data of a paused run, or the value of one of its signals.
func (g *sagaGrain) repair(r *sagaRecord, request sagaRequest) (err error) {
	switch {
	case !r.Paused:
		return fmt.Errorf("%w: it is %v. Only a step with PauseOnFailure pauses its run", ErrNotPaused, r.Phase)
	case request.Name != "":
		if round := r.roundOf(request.Name).Number; request.Round != 0 && request.Round != round {
			return fmt.Errorf("%w: the repair is for round %d, and the signal %s is in round %d", ErrRound, request.Round, request.Name, round)
		}

		if signal, known := g.program.signals[request.Name]; known {
			request.Data = recodeRepairValue(request.Data, signal.recode)
		}

		delete(r.Signals, request.Name)
		return g.storeSignal(r, request)
	}

	r.Data, err = g.program.checkData(recodeRepairValue(request.Data, g.program.recode))
	return err
}

// receiveSignal handles an incoming signal. Only the first value of each signal counts, in each round.
func (g *sagaGrain) receiveSignal(r *sagaRecord, request sagaRequest) (changed bool, err error) {
	var step *sagaStep
	inLoop := false
	if r.isUnfinished() {
		def, err := g.program.definitionFor(r)
		if err == nil {
			step = def.stepByName(request.Name)
		}
		inLoop = step != nil && step.inLoop || err != nil && r.roundOf(request.Name).Number > 1
	}

	if repeated, err := r.checkRound(request.Name, request.Round, inLoop); repeated || err != nil {
		return false, err
	}
	if _, sent := r.Signals[request.Name]; sent {
		return false, nil
	}
	if step != nil && step.typ == awaitStep && step.hasElse && r.hasPassed(step) {
		return false, fmt.Errorf("%w: it has gone on without the signal %s", ErrTooLate, request.Name)
	}

	return true, g.storeSignal(r, request)
}

// storeSignal checks a signal, and stores it in r.
func (g *sagaGrain) storeSignal(r *sagaRecord, request sagaRequest) error {
	signal, known := g.program.signals[request.Name]
	size := len(request.Data)
	for _, value := range r.Signals {
		size += len(value)
	}

	switch {
	case !known:
		return g.program.noSignalError(request.Name)
	case r.Phase != Running:
		return fmt.Errorf("%w: it is %v", ErrTooLate, r.Phase)
	case size > maxSagaData:
		return dataSizeError(size)
	}

	recoded, err := signal.recode(request.Data)
	if err != nil {
		return &wire.DecodeFailure{Err: wire.At("signal "+request.Name, err)}
	}

	value := chooseEncoding(request.Data, recoded)
	size += len(value) - len(request.Data)
	if size > maxSagaData { // a migration may have enlarged the value
		return dataSizeError(size)
	}

	r.setSignal(request.Name, value)
	return nil
}

// serveRead runs Wait, Status or Data. A caller's transaction may call the grain again, so the grain then stays active.
func (g *sagaGrain) serveRead(ctx context.Context, op sagaOp) (reply sagaReply, err error) {
	if op == opWait {
		reply, err = g.wait(ctx)
	} else {
		reply, err = g.read(ctx, op == opData)
	}

	if err == nil && !reply.Run.isUnfinished() && wire.BlockOf(ctx) == nil {
		g.deactivateIfUnused()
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
		return sagaReply{}, g.wrapError(ErrNoRun)
	}

	summary := g.program.summary(g.GrainID().Key(), r)
	if withData {
		summary.Data = r.Data
		summary.Cause = r.Cause
	}

	return sagaReply{Run: summary}, nil
}

// maxPollDuration is how long one call waits for the end of a run. A call without a deadline has 30 seconds.
const maxPollDuration = 20 * time.Second

// wait is a long poll. It returns the run with its data once it has finished, or else its summary after maxPollDuration. Other
// turns run meanwhile. Although the method is read-only, it may set g.completion: a turn that has begun a transaction no longer
// runs concurrently with other turns.
func (g *sagaGrain) wait(ctx context.Context) (sagaReply, error) {
	r, err := AtomicValue(ctx, g, g.run.Read)
	if err != nil {
		return sagaReply{}, err
	}
	if !r.isUnfinished() {
		return g.reply(r, true)
	}

	if g.completion == nil {
		g.completion = &sagaCompletion{done: make(chan struct{})}
	}

	completion := g.completion // the turn was not released since the record was read
	pollCtx, cancel := context.WithTimeout(ctx, maxPollDuration)
	defer cancel()

	grains.Receive(pollCtx, completion.done)
	select {
	case <-completion.done:
		if completion.run.Nonce == r.Nonce { // it is the run that was read above, and not a later run with the same id
			return g.reply(completion.run, true)
		}
		return g.read(ctx, true)
	default:
		return g.reply(r, false)
	}
}
