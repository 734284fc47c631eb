package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// The silo coordinates the atomic blocks of a client, but the block's function runs at the client. The client asks on
// ServiceAtomic (atomic). For each attempt, the silo asks back on ServiceRun (runAttempt). The function's calls and
// operations then arrive as separate requests that name the attempt (enter). When the function has returned without an
// error, the silo commits. blocks_time.go bounds the time, and blocks_authorize.go asks the hooks.
//
// In a request, ID names the block: ID.Client is the number that the ledger has given to the client. Block is the number of the
// attempt, and 0 outside of blocks. Up to Answered, the client needs the outcomes of its ids no more.

// attempt is one execution of a block's function at the guest. Its number, the key in client.attempts, means nothing in
// other sessions.
type attempt struct {
	ctx      context.Context // inside the block
	changes  int             // calls and operations that are on their way; client.mu guards it
	bytes    int             // of its operations on variables; client.mu guards it
	requests int             // of any kind that are on their way; client.mu guards it
	answered bool            // a request has returned, so the attempt may hold locks; client.mu guards it

	end     context.CancelCauseFunc // with an *abortCause
	asking  sync.Mutex              // held while the hook is asked
	allowed map[wire.ID]allowance   // by grain; asking guards it
}

// abortCause says why the silo has ended an attempt while its function ran.
type abortCause struct{ error }

// maxOperations bounds what one attempt records for variables, in bytes. The ledger takes no larger entry.
const maxOperations = 64 << 20

var (
	errNoBlocks    = fmt.Errorf("sessions may not begin one (EdgeConfig.NoBlocks). Call a grain that begins it: %w", wire.ErrDenied)
	errFailed      = errors.New("the function of the block has returned an error")
	errAttemptOver = fmt.Errorf("the block's attempt is over: %w: %w", wire.ErrAborted, wire.ErrNotExecuted)
)

// atomic coordinates a block under one of the guest's ids.
func (c *client) atomic(ctx context.Context, r *protocol.Request) protocol.Reply {
	principal := c.guest.Principal
	err := errors.New("it has no id, or is inside another")
	if c.guest.noBlocks {
		err = errNoBlocks
	} else if r.ID.Client != 0 && r.Block == 0 {
		err = c.silo.MayUse(ctx, principal, r.ID.Client)
	}

	if err != nil {
		return protocol.Reply{Error: fmt.Errorf("atomic block %v: %w: %w", r.ID, wire.ErrAborted, err)}
	}

	w := c.startTimer()
	defer w.stop()

	err = c.silo.Blocks.AtomicFor(ctx, blocks.Guest{
		ID: r.ID, Answered: r.Answered, ReadOnly: r.Op.Reads(), Committed: c.committed, Younger: c.debts.of(principal),
		Run:   func(ctx context.Context) error { return c.runAttempt(ctx, r.ID, w) },
		Check: c.mayDecide,
	})
	if errors.Is(err, errFailed) {
		return protocol.Reply{Status: protocol.Failed}
	}

	return protocol.Reply{Error: err}
}

// runAttempt has the guest run the function once. All attempts share the block's time, because a block keeps its age and so
// wins its locks back. That time does not bound the commit, so a timeout leaves no block in doubt.
func (c *client) runAttempt(ctx context.Context, id wire.BlockID, w *blockTimer) error {
	a := &attempt{allowed: map[wire.ID]allowance{}}
	a.ctx, a.end = context.WithCancelCause(ctx) // It ends with the attempt.
	c.mu.Lock()
	if w.over {
		c.mu.Unlock()
		return fmt.Errorf("atomic block %v: %w: %w", id, wire.ErrAborted, w.late())
	}
	if c.attempts == nil {
		c.attempts = map[uint64]*attempt{}
	}
	c.last++
	r := protocol.Request{ID: id, Block: c.last}
	c.attempts[r.Block] = a
	w.running = a
	c.mu.Unlock()

	b, err := c.guest.Session.Request(a.ctx, session.ServiceRun, session.Calls, r.Append(nil))

	c.mu.Lock()
	delete(c.attempts, r.Block)
	w.running = nil
	unfinished := a.changes > 0
	c.mu.Unlock()
	if why, ok := context.Cause(a.ctx).(*abortCause); ok {
		return fmt.Errorf("atomic block %v: %w: %w", id, wire.ErrAborted, why.error)
	}
	var reply *protocol.Reply
	if err == nil {
		reply, err = protocol.DecodeReply(b)
	}
	if err != nil {
		return fmt.Errorf("atomic block %v: running its function: %s: %w", id, wire.WithoutFate(err.Error()), wire.ErrAborted)
	}

	// The client does not know a request's fate. So the block's effects are unknown, and Doom keeps the attempt from committing.
	branch := link.BranchOf(wire.BlockOf(ctx))
	if reply.Error != nil {
		branch.Doom(fmt.Errorf("its function has not waited for a call or an operation: %w", wire.ErrAborted))
	}

	switch {
	case reply.Status != 0: // The status is protocol.Failed. The function's own error stays at the client.
		return errFailed
	case unfinished && branch.Mode&link.ModeReadOnly == 0: // Clients of earlier releases do not notice that themselves.
		return link.ErrUnfinished
	}
	return nil
}

// enter returns the context for a request that names an attempt of this guest. The context ends with the attempt. The
// request counts as on its way until exit.
func (c *client) enter(ctx context.Context, r *protocol.Request) (inside context.Context, exit func(), err error) {
	changes := 1
	if r.Op.Reads() {
		changes = 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	a := c.attempts[r.Block]
	if a == nil {
		return nil, nil, errAttemptOver
	}

	if r.Op == protocol.Mutate {
		const overhead = 128 // of an operation in memory
		a.bytes += overhead + len(r.To.Key()) + len(r.Body)
		if a.bytes > maxOperations {
			return nil, nil, fmt.Errorf("the block changes too much. Split it: %w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)
		}
	}

	a.changes = a.changes + changes
	a.requests = a.requests + 1
	inside, cancel := context.WithCancel(wire.WithBlock(ctx, wire.BlockOf(a.ctx)))
	stop := context.AfterFunc(a.ctx, cancel)
	return inside, func() {
		stop()
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()

		a.changes = a.changes - changes
		a.requests = a.requests - 1
		a.answered = true
	}, nil
}

// ledger is the handler of ServiceLedger. It gives out the number with which the guest's ids begin, tells the outcome of an
// id, or releases the number.
func (c *client) ledger(ctx context.Context, r *protocol.Request) (reply protocol.Reply) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	principal := c.guest.Principal
	number := r.ID.Client
	switch r.Op {
	case protocol.Register:
		// The guest's ids will be this number (Client) with the counts after Seq. Reply.Trail carries Seq.
		before, err := c.silo.Blocks.NewSeries(ctx, commit.OwnerOf(principal))
		reply.Number = before.Client
		reply.Trail = before.Seq
		reply.Error = err
	case protocol.Outcome:
		if err := c.silo.MayAsk(ctx, principal, number); err != nil {
			return protocol.Reply{Error: fmt.Errorf("asking for the outcome of atomic block %v: %w", r.ID, err)}
		}

		// The last argument says that the id is the principal's own. Only then may the question make the ledger forget older
		// ids.
		outcome, err := c.silo.Blocks.OutcomeFor(ctx, r.ID, c.silo.MayUse(ctx, principal, number) == nil)
		reply.Number = uint64(outcome)
		reply.Error = err
	case protocol.End:
		reply.Error = c.silo.MayUse(ctx, principal, number)
		if reply.Error == nil {
			reply.Error = c.silo.Blocks.EndFor(ctx, number)
		}
	default:
		return unsupported(r)
	}

	return reply
}
