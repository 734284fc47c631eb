package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file contains the Coordinator, and the retry loop of a transaction. Atomic runs on the caller's goroutine: begin gives the
// transaction an id and an age (a timestamp), and execute makes attempts. Each attempt runs the function, and is then submitted
// (submit.go) or abandoned. Its commit.Verdict determines whether to return or to retry. serial.go, plan.go and readonly.go add
// steps for transactions that conflict, declare their grains in advance (have a plan), or only read.

// Config configures a coordinator.
type Config struct {
	// Addr is where participants reach this coordinator.
	Addr string
	// Leader is the connection through which decisions are submitted to a ledger's leader.
	Leader *link.Leader
	// Replica is a silo's replica of ledger 0; nil on a client.
	Replica *commit.Ledger
	// Kinds are the kinds in a silo's build; nil on a client.
	Kinds map[string]wire.Kind
	// Tell sends a notice to the silo at an address, which may be this one.
	Tell func(addr string, n link.Notice)
	// Views provides the membership, whose silos are notified of an aborted attempt whose participants are not all known. It may
	// be nil.
	Views *view.Holder
	// Ask asks the coordinator at an address for the status of an attempt.
	Ask func(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error)
	// Silo reports that this is a silo's coordinator, which registers its client numbers as owned by the silos. The owner of a
	// client's number is set by the silo that the client asks for it.
	Silo bool
	// Settle is how long the coordinator keeps asking for a submitted transaction's outcome after its caller has gone. The
	// default is 30 seconds.
	Settle time.Duration
	// Format returns the newest format of entries that all silos support. If it is nil, the first format is used. See
	// view.Table.Format.
	Format func() int
	// Forgoes reports whether the leader supports link.OpForgo (the message that an attempt will have no commit record), which
	// early lock release requires. The default is Leader.TakesAll, which reports whether the leader has announced that support.
	Forgoes func() bool
	// Committed is called when a transaction has changed a variable, with a position of the ledger at or after that change. It
	// may be nil.
	Committed func(variable wire.ID, pos uint64)
	// Check returns an error if a decision must not be submitted. If it is nil, all decisions are allowed.
	Check func(commit.Decision) error
	// Placement is nil on a client.
	Placement Placement
	// Now is this node's clock. The default is time.Now.
	Now    func() time.Time
	Logger *slog.Logger
}

// Coordinator runs transactions. It is safe for concurrent use.
type Coordinator struct {
	Config
	callSeries, txnSeries currentSeries // the sources of ids for calls and for transactions; only a silo uses txnSeries
	noIDsUntil            atomic.Int64  // until this time, in nanoseconds, calls get no id, because the ledger did not answer
	clock                 clock
	variablesChangedPos   atomic.Uint64 // the latest position at which a transaction of this coordinator has changed a variable
	decidedPos            atomic.Uint64 // the leader had applied the log up to here when it last answered
	seenPositions         ledgerPositions
	positions             positionRequests
	serializer            serializer

	mu       sync.Mutex
	attempts map[commit.Attempt]*runningAttempt
	ended    recentOutcomes // recent outcomes, for participants that ask

	lifetimeCtx  context.Context
	cancel       context.CancelFunc
	outcomeTasks backoff.Tasks // the goroutines that wait for the outcomes of submitted transactions

	counts counts
	faults faults
}

// faults switch safety checks off, for the tests that prove that the resulting bugs are detected.
type faults struct {
	skipAbandonOnPanic        mutations.Switch // a transaction whose function panics is not abandoned
	treatUnsubmittedAsInDoubt mutations.Switch // a transaction that was certainly not submitted is in doubt too
	treatLostAsAborted        mutations.Switch // a submission whose answer is lost counts as aborted
	ignoreLateWounds          mutations.Switch // a silo that wounds an attempt after its submission or end is not notified again
	useLocalClock             mutations.Switch // the timestamps of transactions come from this node's uncorrected clock
	skipIDRenewal             mutations.Switch // a transaction whose id has become unusable fails
	guessOutcome              mutations.Switch // a transaction that is not committed is reported as aborted, without logging the abort
}

// runningAttempt is an attempt whose outcome is not known.
type runningAttempt struct {
	branch     *link.Branch // the attempt's context, which its calls carry
	stop       context.CancelCauseFunc
	keepsLocks atomic.Bool // the attempt is submitted, but keeps its locks
}

// New returns a coordinator that runs until Stop.
func New(c Config) *Coordinator {
	if c.Settle <= 0 {
		c.Settle = link.DefaultTimeout
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Format == nil {
		c.Format = func() int { return 1 }
	}
	if c.Forgoes == nil {
		c.Forgoes = c.Leader.TakesAll
	}
	if c.Check == nil {
		c.Check = func(commit.Decision) error { return nil }
	}
	if c.Committed == nil {
		c.Committed = func(wire.ID, uint64) {}
	}

	co := &Coordinator{Config: c, attempts: map[commit.Attempt]*runningAttempt{}}
	if c.Silo {
		co.callSeries.owner, co.txnSeries.owner = commit.Silos, commit.Blocks
	}

	co.faults.guessOutcome = mutations.Outcome.Switch()
	co.lifetimeCtx, co.cancel = context.WithCancel(context.Background())
	return co
}

// Stop gives up on the outcomes that are still unknown, and waits for the goroutines that were asking for them.
func (c *Coordinator) Stop() {
	c.outcomeTasks.Close()
	c.cancel()
	c.Leader.Stop()
	c.outcomeTasks.Wait()
}

// propose appends one command to the log and returns its result.
func (c *Coordinator) propose(ctx context.Context, cmd commit.Command) (commit.Result, error) {
	r, _, err := c.proposeWith(ctx, cmd)
	return r, err
}

// proposeWith is like propose, but also returns a position that the leader had applied when it answered, or 0 if the leader did
// not report one. The extra commands share the entry, and their results are ignored.
func (c *Coordinator) proposeWith(ctx context.Context, cmd commit.Command, extra ...commit.Command) (commit.Result, uint64, error) {
	sent := c.Now()
	var reply *link.LeaderReply
	var err error
	if c.usesRouter() {
		reply, err = c.route(ctx, append([]commit.Command{cmd}, extra...))
	} else {
		reply, err = c.Leader.Do(ctx, &link.LeaderRequest{
			Op:     link.OpPropose,
			Entry:  commit.EncodeEntry(append([]commit.Command{cmd}, extra...)...),
			Locked: isOrdered(cmd),
		})
	}

	if err != nil {
		return commit.Result{}, 0, err
	}

	return c.decodeResult(sent, reply, 1+len(extra))
}

// decodeResult decodes the leader's reply to an entry with the given number of commands. It returns the first result, and the
// position that the leader had applied. It also corrects the clock, and raises decidedPos.
func (c *Coordinator) decodeResult(sent time.Time, reply *link.LeaderReply, commandCount int) (commit.Result, uint64, error) {
	if !c.faults.useLocalClock.On() {
		c.clock.observe(sent, reply.Now, c.Now())
	}

	var buf [2]commit.Result
	results, err := commit.AppendResults(buf[:0], reply.Result)
	if err == nil && len(results) != commandCount {
		err = fmt.Errorf("%d results of %d commands", len(results), commandCount)
	}

	if err != nil {
		return commit.Result{}, 0, fmt.Errorf("%w: %w", wire.ErrUnknown, err)
	}

	storeMax(&c.decidedPos, reply.Applied)
	return results[0], reply.Applied, nil
}

// Decided returns a position of ledger 0 that covers everything that this coordinator has committed there.
func (c *Coordinator) Decided() uint64 { return c.decidedPos.Load() }

// storeMax sets dest to n, unless dest is already greater.
func storeMax(dest *atomic.Uint64, n uint64) {
	for last := dest.Load(); last < n && !dest.CompareAndSwap(last, n); last = dest.Load() {
	}
}

// Atomic runs a transaction. initiator is the turn in which it is begun, or nil outside of any turn.
func (c *Coordinator) Atomic(ctx context.Context, closure wire.Closure, initiator grainhost.Opener) error {
	if outer := wire.BlockOf(ctx); outer != nil { // ctx already carries a transaction, so the function becomes part of it
		return link.BranchOf(outer).Run(ctx, closure.Run)
	}

	var root grainhost.Root
	switch {
	case closure.ReadOnly:
	case initiator != nil:
		root = initiator.Root()
	default: // A grain's method may also begin a transaction without an initiator. Its turn is then found through ctx.
		root = grainhost.RootOf(ctx)
	}
	return runTransaction(ctx, c, closure, initiator, root)
}

// runTransaction runs a new transaction, as part of the external call (one that no grain has made) that root identifies.
func runTransaction(ctx context.Context, c *Coordinator, closure wire.Closure, initiator grainhost.Opener, root grainhost.Root) error {
	ctx, cancel := link.Bounded(ctx) // adds the default timeout if ctx has no deadline
	defer cancel()
	x, err := c.begin(ctx, closure, initiator, root)
	if err != nil {
		c.counts.aborted.Add(1)
		return err
	}

	err = x.execute(ctx)
	reportResultToTurn(x, root)
	switch {
	case x.hasCallID: // the id belongs to the call, whose caller records when it has the answer
	case wire.AsksAbout(err, wire.BlockID(x.id)): // the caller gets the id, so the ledger must keep the outcome
		c.recordInDoubt(x.id)
	default:
		c.Answer(wire.BlockID(x.id)) // acknowledges the outcome, so that the ledger may forget it
	}
	return err
}

// execute makes attempts until the transaction has ended. If ctx has ended, wire.MarkEnded makes the error match ctx.Err() too.
func (x *execution) execute(ctx context.Context) error {
	outcomeCount := &x.counts.aborted
	defer func() { outcomeCount.Add(1) }()

	if x.closure.ReadOnly && x.Format() < checksFormat { // a silo of an earlier release would neither check reads nor refuse changes
		return fmt.Errorf("txn.ReadAtomic: %w", ErrNoChecks)
	}

	for {
		memory := x.first.nextMemory()
		ticket, err := x.waitForSerializer(ctx, &memory.ticket)
		if err != nil {
			return fmt.Errorf("transaction %v, before attempt %d: %w: %w", x.id, x.retries+1, wire.ErrAborted, wire.MarkEnded(ctx, err))
		}

		v := x.attempt(ctx, memory, ticket)
		observe(x, ticket)

		switch v.Action {
		case commit.Answer: // the transaction has committed, by this attempt or by an earlier one
			outcomeCount = &x.counts.committed
			if v.Committed {
				x.result = x.resultIfCommitted
				return nil
			}

			x.result.Committed = true
			return x.restoreReply(v)
		case commit.InDoubt:
			outcomeCount = &x.counts.unknown
			x.result.Committed = true
			return &wire.InDoubt{ID: wire.BlockID(x.id)}
		case commit.Fail:
			if x.funcErr != nil { // the function's own error
				return wire.Undone(x.funcErr) // also matches wire.ErrAborted if its cause was not executed, and may succeed later
			}

			// If only its id caused the failure, the transaction continues under a new id.
			if x.renewID(ctx, v.Err) {
				break
			}

			return fmt.Errorf("transaction %v: %w: %w", x.id, wire.ErrAborted, wire.MarkEnded(ctx, v.Err))
		}

		if err := x.prepareRetry(ctx, v); err != nil {
			return err
		}
	}
}

// execution is one transaction from its first attempt to its end.
type execution struct {
	*Coordinator
	closure   wire.Closure
	initiator grainhost.Opener
	clientTxn *Guest // nil unless a silo runs the transaction for a client
	id        commit.ID
	call      commit.Attempt // the external call that the transaction is part of; N is the last attempt of that call's execution
	// The ledger may forget the outcomes of this client's ids up to acknowledgedUpTo, if the client number is not this node's.
	acknowledgedUpTo uint64
	hasCallID        bool       // the id is that of an external call
	keepsReply       bool       // the ledger keeps the transaction's value as the reply of that call
	txnMu            sync.Mutex // guards txn, which calls that outlive an earlier attempt may still reach
	txn              *commit.Block
	funcErr          error // the function's error, if that error ends the transaction
	retries          int
	afterPos         uint64 // the position up to which replicas apply the ledger before they prepare the transaction's operations
	// yieldFor is the next attempt, if the initiator's turn still has to be released for it. waitForSerializer releases the turn,
	// because Opener.Yield would wound (abort) the attempt that holds the serializer (serial.go).
	yieldFor commit.Holder
	ticket   *serialTicket // the current attempt's ticket for the serializer, until the attempt is submitted or over
	// resultIfCommitted is the result that the last decision has if it commits. result is the final result of the transaction.
	resultIfCommitted, result grainhost.Ending
	cancellations             link.Cancellations
	// callSilo is the coordinator of the silo that serves call, if that is another node. See parts.go.
	callSilo         *Coordinator
	changesAnnounced bool // callSilo has recorded in the ledger that the call makes changes: see announceChanges
	readOnlyState
	planState

	first firstAttempt
}

// firstAttempt saves allocations, because most transactions have one attempt.
type firstAttempt struct {
	txn    commit.Block
	memory attemptMemory
	used   bool
}

// attemptMemory holds the structures that one attempt needs. Calls that outlive the attempt may still use it.
type attemptMemory struct {
	branch   link.Branch
	running  runningAttempt
	ticket   serialTicket
	proposal link.Proposal
}

// nextMemory returns the memory for another attempt.
func (f *firstAttempt) nextMemory() *attemptMemory {
	if f.used {
		return new(attemptMemory)
	}
	f.used = true
	return &f.memory
}

// begin gives a transaction its id and its age. The transaction takes the id of its external call if that id is unused
// (callid.go), and otherwise gets a new one.
func (c *Coordinator) begin(ctx context.Context, closure wire.Closure, initiator grainhost.Opener, root grainhost.Root) (*execution, error) {
	// A silo of an earlier release would not refuse the changes of a read-only transaction.
	closure.ReadOnly = closure.ReadOnly || root.ReadOnly && c.Format() >= checksFormat
	x := &execution{Coordinator: c, closure: closure, initiator: initiator}
	if initiator != nil && closure.Plan != nil {
		x.planner = initiator.Planner(closure.Plan)
	}

	x.expectsNoChange = closure.ReadOnly || root.ReadOnly
	x.needsEntry = !tuning.Get().AskReads
	var previousAttempts uint32
	switch {
	case closure.ReadOnly:
	case root.Own: // the transaction takes the call's id, and continues after the attempts made under it so far
		previousAttempts = root.After + root.Used
		x.id = commit.ID(root.ID)
		x.hasCallID = true
		x.keepsReply = !root.NoReply
		x.acknowledgedUpTo = root.Answered

		if !root.Within.IsZero() { // the call is itself part of another call
			x.call = lastAttemptOf(root.Within.ID, root.Within.N)
		}
	case !root.ID.IsZero(): // any other transaction that the call has caused
		x.call = lastAttemptOf(commit.ID(root.ID), root.After)
		if silo, _ := root.Silo.(*Coordinator); silo != c {
			x.callSilo = silo
		}
	}

	if !x.hasCallID {
		s, err := c.acquireSeries(ctx, c.txnIDSource())
		if err != nil {
			return nil, fmt.Errorf("beginning a transaction: %w: %w", wire.ErrAborted, err)
		}
		x.id = s.next()
	}

	// HeadStart makes a transaction older if hooks are waiting for it, so that it wins over the transactions that wait for them.
	ts := commit.Timestamp{Time: c.clock.at(c.Now().Add(-grainhost.HeadStart(ctx))), Client: x.id.Client, Seq: x.id.Seq}
	x.txn = x.first.txn.Init(x.id, ts, previousAttempts)
	return x, nil
}

// attempt runs the function once, and ends in one of three ways. If the function has succeeded and the attempt is not doomed
// (certain to abort), it is submitted. If the function has failed by itself, its error ends the transaction, but only if everything
// that it has read is valid. Otherwise the attempt is abandoned, and the transaction runs again unless the caller's context has
// ended, or the function has failed and another attempt would be doomed too.
func (x *execution) attempt(ctx context.Context, memory *attemptMemory, ticket *serialTicket) commit.Verdict {
	x.funcErr = nil
	x.ticket = ticket
	defer x.leaveSerializer(false) // if the function panics

	participants, releasedTurn := x.enterQueues(ctx)
	x.txnMu.Lock()
	branch := memory.branch.InitRoot(x.txn, x.Addr, &x.txnMu)
	x.txnMu.Unlock()

	branch.After = x.afterPos
	if !x.Late() { // before format 2, replicas first apply this coordinator's earlier transactions: see Late
		branch.After = max(branch.After, x.variablesChangedPos.Load())
	}

	branch.Mode, branch.Copies = x.mode(), x.copies
	if x.planned && x.retries == 0 && x.mayReleaseEarly() {
		branch.PassOwn = x.planner.PassOwn // releases the lock of the initiator's own grain early
	}
	if ticket != nil {
		branch.Lane = ticket // lets the attempt release the serializer when it begins to wait
	}

	name := branch.Holder.Attempt
	attemptCtx, stop := x.attemptContext(ctx)
	defer stop(nil)

	memory.running.branch = branch
	memory.running.stop = stop
	x.mu.Lock()
	x.attempts[name] = &memory.running
	x.mu.Unlock()

	if releasedTurn { // enterQueues has released the initiator's turn
		defer func() { _ = x.planner.Back(ctx, commit.Holder{}) }() // reacquires the turn, and checks that the turn may continue
		if err := x.awaitQueues(attemptCtx, branch, participants); err != nil {
			return x.abandon(branch, err)
		}
	}

	if x.initiator != nil {
		x.initiator.Open(branch) // from here on, the transaction holds the initiator's turn
	}

	err := x.run(branch.Enter(attemptCtx), branch)
	unfinished := branch.Close()
	abortCause := branch.Err()
	finalErr := x.cancellations.FinalError(err, abortCause)

	// Another attempt would repeat a failure that the program has caused itself. So that failure counts as an error of the
	// function.
	switch {
	case errors.Is(abortCause, wire.ErrUnfinishedCall):
		err = cmp.Or(err, abortCause)
		abortCause = nil
	case finalErr != nil && attemptCtx.Err() == nil:
		err = finalErr
		abortCause = nil
	case unfinished && err == nil:
		err = link.ErrUnfinished
	}

	x.keepsLocks = x.keepsLocks || abortCause != nil && !errors.Is(abortCause, commit.ErrWounded)
	if abortCause != nil {
		x.prepareAfterAbort(branch, abortCause)
	}

	if err == nil && abortCause == nil && ctx.Err() == nil {
		return x.submit(attemptCtx, branch, &memory.proposal)
	}

	if abortCause != nil { // abandon releases the locks before the next attempt gets the serializer
		defer x.leaveSerializer(errors.Is(abortCause, commit.ErrWounded))
	} else {
		x.leaveSerializer(false)
	}

	if ctx.Err() != nil {
		return x.abandon(branch, fmt.Errorf("the caller's context ended: %w", context.Cause(ctx)))
	}

	if abortCause == nil {
		// The function has returned an error. It may have read writes that another transaction has not committed yet, or never
		// will. So the error is returned only if those reads are valid.
		abortCause = x.validate(ctx, branch)
		if abortCause == nil {
			x.funcErr = err
			return x.abandon(branch, err)
		}
	}

	if err != nil && !isRetryable(abortCause) {
		x.funcErr = err
		return x.abandon(branch, err)
	}

	return checkTakeover(ctx, x, x.abandon(branch, nil))
}

// attemptContext returns the context of an attempt. A wound ends it, unless the attempt is submitted.
func (x *execution) attemptContext(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	if x.initiator != nil {
		return x.initiator.Below(ctx) // like context.WithCancelCause
	}
	return context.WithCancelCause(ctx)
}

// run calls the function. If the function panics or exits its goroutine, the attempt is abandoned, so that nothing is left
// behind.
func (x *execution) run(ctx context.Context, branch *link.Branch) error {
	returned := false
	defer func() {
		if !returned && !x.faults.skipAbandonOnPanic.On() {
			branch.Close()
			x.abandon(branch, errPanicked)
		}
	}()

	err := x.closure.Run(ctx)
	returned = true
	return err
}

var errPanicked = errors.New("the transaction's function panicked")

// isRetryable reports whether an attempt that failed for this reason may succeed when it is retried.
func isRetryable(cause error) bool {
	for _, e := range []error{commit.ErrWounded, commit.ErrConflict, commit.ErrContradiction, wire.ErrUnknown, wire.ErrAborted} {
		if errors.Is(cause, e) {
			return true
		}
	}

	return false
}

// abandon ends an attempt that was not submitted, and notifies its participants. With an error the result is Fail. With nil it is
// Again.
func (x *execution) abandon(branch *link.Branch, err error) (v commit.Verdict) {
	branch.With(func(b *commit.Block) {
		v = b.Abandon(err)
		if v.Err == nil {
			v.Err = commit.ErrWounded
		}
	})

	if x.initiator != nil {
		x.initiator.Close(branch)
	}

	x.endAttempt(branch, link.Notice{Kind: link.NoticeAborted, Attempt: branch.Holder.Attempt, Stale: x.staleReads})
	x.staleReads = nil
	return v
}

// lateFormat is the first format of entries that supports commit.Decision.Late (see Coordinator.Late). ownersFormat is the first
// in which client numbers have owners.
const (
	lateFormat   = 2
	ownersFormat = 3
)

// Late reports whether all silos support commit.Decision.Late, with which a transaction's operations observe what the
// transactions before it did.
func (c *Coordinator) Late() bool { return c.Format() >= lateFormat }

func (c *Coordinator) hasOwners() bool { return c.Format() >= ownersFormat }

// sleepBeforeRetry waits before a request to the log is repeated. The first retry is immediate, and the delay then grows with
// each attempt.
func sleepBeforeRetry(ctx context.Context, attempt int) {
	if attempt < 2 {
		return
	}
	backoff.Sleep(ctx, min(time.Duration(attempt)*tuning.Get().AskPause, 100*time.Millisecond))
}

// restoreReply restores the reply of an earlier attempt that has turned out to be committed.
func (x *execution) restoreReply(v commit.Verdict) error {
	if !v.HasReply || x.initiator == nil {
		return fmt.Errorf("transaction %v: %w", x.id, wire.ErrReplyLost)
	}
	return x.closure.Restore(x.initiator.Result(), v.Reply)
}

// prepareRetry prepares the next attempt. It backs off from the second retry on, and takes a new cut (a snapshot to read from) if
// one is needed. It also releases and reacquires the initiator's turn, so that an older transaction that waits for the turn can
// proceed.
func (x *execution) prepareRetry(ctx context.Context, v commit.Verdict) error {
	x.retries++
	recordRetry(x)
	x.afterPos = max(x.afterPos, v.After)
	abortError := func(err error) error {
		return fmt.Errorf("transaction %v, after %d attempts, the last ended by %w: %w: %w", x.id, x.retries, v.Err, wire.ErrAborted, wire.MarkEnded(ctx, err))
	}
	if x.retries > 1 {
		// A transaction that loses keeps its age and will eventually win. The delay only lets the others finish.
		if !backoff.Sleep(ctx, time.Duration(rand.Int64N(int64(min(x.retries, 16))*int64(tuning.Get().RetryPause)))) {
			return abortError(context.Cause(ctx))
		}
	}

	x.takeCut(ctx)
	x.txnMu.Lock()
	if x.txn.Phase() == commit.Ended { // otherwise renewID has given the transaction a new id
		x.txn.Retry()
	}
	next := x.txn.Holder()
	x.txnMu.Unlock()

	if x.cut != nil {
		next.Need = commit.AwaitsTurn // an attempt that reads a cut takes no lock, so it waits for the turn and wounds nobody
	}

	if x.usesSerializer() && x.serializer.isOn() {
		x.yieldFor = next
	} else if x.initiator != nil {
		if err := x.initiator.Yield(next); err != nil {
			return abortError(err)
		}
	}

	if ctx.Err() != nil {
		return abortError(context.Cause(ctx))
	}

	return nil
}
