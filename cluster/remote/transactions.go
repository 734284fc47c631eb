package remote

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The silo coordinates a transaction, and this node runs its function. atomic sends one request, which stays open until the
// transaction has ended. For each attempt, the silo sends a request back, which serveRun passes to the goroutine that has called
// Atomic. The silo submits the attempt only if the answer reports that the function succeeded. So a transaction whose session
// ends is in doubt only after such an answer.

// execution is one transaction from its first attempt to its end.
type execution struct {
	attempts chan *attempt // to the goroutine that has called Atomic
	done     chan struct{} // closed when that goroutine accepts no more attempts
}

// attempt is one execution of a transaction's function. Contexts inside the transaction carry it.
type attempt struct {
	engine      *engine
	siloSession *siloSession
	id          wire.BlockID
	number      uint64          // assigned by the silo; later attempts have higher numbers
	siloCtx     context.Context // ends when the silo abandons the attempt
	answer      chan *protocol.Reply
	abortCause  atomic.Pointer[error] // set when a request's outcome is unknown, so that the attempt must not commit
	pending     calling.Pending
}

// BlockID implements wire.Block.
func (a *attempt) BlockID() wire.BlockID { return a.id }

var errForeignTransaction = fmt.Errorf("the transaction was begun at another node. Use the client that has begun it: %w: %w",
	wire.ErrOutsideBlock, wire.ErrNotExecuted)

// attemptOf returns the attempt that ctx belongs to, or nil if there is none.
func (e *engine) attemptOf(ctx context.Context) (*attempt, error) {
	b := wire.BlockOf(ctx)
	if b == nil {
		return nil, nil
	}
	if a, ok := b.(*attempt); ok && a.engine == e {
		return a, nil
	}

	return nil, errForeignTransaction
}

// request sends a request inside the attempt. If its outcome is unknown, the attempt must not commit, whatever the function does
// with the error.
func (a *attempt) request(ctx context.Context, service session.Service, class session.Class, r *protocol.Request) (*protocol.Reply, error) {
	if a.pending.IsClosed() {
		return nil, calling.ErrNotBegun
	}

	r.Block = a.number
	if r.Op.Reads() {
		return a.siloSession.request(ctx, service, class, r)
	}

	var reply *protocol.Reply
	err := a.pending.Run(ctx, func(ctx context.Context) (err error) {
		reply, err = a.siloSession.request(ctx, service, class, r)
		if err != nil && !errors.Is(err, wire.ErrNotExecuted) {
			cause := calling.AbortCause(&wire.CallError{To: r.To, Method: r.Method.Name, Cause: err, Ended: ctx.Err()}, r.Method.Of)
			a.abortCause.CompareAndSwap(nil, &cause) // Keep the first cause: that call's failure may be why the others are cancelled.
		}
		return err
	})
	return reply, err
}

// Atomic implements wire.Engine. The function runs on the caller's goroutine.
func (e *engine) Atomic(ctx context.Context, c wire.Closure) error {
	if enclosing, err := e.attemptOf(ctx); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrAborted, err)
	} else if enclosing != nil {
		return enclosing.pending.Run(ctx, c.Run)
	}

	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	ctx, abandon := context.WithCancel(ctx) // The request must end if the function panics.
	defer abandon()

	// The transaction runs a second time only if the ledger has forgotten this node's client number, the prefix of its transaction
	// ids (ErrClientGone). The next id then gets a new number.
	for renewed := false; ; renewed = true {
		id, err := e.atomic(ctx, c)
		// The error does not give the id to the application, so nobody will ask for its outcome.
		if !wire.AsksAbout(err, id) {
			e.ids.Answer(id) // acknowledges the id, so that the ledger may forget its outcome
		}

		if renewed || !errors.Is(err, wire.ErrClientGone) || !errors.Is(err, wire.ErrAborted) {
			if !c.ReadOnly && (err == nil || wire.AsksAbout(err, id)) {
				wire.RecordChange(ctx)
			}

			e.retries.TransactionFailed(err)
			return err
		}

		e.ids.Gone(id.Client) // Discard the number: this node was idle for a long time. Nothing under that id has taken effect.
	}
}

// atomic runs a transaction under one id.
func (e *engine) atomic(ctx context.Context, c wire.Closure) (id wire.BlockID, err error) {
	sess, err := e.acquireSession(ctx)
	if err != nil {
		return id, fmt.Errorf("beginning a transaction: %w: %w", wire.ErrAborted, err)
	}
	defer sess.endRequest()

	id, err = e.ids.Next(ctx, sess)
	if err != nil {
		return id, abortedError(ctx, "beginning a transaction", err)
	}

	exec := &execution{attempts: make(chan *attempt), done: make(chan struct{})}
	e.executions.Store(id, exec)
	defer e.executions.Delete(id)
	defer close(exec.done)

	var reply *protocol.Reply
	var sessionErr error
	decided := make(chan struct{})
	go func() { // It ends with ctx, also if the function panics.
		defer close(decided)

		r := &protocol.Request{ID: id, Answered: e.ids.Answered(id)} // the ledger may forget the outcomes up to Answered
		if c.ReadOnly {
			r.Op = protocol.Read
		}

		reply, sessionErr = sess.request(ctx, session.ServiceAtomic, session.Calls, r)
	}()

	var lastAttempt uint64
	var funcErr error  // the error of the last attempt
	mayCommit := false // the silo may submit the last attempt
	var cancellations calling.Cancellations
	for {
		select {
		case a := <-exec.attempts:
			if a.number <= lastAttempt { // The attempt was abandoned before it began. Running it would overwrite the transaction's result.
				a.answer <- &protocol.Reply{Status: protocol.Failed}
				continue
			}

			lastAttempt = a.number
			a.siloSession = sess
			mayCommit, funcErr = a.run(ctx, c, &cancellations)
			continue
		case <-decided:
		}

		switch {
		case sessionErr != nil && mayCommit:
			return id, &wire.InDoubt{ID: id}
		case sessionErr != nil:
			return id, abortedError(ctx, fmt.Sprintf("transaction %v", id), sessionErr)
			// The caller gets the function's own error. wire.Undone adds ErrAborted if the cause may be transient.
		case reply.Status == protocol.Failed && funcErr != nil:
			return id, wire.Undone(funcErr)
		case reply.Status == protocol.Failed:
			return id, abortedError(ctx, fmt.Sprintf("transaction %v", id), errors.New("its last attempt was given up"))
		}

		return id, reply.Error
	}
}

// run calls the function, and answers the silo. It returns whether the attempt may commit, and the function's error.
func (a *attempt) run(ctx context.Context, c wire.Closure, cancellations *calling.Cancellations) (mayCommit bool, funcErr error) {
	answer := &protocol.Reply{Status: protocol.Failed}
	defer func() { a.answer <- answer }()
	attemptCtx, cancel := context.WithCancel(ctx)
	unfinished := false
	defer func() {
		// A cancelled call would make the silo retry the transaction. The silo ends unfinished calls itself, and ctx ends with
		// the transaction.
		if !unfinished {
			cancel()
		}
	}()
	defer context.AfterFunc(a.siloCtx, cancel)()
	defer a.pending.Close() // if the function panics

	funcErr = c.Run(wire.WithBlock(attemptCtx, a))
	unfinished = a.pending.Close()
	if unfinished && funcErr == nil && !c.ReadOnly {
		funcErr = calling.ErrUnfinished
	}

	var abortErr error
	if abortCause := a.abortCause.Load(); abortCause != nil {
		abortErr = *abortCause
	}

	// A function that has failed by itself may have cancelled its other calls.
	if final := cancellations.FinalError(funcErr, abortErr); final != nil {
		funcErr = final
	} else {
		answer.Error = abortErr
	}
	if funcErr == nil && ctx.Err() == nil && a.siloCtx.Err() == nil {
		answer.Status = 0 // success
	}
	return answer.Status == 0 && answer.Error == nil, funcErr
}

// abortedError returns the error of a transaction that the silo has definitely not submitted. It strips wire.ErrUnknown and its
// text (WithoutFate) from err: a request may have arrived, but the transaction is not in doubt.
func abortedError(ctx context.Context, operation string, err error) error {
	if errors.Is(err, wire.ErrUnknown) {
		err = errors.New(wire.WithoutFate(err.Error()))
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%v: %w", err, ctx.Err())
	}

	return fmt.Errorf("%s: %w: %w", operation, wire.ErrAborted, err)
}

var errTransactionAbandoned = fmt.Errorf("the client has abandoned the transaction: %w", wire.ErrAborted)

// serveRun is the handler of session.ServiceRun.
func (e *engine) serveRun(ctx context.Context, b []byte) ([]byte, error) {
	r, err := protocol.DecodeRequest(b)
	if err != nil {
		return nil, err
	}

	found, ok := e.executions.Load(r.ID)
	if !ok {
		return nil, errTransactionAbandoned
	}

	exec := found.(*execution)
	a := &attempt{engine: e, id: r.ID, number: r.Block, siloCtx: ctx, answer: make(chan *protocol.Reply, 1)} // capacity one, for the attempt's only answer
	select {
	case exec.attempts <- a:
		return (<-a.answer).Append(nil), nil
	case <-exec.done:
	case <-ctx.Done():
	}

	return nil, errTransactionAbandoned
}
