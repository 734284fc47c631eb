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
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the Coordinator, and the retry loop of a block. Atomic runs on the caller's goroutine: begin gives the block
// an id and an age, and execute makes attempts. Each attempt runs the function, and is then submitted (submit.go) or
// abandoned. Its commit.Verdict says whether to return or to try again. serial.go, plan.go and reading.go add steps for
// blocks that collide, have a plan, or only read.

// Config is what a coordinator needs.
type Config struct {
	// Addr is where participants reach this coordinator.
	Addr string
	// Leader takes the decisions.
	Leader *link.Leader
	// Replica is a silo's replica of ledger 0; nil on a client.
	Replica *commit.Ledger
	// Kinds are those of a silo's build; nil on a client.
	Kinds map[string]wire.Kind
	// Tell sends a notice to the silo at an address, which may be this one.
	Tell func(addr string, n link.Notice)
	// Views names the silos that hear of an aborted attempt whose participants are not all known. It may be nil.
	Views *view.Holder
	// Ask asks the coordinator at an address how far an attempt is.
	Ask func(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error)
	// Silo says that this is a silo's coordinator, which registers its client numbers as owned by the silos. The owner of a
	// client's number is set by the silo that the client asks for it.
	Silo bool
	// Settle is how long a submitted block's outcome is looked for after its caller has gone. Default
	// 30 seconds.
	Settle time.Duration
	// Format is the newest format of entries that all silos know; nil: the first. See view.Table.Format.
	Format func() int
	// Forgoes says whether the leader knows link.OpForgo, which early lock release requires. Default Leader.TakesAll.
	Forgoes func() bool
	// Committed is called when a block has changed a variable, with a position of the ledger at or after that change. It may
	// be nil.
	Committed func(variable wire.ID, pos uint64)
	// Check says why a decision must not be submitted; nil: each may be.
	Check func(commit.Decision) error
	// Placement is nil on a client.
	Placement Placement
	// Now is this node's clock. Default time.Now.
	Now    func() time.Time
	Logger *slog.Logger
}

// Coordinator runs atomic blocks. It is safe for concurrent use.
type Coordinator struct {
	Config
	calls, blocks currentSeries // where the ids of calls and of blocks come from; only a silo uses blocks
	noIDsUntil    atomic.Int64  // until when, in nanoseconds, calls go without an id, because the ledger did not answer
	clock         clock
	changed       atomic.Uint64 // the latest position at which a block of this coordinator's has changed a variable
	decided       atomic.Uint64 // the leader had applied the log up to here when it last answered
	reached       reached
	positions     positionRequests
	serializer    serializer

	mu       sync.Mutex
	attempts map[commit.Attempt]*running
	ended    endings // for participants that ask

	life   context.Context
	cancel context.CancelFunc
	settle backoff.Tasks // the goroutines that wait for the outcomes of submitted blocks

	counts counts
	faults faults
}

// faults switch safety checks off, for the tests that prove that somebody notices.
type faults struct {
	leavePanics      mutations.Switch // a block whose function panics is not abandoned
	doubtAll         mutations.Switch // what was surely not submitted is in doubt too
	loseIsAborted    mutations.Switch // a submission whose answer is lost counts as aborted
	ignoreLateWounds mutations.Switch // a silo that wounds an attempt that is over is not told so
	ownClock         mutations.Switch // blocks are as old as this node's clock says
	keepIDs          mutations.Switch // a block whose id is of no use any more fails
	guessOutcome     mutations.Switch // a block that is not committed is called aborted, without logging that
}

// running is an attempt whose outcome is not known.
type running struct {
	branch     *link.Branch
	stop       context.CancelCauseFunc
	keepsLocks atomic.Bool // it is submitted, and keeps its locks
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

	co := &Coordinator{Config: c, attempts: map[commit.Attempt]*running{}}
	if c.Silo {
		co.calls.owner, co.blocks.owner = commit.Silos, commit.Blocks
	}

	co.faults.guessOutcome = mutations.Outcome.Switch()
	co.life, co.cancel = context.WithCancel(context.Background())
	return co
}

// Stop gives up on the outcomes that are still unknown, and waits for the goroutines that were asking for them.
func (c *Coordinator) Stop() {
	c.settle.Close()
	c.cancel()
	c.Leader.Stop()
	c.settle.Wait()
}

// propose appends one command to the log and returns its result.
func (c *Coordinator) propose(ctx context.Context, cmd commit.Command) (commit.Result, error) {
	r, _, err := c.append(ctx, cmd)
	return r, err
}

// append is propose, and returns a position that the leader had applied then; 0 where it did not say. Other commands,
// whose results nobody wants, may share the entry.
func (c *Coordinator) append(ctx context.Context, cmd commit.Command, beside ...commit.Command) (commit.Result, uint64, error) {
	sent := c.Now()
	var reply *link.LeaderReply
	var err error
	if c.routes() {
		reply, err = c.route(ctx, append([]commit.Command{cmd}, beside...))
	} else {
		reply, err = c.Leader.Do(ctx, &link.LeaderRequest{
			Op:     link.OpPropose,
			Entry:  commit.EncodeEntry(append([]commit.Command{cmd}, beside...)...),
			Locked: isOrdered(cmd),
		})
	}

	if err != nil {
		return commit.Result{}, 0, err
	}

	return c.result(sent, reply, 1+len(beside))
}

// result decodes the leader's reply to an entry with so many commands. It returns the first result, and the position that
// the leader had applied. It also corrects the clock, and raises decided.
func (c *Coordinator) result(sent time.Time, reply *link.LeaderReply, commands int) (commit.Result, uint64, error) {
	if !c.faults.ownClock.On() {
		c.clock.observe(sent, reply.Now, c.Now())
	}

	var room [2]commit.Result
	rs, err := commit.AppendResults(room[:0], reply.Result)
	if err == nil && len(rs) != commands {
		err = fmt.Errorf("%d results of %d commands", len(rs), commands)
	}

	if err != nil {
		return commit.Result{}, 0, fmt.Errorf("%w: %w", wire.ErrUnknown, err)
	}

	raise(&c.decided, reply.Applied)
	return rs[0], reply.Applied, nil
}

// Decided returns a position of ledger 0 that covers all that this coordinator has committed there.
func (c *Coordinator) Decided() uint64 { return c.decided.Load() }

// raise sets to to n, unless it is greater already.
func raise(to *atomic.Uint64, n uint64) {
	for last := to.Load(); last < n && !to.CompareAndSwap(last, n); last = to.Load() {
	}
}

// Atomic runs a block. Opener is the turn that it is begun in; nil outside any.
func (c *Coordinator) Atomic(ctx context.Context, cl wire.Closure, opener host.Opener) error {
	if outer := wire.BlockOf(ctx); outer != nil {
		return link.BranchOf(outer).Run(ctx, cl.Run)
	}

	var root host.Root
	switch {
	case cl.ReadOnly:
	case opener != nil:
		root = opener.Root()
	default: // A method may begin a transaction at its silo, and not at its grain.
		root = host.RootOf(ctx)
	}
	return runTransaction(ctx, c, cl, opener, root)
}

// runTransaction runs a new transaction, as a part of the call root.
func runTransaction(ctx context.Context, c *Coordinator, cl wire.Closure, opener host.Opener, root host.Root) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	x, err := c.begin(ctx, cl, opener, root)
	if err != nil {
		c.counts.aborted.Add(1)
		return err
	}

	err = x.execute(ctx)
	reportEnding(x, root)
	switch {
	case x.hasCallID: // the id belongs to the call, whose caller notes when it has the answer
	case wire.AsksAbout(err, wire.BlockID(x.id)): // the caller gets the id, so the ledger must keep the outcome
		c.noteInDoubt(x.id)
	default:
		c.Answer(wire.BlockID(x.id))
	}
	return err
}

// execute makes attempts until the block has ended.
func (x *execution) execute(ctx context.Context) error {
	became := &x.counts.aborted
	defer func() { became.Add(1) }()

	if x.cl.ReadOnly && x.Format() < checksFormat { // an older silo would neither check reads nor refuse changes
		return fmt.Errorf("txn.ReadAtomic: %w", ErrNoChecks)
	}

	for {
		memory := x.first.nextMemory()
		ticket, err := x.queue(ctx, &memory.ticket)
		if err != nil {
			return fmt.Errorf("atomic block %v, before try %d: %w: %w", x.id, x.tries+1, wire.ErrAborted, wire.MarkEnded(ctx, err))
		}

		v := x.attempt(ctx, memory, ticket)
		observe(x, ticket)

		switch v.Action {
		case commit.Answer:
			became = &x.counts.committed
			if v.Committed {
				x.ending = x.submitted
				return nil
			}

			x.ending.Committed = true
			return x.answered(v)
		case commit.InDoubt:
			became = &x.counts.unknown
			x.ending.Committed = true
			return &wire.InDoubt{ID: wire.BlockID(x.id)}
		case commit.Fail:
			if x.failed != nil { // the function's own error
				return wire.Undone(x.failed)
			}

			// If only its id was at fault, the block goes on under a new one.
			if x.renew(ctx, v.Err) {
				break
			}

			return fmt.Errorf("atomic block %v: %w: %w", x.id, wire.ErrAborted, wire.MarkEnded(ctx, v.Err))
		}

		if err := x.again(ctx, v); err != nil {
			return err
		}
	}
}

// execution is one block from its first attempt to its end.
type execution struct {
	*Coordinator
	cl     wire.Closure
	opener host.Opener
	guest  *Guest // nil unless a silo runs the block for a client
	id     commit.ID
	call   commit.Attempt // the call from outside that the block is a part of; N is the last attempt of that call's execution
	// The ledger may forget the outcomes of this client's ids up to upTo, if the number is not this node's.
	upTo       uint64
	hasCallID  bool       // the id is that of a call from outside
	keepsReply bool       // the ledger keeps the block's value as the reply of that call
	blockMu    sync.Mutex // guards block, which late calls of an earlier attempt may still reach
	block      *commit.Block
	failed     error // what the function returned, when that is the block's end
	tries      int
	after      uint64 // up to where replicas apply the ledger before they prepare the block's operations
	// yieldFor is the next attempt, if the opener's turn has yet to be given up for it. queue does that, because Yield would
	// wound the attempt that holds the serializer.
	yieldFor commit.Holder
	ticket   *serialTicket // of the attempt, until it is submitted or over
	// submitted is what the last decision means if it commits, and ending what the transaction has meant in the end.
	submitted, ending host.Ending
	cancellations     link.Cancellations
	// callSilo is the coordinator of the silo that serves call, if that is another node. See parts.go.
	callSilo    *Coordinator
	isAnnounced bool
	reading
	planning

	first firstAttempt
}

// firstAttempt saves allocations, because most blocks have one attempt.
type firstAttempt struct {
	block  commit.Block
	memory attemptMemory
	used   bool
}

// attemptMemory is what one attempt needs. Late calls may still use it during later attempts.
type attemptMemory struct {
	branch   link.Branch
	running  running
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

// begin gives a block its id and its age. It gets the id of its call from outside if that is free (callid.go), or else a new one.
func (c *Coordinator) begin(ctx context.Context, cl wire.Closure, opener host.Opener, root host.Root) (*execution, error) {
	// An older silo would not refuse the changes of a read-only transaction.
	cl.ReadOnly = cl.ReadOnly || root.ReadOnly && c.Format() >= checksFormat
	x := &execution{Coordinator: c, cl: cl, opener: opener}
	if opener != nil && cl.Plan != nil {
		x.planner = opener.Planner(cl.Plan)
	}

	x.expectsNoChange = cl.ReadOnly || root.ReadOnly
	x.needsEntry = !tuning.Get().AskReads
	var before uint32
	switch {
	case cl.ReadOnly:
	case root.Own:
		before = root.After + root.Used
		x.id = commit.ID(root.ID)
		x.hasCallID = true
		x.keepsReply = !root.NoReply
		x.upTo = root.Answered

		if !root.Within.IsZero() {
			x.call = lastAttemptOf(root.Within.ID, root.Within.N)
		}
	case !root.ID.IsZero(): // any other block that the call has led to
		x.call = lastAttemptOf(commit.ID(root.ID), root.After)
		if silo, _ := root.Silo.(*Coordinator); silo != c {
			x.callSilo = silo
		}
	}

	if !x.hasCallID {
		s, err := c.number(ctx, c.ofBlocks())
		if err != nil {
			return nil, fmt.Errorf("beginning an atomic block: %w: %w", wire.ErrAborted, err)
		}
		x.id = s.next()
	}

	ts := commit.Timestamp{Time: c.clock.at(c.Now().Add(-host.HeadStart(ctx))), Client: x.id.Client, Seq: x.id.Seq}
	x.block = x.first.block.Init(x.id, ts, before)
	return x, nil
}

// attempt runs the function once, and ends in one of three ways. If the function has succeeded and the attempt is not
// doomed, it is submitted. If the function has failed by itself, its error ends the block, but only if all that it has read
// is valid. Otherwise the attempt is abandoned, and the block runs again unless the caller's context has ended, or the
// function has failed and another attempt would be doomed too.
func (x *execution) attempt(ctx context.Context, memory *attemptMemory, ticket *serialTicket) commit.Verdict {
	x.failed = nil
	x.ticket = ticket
	defer x.leaveSerializer(false) // if the function panics

	told, away := x.enter(ctx)
	x.blockMu.Lock()
	branch := memory.branch.InitRoot(x.block, x.Addr, &x.blockMu)
	x.blockMu.Unlock()

	branch.After = x.after
	if !x.Late() { // without late decisions, replicas first apply this coordinator's earlier blocks
		branch.After = max(branch.After, x.changed.Load())
	}

	branch.Mode, branch.Copies = x.mode(), x.copies
	if x.planned && x.tries == 0 && x.mayReleaseEarly() {
		branch.PassOwn = x.planner.PassOwn
	}
	if ticket != nil {
		branch.Lane = ticket
	}

	name := branch.Holder.Attempt
	inside, stop := x.attemptContext(ctx)
	defer stop(nil)

	memory.running.branch = branch
	memory.running.stop = stop
	x.mu.Lock()
	x.attempts[name] = &memory.running
	x.mu.Unlock()

	if away { // enter has given up the opener's turn
		defer func() { _ = x.planner.Back(ctx, commit.Holder{}) }() // the turn checks its right again before it goes on
		if err := x.await(inside, branch, told); err != nil {
			return x.abandon(branch, err)
		}
	}

	if x.opener != nil {
		x.opener.Open(branch)
	}

	err := x.run(branch.Enter(inside), branch)
	unfinished := branch.Close()
	doom := branch.Err()
	final := x.cancellations.FinalError(err, doom)

	// Another attempt would repeat what the program has brought about itself. So that counts as an error of the function.
	switch {
	case errors.Is(doom, wire.ErrUnfinishedCall):
		err = cmp.Or(err, doom)
		doom = nil
	case final != nil && inside.Err() == nil:
		err = final
		doom = nil
	case unfinished && err == nil:
		err = link.ErrUnfinished
	}

	x.keepsLocks = x.keepsLocks || doom != nil && !errors.Is(doom, commit.ErrWounded)
	if doom != nil {
		x.prepareAfterDoom(branch, doom)
	}

	if err == nil && doom == nil && ctx.Err() == nil {
		return x.submit(inside, branch, &memory.proposal)
	}

	if doom != nil { // abandon releases the locks before the next attempt gets the serializer
		defer x.leaveSerializer(errors.Is(doom, commit.ErrWounded))
	} else {
		x.leaveSerializer(false)
	}

	if ctx.Err() != nil {
		return x.abandon(branch, fmt.Errorf("the caller's context ended: %w", context.Cause(ctx)))
	}

	if doom == nil {
		// The function refused. What it has read may be what another block has not committed yet, or
		// never will: an answer is given only if it was true.
		doom = x.validate(ctx, branch)
		if doom == nil {
			x.failed = err
			return x.abandon(branch, err)
		}
	}

	if err != nil && !isRetryable(doom) {
		x.failed = err
		return x.abandon(branch, err)
	}

	return checkTakeover(ctx, x, x.abandon(branch, nil))
}

// attemptContext returns the context of an attempt. A wound ends it, unless the attempt is submitted.
func (x *execution) attemptContext(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	if x.opener != nil {
		return x.opener.Below(ctx)
	}
	return context.WithCancelCause(ctx)
}

// run calls the function. One that panics, or ends its goroutine, leaves nothing behind.
func (x *execution) run(ctx context.Context, branch *link.Branch) error {
	returned := false
	defer func() {
		if !returned && !x.faults.leavePanics.On() {
			branch.Close()
			x.abandon(branch, errPanicked)
		}
	}()

	err := x.cl.Run(ctx)
	returned = true
	return err
}

var errPanicked = errors.New("the block's function panicked")

// isRetryable says whether an attempt that failed for this reason may go better the next time.
func isRetryable(doom error) bool {
	for _, e := range []error{commit.ErrWounded, commit.ErrConflict, commit.ErrContradiction, wire.ErrUnknown, wire.ErrAborted} {
		if errors.Is(doom, e) {
			return true
		}
	}

	return false
}

// abandon ends an attempt that was not submitted, and tells its participants. With an error the verdict is Fail. With nil it
// is Again.
func (x *execution) abandon(branch *link.Branch, err error) (v commit.Verdict) {
	branch.With(func(b *commit.Block) {
		v = b.Abandon(err)
		if v.Err == nil {
			v.Err = commit.ErrWounded
		}
	})

	if x.opener != nil {
		x.opener.Close(branch)
	}

	x.end(branch, link.Notice{Kind: link.NoticeAborted, Attempt: branch.Holder.Attempt, Stale: x.stale})
	x.stale = nil
	return v
}

// The first formats of entries whose decisions may be late, and whose numbers have owners.
const (
	lateFormat   = 2
	ownersFormat = 3
)

// Late says whether all silos know late decisions, whose operations observe what the blocks before them did.
func (c *Coordinator) Late() bool { return c.Format() >= lateFormat }

func (c *Coordinator) hasOwners() bool { return c.Format() >= ownersFormat }

// pause waits a little before a question to the log is repeated: the second time at once, then longer each time.
func pause(ctx context.Context, tries int) {
	if tries < 2 {
		return
	}
	backoff.Sleep(ctx, min(time.Duration(tries)*tuning.Get().AskPause, 100*time.Millisecond))
}

// answered gives the reply of an earlier attempt that has turned out to be committed.
func (x *execution) answered(v commit.Verdict) error {
	if !v.HasReply || x.opener == nil {
		return fmt.Errorf("atomic block %v: %w", x.id, wire.ErrReplyLost)
	}
	return x.cl.Restore(x.opener.Result(), v.Reply)
}

// again prepares the next attempt. It pauses from the second retry on, and takes the cut that is due. It also gives the
// opener's turn up and gets it back, so that an older block which waits for the turn can go on.
func (x *execution) again(ctx context.Context, v commit.Verdict) error {
	x.tries++
	noteRetry(x)
	x.after = max(x.after, v.After)
	over := func(err error) error {
		return fmt.Errorf("atomic block %v, after %d tries, the last ended by %w: %w: %w", x.id, x.tries, v.Err, wire.ErrAborted, wire.MarkEnded(ctx, err))
	}
	if x.tries > 1 {
		// A block that loses keeps its age and will win; the pause only lets the others finish.
		if !backoff.Sleep(ctx, time.Duration(rand.Int64N(int64(min(x.tries, 16))*int64(tuning.Get().RetryPause)))) {
			return over(context.Cause(ctx))
		}
	}

	x.takeCut(ctx)
	x.blockMu.Lock()
	if x.block.Phase() == commit.Ended { // else it has another id now
		x.block.Retry()
	}
	next := x.block.Holder()
	x.blockMu.Unlock()

	if x.cut != nil {
		next.Need = commit.AwaitsTurn // an attempt that reads a cut takes no lock, so it waits for the turn and wounds nobody
	}

	if x.usesSerializer() && x.serializer.isOn() {
		x.yieldFor = next
	} else if x.opener != nil {
		if err := x.opener.Yield(next); err != nil {
			return over(err)
		}
	}

	if ctx.Err() != nil {
		return over(context.Cause(ctx))
	}

	return nil
}
