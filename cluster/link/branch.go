package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The coordinator of a block must learn all that an attempt has done, on whichever silos, because it submits that to the
// ledger. A Branch carries it there, as one commit.Record for each grain:
//
//  1. The coordinator makes a RootBranch, which writes straight into the commit.Block.
//  2. The Router calls Join before it sends a call. So the grain is known, and can be told the outcome, even without a reply.
//  3. The silo that serves the call makes a NewBranch, which collects the records of that call and of the calls that it makes.
//  4. The reply has those records, and the Router gives them to Merge.
//
// A record has all that the attempt has done at its grain so far, and a later one has a higher Revision. So records may
// arrive late, twice and out of order. Participant.Activation names the grain's activation, and is 0 in the record that Join
// makes. A root branch can outlive its attempt, and must then leave the block alone: see current.

// Branch is one attempt of an atomic block, as a node sees it that runs a part of the attempt. Contexts inside the block
// carry it. It is safe for concurrent use.
type Branch struct {
	Holder      commit.Holder
	Coordinator string // address
	// After is the position of the ledger that replicas of variables have applied before they serve the attempt. It is
	// set before the branch is used.
	After uint64
	// Mode and Copies are set then too. Copies is nil but at the coordinator.
	Mode   Mode
	Copies *Copies
	// PassOwn is called before each call that the block's function makes, and may release the lock of the block's own grain
	// early. It is nil except in the first attempt of a block with a plan.
	PassOwn func(in *Branch, to wire.ID)
	// Lane is the attempt's turn in the serial execution of colliding blocks. Waits calls Leave when the attempt begins to
	// wait for more than a processor. It is nil except at the coordinator.
	Lane interface{ Leave() }

	changes changes
	inside  wire.BlockContext
	pending Pending

	mu      *sync.Mutex    // of the block, at its coordinator: its attempts share it
	block   *commit.Block  // at the coordinator alone
	records commit.Records // elsewhere
	own     sync.Mutex     // mu, elsewhere
	doom    error          // the first error given to Doom
	lost    bool           // see Lost
}

// NewBranch returns the branch of a block that was begun elsewhere.
func NewBranch(h commit.Holder, coordinator string) *Branch {
	both := new(struct {
		Branch
		room [1]commit.Record // most calls have one
	})

	b := &both.Branch
	b.Holder, b.Coordinator, b.mu, b.records.All = h, coordinator, &b.own, both.room[:0]
	return b
}

// RootBranch returns the branch of b's present attempt, at b's coordinator. From here on, use b only through With or under
// mu. All attempts of b share mu, because the branch of an earlier attempt may still be in use.
func RootBranch(b *commit.Block, coordinator string, mu *sync.Mutex) *Branch {
	return new(Branch).InitRoot(b, coordinator, mu)
}

// InitRoot is [RootBranch] in the memory of an unused branch. It returns b.
func (b *Branch) InitRoot(block *commit.Block, coordinator string, mu *sync.Mutex) *Branch {
	b.Holder = block.Holder()
	b.Coordinator = coordinator
	b.mu = mu
	b.block = block
	return b
}

// Enter is wire.WithBlock without an allocation. Call it once at most.
func (b *Branch) Enter(ctx context.Context) context.Context {
	b.inside = wire.BlockContext{Context: ctx, Block: b}
	return &b.inside
}

// IsDetached reports whether ctx is in the attempt, but does not end with it. Every transaction has a deadline, so a context without
// one comes from context.WithoutCancel. The branch may be nil.
func (b *Branch) IsDetached(ctx context.Context) bool {
	if b == nil || b.inside.Context == nil {
		return false
	}

	_, hasDeadline := ctx.Deadline()

	return !hasDeadline
}

// Attach returns a context for one call, which ends with the attempt. A wounded attempt keeps its locks until its function has
// returned, so a call that the function waits for must not outlast the wound.
func (b *Branch) Attach(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(b.inside.Context, cancel)

	return ctx, func() {
		stop()
		cancel()
	}
}

// DoomIfAbandoned is called when a call has ended. If the application has cancelled the call, or its own deadline has passed, an
// answer from another silo might not have arrived. So that the result depends neither on that race nor on the location of the
// grain, the call then counts as unanswered: the attempt is doomed, and the error is that of the call. The branch may be nil.
func (b *Branch) DoomIfAbandoned(ctx context.Context, to wire.ID, method string) error {
	if b == nil || b.inside.Context == nil || !hasEnded(ctx) || hasEnded(b.inside.Context) || b.IsClosed() {
		return nil
	}

	err := &wire.CallError{To: to, Method: method, Cause: wire.ErrUnknown, Detail: "it has not answered before the context ended", Ended: wire.EndOf(ctx)}
	b.Doom(err)

	return err
}

// hasEnded also looks at the clock, because the timer of ctx may fire after that of the called method.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && time.Until(deadline) <= 0
}

// BranchOf returns a context's block as a Branch, or nil if there is none.
func BranchOf(b wire.Block) *Branch {
	br, _ := b.(*Branch)
	return br
}

// Waits says that the attempt is about to wait for another node, or for a commit. The branch may be nil.
func (b *Branch) Waits() {
	if b != nil && b.Lane != nil {
		b.Lane.Leave()
	}
}

// BlockID names the block.
func (b *Branch) BlockID() wire.BlockID { return wire.BlockID(b.Holder.Attempt.ID) }

// With calls do with the block itself, at its coordinator, and while nothing else uses it.
func (b *Branch) With(do func(*commit.Block)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do(b.block)
}

// Pending counts the work that is running in a transaction.
type Pending = calling.Pending

var (
	// ErrFinished is the error of work that uses the context of a transaction after its atomic block or its method has returned.
	ErrFinished = calling.ErrFinished
	// ErrUnfinished is the error of a transaction that was rolled back because work was still running in it.
	ErrUnfinished = calling.ErrUnfinished
)

// Finished returns the error of a call that Begin has refused.
func Finished(to wire.ID, inv wire.Invocation) error { return calling.Finished(to, inv) }

// Cancellations finds the attempts that were doomed only by a call that their function has cancelled, or given a timeout.
type Cancellations = calling.Cancellations

// Begin counts a call or an operation as running in the attempt. The error is ErrFinished after Close. Otherwise the caller must
// call End. The branch may be nil.
func (b *Branch) Begin() error {
	if b != nil && !b.pending.Begin() {
		return ErrFinished
	}
	return nil
}

// End ends what Begin has counted, and returns its error. That is ErrFinished in place of nil if the branch was closed meanwhile.
// The branch may be nil.
func (b *Branch) End(err error) error {
	if b != nil && !b.pending.End() && err == nil {
		return ErrFinished
	}
	return err
}

// Run calls f between Begin and End. The branch may be nil.
func (b *Branch) Run(ctx context.Context, f func(context.Context) error) error {
	if b == nil {
		return f(ctx)
	}
	return b.pending.Run(ctx, f)
}

// Close refuses further work, when the atomic block or the call for which the branch was made has returned. It reports whether
// running work could still change something. The attempt must not commit then.
func (b *Branch) Close() (unfinished bool) {
	return b.pending.Close() && b.Mode&ModeReadOnly == 0
}

// IsClosed reports whether Close was called.
func (b *Branch) IsClosed() bool { return b.pending.IsClosed() }

// Join notes that a grain is about to be called.
func (b *Branch) Join(p commit.Participant) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current() {
		b.block.Join(p)
		return
	}

	if b.block == nil && b.records.Of(p.Grain) == nil {
		b.records.Add(commit.Record{Participant: p})
	}
}

// Merge adds the records of a call that has returned. A record replaces an earlier revision of the same grain's record. It
// dooms the attempt if it contradicts that one.
func (b *Branch) Merge(records ...commit.Record) {
	for _, r := range records {
		// The attempt can read its changes of variables from now on (changes.go).
		b.Learn(r.Ops, 0)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	for _, r := range records {
		if b.current() {
			_ = b.block.Merge(r) // a contradiction dooms the attempt, which its submission finds
			continue
		}

		if b.block != nil {
			continue // of an attempt that is over
		}

		had := b.records.Of(r.Participant.Grain)
		if had == nil {
			b.records.Add(r)
			continue
		}

		known := had.Participant.Activation
		if known != 0 && r.Participant.Activation == 0 && r.Revision == 0 {
			continue // The record is that of Join: its call was refused, or not answered.
		}

		if known != 0 && known != r.Participant.Activation {
			// What the attempt did at the earlier activation is lost.
			b.doomed(fmt.Errorf("%v was activated anew in the block's course: %w", r.Participant.Grain, wire.ErrAborted))
			continue
		}

		// A late record is dropped. Any other must begin with the reads of the one that it replaces (Follows).
		if known != 0 && r.Revision < had.Revision {
			continue
		}

		if known != 0 && !r.Follows(had) {
			b.doomed(fmt.Errorf("%v has seen another version of what it had read: %w", r.Participant.Grain, wire.ErrAborted))
		}

		*had = r
	}
}

// Passed notes that the attempt has released the lock of a grain early, after the grain has reported its record.
func (b *Branch) Passed(grain wire.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current() {
		b.block.Passed(grain)
	}

	b.records.Pass(grain)
}

// Operate notes an operation on a variable that the block's function makes itself, outside any grain's turn. In a turn, the
// operation belongs in the grain's record. Away from the coordinator, Operate fails with wire.ErrOutsideBlock.
func (b *Branch) Operate(o commit.Operation) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case b.block == nil:
		return fmt.Errorf("variable %s, changed in a block that was not begun at this place: %w", o.Variable, wire.ErrOutsideBlock)
	case !b.current():
		return fmt.Errorf("variable %s: the block's attempt is over: %w", o.Variable, wire.ErrAborted)
	}

	b.block.Operate(o)
	return nil
}

// Doom makes the attempt fail, whatever its function returns: a part of it failed in a way that leaves
// its effects unknown.
func (b *Branch) Doom(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.doomed(err)
}

func (b *Branch) doomed(err error) {
	if b.current() {
		_ = b.block.Doom(err)
	}
	if b.doom == nil {
		b.doom = err
	}

	b.lost = b.lost || errors.Is(err, wire.ErrUnknown)
}

// Lost says that the reply to a call of the attempt did not arrive. Nobody here knows which grains that call has locked.
func (b *Branch) Lost() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lost
}

// Err says why the attempt cannot commit, as far as this node knows.
func (b *Branch) Err() error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current() {
		return b.block.Err()
	}

	return b.doom
}

// IsOver reports whether the attempt has stopped running. Only its coordinator knows, so it is false elsewhere.
func (b *Branch) IsOver() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.block != nil && !b.current()
}

// current says whether the block is still at this branch's attempt.
func (b *Branch) current() bool {
	return b.block != nil && b.block.Attempt() == b.Holder.Attempt && b.block.Phase() == commit.Running
}

// Records are what is passed on to the caller, in the order in which grains joined.
func (b *Branch) Records() []commit.Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.records.All)
}
