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

// The coordinator of a transaction must learn everything that an attempt has done on any silo, because it submits those effects
// to the ledger. A Branch carries them to the coordinator, as one commit.Record per grain:
//
//  1. The coordinator creates a RootBranch, which writes directly into the commit.Block.
//  2. The Router calls Join before it sends a call. So the grain is known, and can be told the outcome, even without a reply.
//  3. The silo that serves the call creates a NewBranch, which collects the records of that call and of the calls that it makes.
//  4. The reply has those records, and the Router gives them to Merge.
//
// A record has everything that the attempt has done at its grain so far, and a later record has a higher Revision. So records may
// arrive late, twice and out of order. Participant.Activation names the grain's activation, and is 0 in the record that Join
// creates. A root branch can outlive its attempt, and must then not touch the commit.Block: see isCurrent.

// Branch is one attempt of a transaction, as seen by a node that runs a part of the attempt. Contexts inside the transaction
// carry it. It is safe for concurrent use.
type Branch struct {
	Holder      commit.Holder
	Coordinator string // address
	// After is the ledger position that replicas of variables must have applied before they serve the attempt. It is set before
	// the branch is used.
	After uint64
	// Mode and Copies are also set before use. Copies is nil except at the coordinator.
	Mode   Mode
	Copies *Copies
	// PassOwn is called before each call that the atomic block makes, and may release the lock of the grain that began the
	// transaction early. It is nil except in the first attempt of a transaction with a plan (one that declares its grains in advance).
	PassOwn func(in *Branch, to wire.ID)
	// Lane is the attempt's permit to run in the serial execution of conflicting transactions. Waits calls Leave when the attempt begins
	// to wait for anything other than a CPU. It is nil except at the coordinator.
	Lane interface{ Leave() }

	changes changes
	txCtx   wire.BlockContext
	pending Pending

	mu       *sync.Mutex    // at the coordinator, the transaction's mutex, which all its attempts share
	tx       *commit.Block  // only at the coordinator
	records  commit.Records // only on other nodes
	ownMu    sync.Mutex     // what mu points to on other nodes
	abortErr error          // the first error given to Doom
	lost     bool           // whether the reply to a call is missing; see Lost
}

// NewBranch returns a branch of a transaction that began on another node.
func NewBranch(h commit.Holder, coordinator string) *Branch {
	alloc := new(struct {
		Branch
		inline [1]commit.Record // inline storage for the records, because most calls have only one
	})

	b := &alloc.Branch
	b.Holder, b.Coordinator, b.mu, b.records.All = h, coordinator, &b.ownMu, alloc.inline[:0]
	return b
}

// RootBranch returns the branch of b's current attempt, at b's coordinator. From here on, use b only through With or under mu.
// All attempts of b share mu, because the branch of an earlier attempt may still be in use.
func RootBranch(b *commit.Block, coordinator string, mu *sync.Mutex) *Branch {
	return new(Branch).InitRoot(b, coordinator, mu)
}

// InitRoot is like [RootBranch], but reuses the memory of an unused branch. It returns b.
func (b *Branch) InitRoot(tx *commit.Block, coordinator string, mu *sync.Mutex) *Branch {
	b.Holder = tx.Holder()
	b.Coordinator = coordinator
	b.mu = mu
	b.tx = tx
	return b
}

// Enter is like wire.WithBlock, but does not allocate. Call it at most once.
func (b *Branch) Enter(ctx context.Context) context.Context {
	b.txCtx = wire.BlockContext{Context: ctx, Block: b}
	return &b.txCtx
}

// IsDetached reports whether ctx is in the attempt, but does not end with it. Every transaction has a deadline, so a context without
// one comes from context.WithoutCancel. The branch may be nil.
func (b *Branch) IsDetached(ctx context.Context) bool {
	if b == nil || b.txCtx.Context == nil {
		return false
	}

	_, hasDeadline := ctx.Deadline()

	return !hasDeadline
}

// Attach returns a context for one call, which ends with the attempt. An older transaction may wound the attempt (ask for its
// abort, as in wound-wait locking). A wounded attempt keeps its locks until its function has returned, so a call that the function
// waits for must end when the attempt is wounded.
func (b *Branch) Attach(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(b.txCtx.Context, cancel)

	return ctx, func() {
		stop()
		cancel()
	}
}

// DoomIfAbandoned is called when a call has ended. If the application has cancelled the call, or its own deadline has passed, an
// answer from another silo might not have arrived. So that the result depends neither on that race nor on the location of the
// grain, the call then counts as unanswered: the attempt is marked for abort, and the result is the call's error. The branch may
// be nil.
func (b *Branch) DoomIfAbandoned(ctx context.Context, to wire.ID, method string) error {
	if b == nil || b.txCtx.Context == nil || !hasEnded(ctx) || hasEnded(b.txCtx.Context) || b.IsClosed() {
		return nil
	}

	err := &wire.CallError{To: to, Method: method, Cause: wire.ErrUnknown, Detail: "it has not answered before the context ended", Ended: wire.EndOf(ctx)}
	b.Doom(err)

	return err
}

// hasEnded also looks at the clock, because the timer of ctx may fire after the timer of the called method.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && time.Until(deadline) <= 0
}

// BranchOf returns a context's transaction as a Branch, or nil if there is none.
func BranchOf(b wire.Block) *Branch {
	br, _ := b.(*Branch)
	return br
}

// Waits signals that the attempt is about to wait for another node, or for a commit. The branch may be nil.
func (b *Branch) Waits() {
	if b != nil && b.Lane != nil {
		b.Lane.Leave()
	}
}

// BlockID returns the id of the transaction.
func (b *Branch) BlockID() wire.BlockID { return wire.BlockID(b.Holder.Attempt.ID) }

// With calls f with the commit.Block, while holding its mutex. It is only for the coordinator.
func (b *Branch) With(f func(*commit.Block)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b.tx)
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

// Cancellations finds the attempts that were marked for abort only by a call that their function has cancelled, or has given a
// timeout.
type Cancellations = calling.Cancellations

// Begin counts a call or an operation as running in the attempt. The error is ErrFinished after Close. Otherwise the caller must
// call End. The branch may be nil.
func (b *Branch) Begin() error {
	if b != nil && !b.pending.Begin() {
		return ErrFinished
	}
	return nil
}

// End ends the work that Begin has counted, and returns err. If err is nil and the branch was closed in the meantime, it returns
// ErrFinished. The branch may be nil.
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

// Close refuses further work, when the atomic block or the call for which the branch was created has returned. It reports whether
// running work could still change something. The attempt must not commit then.
func (b *Branch) Close() (unfinished bool) {
	return b.pending.Close() && b.Mode&ModeReadOnly == 0
}

// IsClosed reports whether Close was called.
func (b *Branch) IsClosed() bool { return b.pending.IsClosed() }

// Join records that a grain is about to be called.
func (b *Branch) Join(p commit.Participant) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.isCurrent() {
		b.tx.Join(p)
		return
	}

	if b.tx == nil && b.records.Of(p.Grain) == nil {
		b.records.Add(commit.Record{Participant: p})
	}
}

// Merge adds the records of a call that has returned. A record replaces an earlier revision of the same grain's record. A record
// that contradicts the earlier revision marks the attempt for abort.
func (b *Branch) Merge(records ...commit.Record) {
	for _, r := range records {
		// The attempt can read its changes of variables from now on (branch_changes.go).
		b.Learn(r.Ops, 0)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	for _, r := range records {
		if b.isCurrent() {
			_ = b.tx.Merge(r) // a contradiction marks the attempt for abort, which is noticed when it is submitted
			continue
		}

		if b.tx != nil {
			continue // the attempt is over
		}

		existing := b.records.Of(r.Participant.Grain)
		if existing == nil {
			b.records.Add(r)
			continue
		}

		activation := existing.Participant.Activation
		if activation != 0 && r.Participant.Activation == 0 && r.Revision == 0 {
			continue // The record comes from Join: its call was refused, or not answered.
		}

		if activation != 0 && activation != r.Participant.Activation {
			// What the attempt did at the earlier activation is lost.
			b.markForAbortLocked(fmt.Errorf("%v was activated again during the transaction: %w", r.Participant.Grain, wire.ErrAborted))
			continue
		}

		// A late record is dropped. Any other record must begin with the reads of the record that it replaces (Follows).
		if activation != 0 && r.Revision < existing.Revision {
			continue
		}

		if activation != 0 && !r.Follows(existing) {
			b.markForAbortLocked(fmt.Errorf("%v has seen another version of what it had read: %w", r.Participant.Grain, wire.ErrAborted))
		}

		*existing = r
	}
}

// Passed records that the attempt has released the lock of a grain early, after the grain has reported its record.
func (b *Branch) Passed(grain wire.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.isCurrent() {
		b.tx.Passed(grain)
	}

	b.records.Pass(grain)
}

// Operate records an operation on a variable that the atomic block makes itself, outside any grain's turn. In a turn, the
// operation belongs in the grain's record. Away from the coordinator, Operate fails with wire.ErrOutsideBlock.
func (b *Branch) Operate(o commit.Operation) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case b.tx == nil:
		return fmt.Errorf("variable %s, changed in a transaction that was not begun at this place: %w", o.Variable, wire.ErrOutsideBlock)
	case !b.isCurrent():
		return fmt.Errorf("variable %s: the transaction's attempt is over: %w", o.Variable, wire.ErrAborted)
	}

	b.tx.Operate(o)
	return nil
}

// Doom marks the attempt for abort: it aborts whatever its function returns. It is called when a part of the attempt has failed
// in a way that leaves its effects unknown.
func (b *Branch) Doom(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markForAbortLocked(err)
}

func (b *Branch) markForAbortLocked(err error) {
	if b.isCurrent() {
		_ = b.tx.Doom(err)
	}
	if b.abortErr == nil {
		b.abortErr = err
	}

	b.lost = b.lost || errors.Is(err, wire.ErrUnknown)
}

// Lost reports whether the reply to a call of the attempt did not arrive. This node then does not know which grains that call has
// locked.
func (b *Branch) Lost() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lost
}

// Err returns the reason why the attempt cannot commit, as far as this node knows, or nil.
func (b *Branch) Err() error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.isCurrent() {
		return b.tx.Err()
	}

	return b.abortErr
}

// IsOver reports whether the attempt has stopped running. Only its coordinator knows, so it is false elsewhere.
func (b *Branch) IsOver() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tx != nil && !b.isCurrent()
}

// isCurrent reports whether this is a root branch whose attempt is the one that the transaction is still running.
func (b *Branch) isCurrent() bool {
	return b.tx != nil && b.tx.Attempt() == b.Holder.Attempt && b.tx.Phase() == commit.Running
}

// Records returns the records to send back to the caller, in the order in which the grains joined.
func (b *Branch) Records() []commit.Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.records.All)
}
