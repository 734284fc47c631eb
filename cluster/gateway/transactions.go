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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The silo coordinates the transactions of a client, but a transaction's function runs on the client, also called the node. The
// client sends a request on ServiceAtomic (see atomic). For each attempt, the silo calls back on ServiceRun (runAttempt). The
// function's calls and operations then arrive as separate requests that name the attempt (enterAttempt). When the function returns
// without an error, the silo commits. transactions_timeout.go enforces the time limit, and transactions_authorize.go asks the
// authorization hooks.
//
// In a request, ID identifies the transaction, and ID.Client is the number that the ledger assigned to the client. Block is the
// number of the attempt, or 0 outside of transactions. The client no longer needs the outcomes of its ids up to the field
// Answered.

// attempt is one execution of a transaction's function on the node. Its number, the key in client.attempts, means nothing in
// other sessions.
type attempt struct {
	ctx            context.Context // inside the transaction
	changes        int             // calls and operations in flight; client.mu guards it
	bytes          int             // size of its operations on variables; client.mu guards it
	requests       int             // requests of any kind in flight; client.mu guards it
	gotFirstResult bool            // a request has returned, so the attempt may hold locks; client.mu guards it

	abort   context.CancelCauseFunc    // takes an *abortCause
	hookMu  sync.Mutex                 // held while the hook is asked
	allowed map[wire.ID]allowedChanges // by grain; hookMu guards it
}

// abortCause is the reason why the silo ended an attempt while its function was running.
type abortCause struct{ error }

// maxOperationBytes bounds what one attempt records for variables, in bytes. The ledger accepts no larger entry.
const maxOperationBytes = 64 << 20

var (
	errNoTransactions = fmt.Errorf("sessions may not begin one (EdgeConfig.NoBlocks). Call a grain that begins it: %w", wire.ErrDenied)
	errFunctionFailed = errors.New("the transaction's function returned an error")
	errAttemptOver    = fmt.Errorf("the transaction's attempt is over: %w: %w", wire.ErrAborted, wire.ErrNotExecuted)
)

// atomic coordinates a transaction under one of the node's ids.
func (c *client) atomic(ctx context.Context, r *protocol.Request) protocol.Reply {
	principal := c.node.Principal
	err := errors.New("it has no id, or is inside another")
	if c.node.noTransactions {
		err = errNoTransactions
	} else if r.ID.Client != 0 && r.Block == 0 {
		err = c.silo.MayUse(ctx, principal, r.ID.Client)
	}

	if err != nil {
		return protocol.Reply{Error: fmt.Errorf("transaction %v: %w: %w", r.ID, wire.ErrAborted, err)}
	}

	timer := c.startTimer()
	defer timer.stop()

	err = c.silo.Blocks.AtomicFor(ctx, txnhost.Guest{
		ID: r.ID, Answered: r.Answered, ReadOnly: r.Op.Reads(), Committed: c.committed, Younger: c.debts.of(principal),
		Run:   func(ctx context.Context) error { return c.runAttempt(ctx, r.ID, timer) },
		Check: c.mayDecide,
	})
	if errors.Is(err, errFunctionFailed) {
		return protocol.Reply{Status: protocol.Failed}
	}

	return protocol.Reply{Error: err}
}

// runAttempt asks the node to run the function once. All attempts share the transaction's time limit, because older transactions
// win conflicts, and a transaction keeps its age across attempts, so a later attempt gets the same locks again. The limit does
// not apply to the commit, so a timeout leaves no transaction in doubt.
func (c *client) runAttempt(ctx context.Context, id wire.BlockID, timer *txnTimer) error {
	a := &attempt{allowed: map[wire.ID]allowedChanges{}}
	a.ctx, a.abort = context.WithCancelCause(ctx) // It ends with the attempt.
	c.mu.Lock()
	if timer.finished {
		c.mu.Unlock()
		return fmt.Errorf("transaction %v: %w: %w", id, wire.ErrAborted, timer.timeoutError())
	}
	if c.attempts == nil {
		c.attempts = map[uint64]*attempt{}
	}
	c.lastAttempt++
	r := protocol.Request{ID: id, Block: c.lastAttempt}
	c.attempts[r.Block] = a
	timer.running = a
	c.mu.Unlock()

	b, err := c.node.Session.Request(a.ctx, session.ServiceRun, session.Calls, r.Append(nil))

	c.mu.Lock()
	delete(c.attempts, r.Block)
	timer.running = nil
	unfinished := a.changes > 0
	c.mu.Unlock()
	if cause, ok := context.Cause(a.ctx).(*abortCause); ok {
		return fmt.Errorf("transaction %v: %w: %w", id, wire.ErrAborted, cause.error)
	}
	var reply *protocol.Reply
	if err == nil {
		reply, err = protocol.DecodeReply(b)
	}
	if err != nil {
		return fmt.Errorf("transaction %v: running its function: %s: %w", id, wire.WithoutFate(err.Error()), wire.ErrAborted)
	}

	// The client does not know whether one of its requests ran. So the transaction's effects are unknown, and Doom marks the
	// attempt as rollback-only.
	branch := link.BranchOf(wire.BlockOf(ctx))
	if reply.Error != nil {
		branch.Doom(fmt.Errorf("its function has not waited for a call or an operation: %w", wire.ErrAborted))
	}

	switch {
	case reply.Status != 0: // The status is protocol.Failed. The function's own error stays at the client.
		return errFunctionFailed
	case unfinished && branch.Mode&link.ModeReadOnly == 0: // Clients of earlier releases do not notice that themselves.
		return link.ErrUnfinished
	}
	return nil
}

// enterAttempt returns the context for a request that names an attempt of this node. The context ends with the attempt. The
// request counts as in flight until exit is called.
func (c *client) enterAttempt(ctx context.Context, r *protocol.Request) (txnCtx context.Context, exit func(), err error) {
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
		if a.bytes > maxOperationBytes {
			return nil, nil, fmt.Errorf("the transaction changes too much. Split it: %w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)
		}
	}

	a.changes = a.changes + changes
	a.requests = a.requests + 1
	txnCtx, cancel := context.WithCancel(wire.WithBlock(ctx, wire.BlockOf(a.ctx)))
	stop := context.AfterFunc(a.ctx, cancel)
	return txnCtx, func() {
		stop()
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()

		a.changes = a.changes - changes
		a.requests = a.requests - 1
		a.gotFirstResult = true
	}, nil
}

// serveLedger is the handler of ServiceLedger. It assigns the number with which the node's ids begin, returns the outcome of an
// id, or releases the number.
func (c *client) serveLedger(ctx context.Context, r *protocol.Request) (reply protocol.Reply) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	principal := c.node.Principal
	number := r.ID.Client
	switch r.Op {
	case protocol.Register:
		// The node's ids will consist of this number (Client) and the sequence numbers after Seq. Reply.Trail carries Seq.
		before, err := c.silo.Blocks.NewSeries(ctx, commit.OwnerOf(principal))
		reply.Number = before.Client
		reply.Trail = before.Seq
		reply.Error = err
	case protocol.Outcome:
		if err := c.silo.MayAsk(ctx, principal, number); err != nil {
			return protocol.Reply{Error: fmt.Errorf("asking for the outcome of transaction %v: %w", r.ID, err)}
		}

		// The last argument is true if the id belongs to the principal. Only then may the query make the ledger forget older ids.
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
