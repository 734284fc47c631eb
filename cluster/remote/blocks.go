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

// The silo coordinates a block, and this node runs its function. atomic sends one request, which stays open until the block
// has ended. For each attempt the silo asks back, and serveRun hands that to the goroutine that has called Atomic. The silo
// submits the attempt only if the answer says that the function went well. So a block whose session ends is in doubt only
// after such an answer.

// execution is one block from its first attempt to its end.
type execution struct {
	attempts chan *attempt // to the goroutine that has called Atomic
	over     chan struct{} // closed when that goroutine takes no more attempts
}

// attempt is one execution of a block's function. It is what contexts inside the block carry.
type attempt struct {
	engine      *engine
	siloSession *siloSession
	id          wire.BlockID
	number      uint64          // the silo's; later attempts have higher ones
	wanted      context.Context // ends when the silo gives the attempt up
	answer      chan *protocol.Reply
	abortCause  atomic.Pointer[error] // set when a request's fate is unknown, so that the attempt must not commit
	pending     calling.Pending
}

// BlockID implements wire.Block.
func (a *attempt) BlockID() wire.BlockID { return a.id }

var errForeignBlock = fmt.Errorf("the atomic block was begun at another node. Use the client that has begun it: %w: %w",
	wire.ErrOutsideBlock, wire.ErrNotExecuted)

// attemptOf returns the attempt that ctx is inside of; nil for none.
func (e *engine) attemptOf(ctx context.Context) (*attempt, error) {
	b := wire.BlockOf(ctx)
	if b == nil {
		return nil, nil
	}
	if a, ok := b.(*attempt); ok && a.engine == e {
		return a, nil
	}

	return nil, errForeignBlock
}

// ask makes a request inside the attempt. If its fate is unknown, the attempt must not commit, whatever the function
// makes of the error.
func (a *attempt) ask(ctx context.Context, service session.Service, class session.Class, r *protocol.Request) (*protocol.Reply, error) {
	if a.pending.IsClosed() {
		return nil, calling.ErrNotBegun
	}

	r.Block = a.number
	if r.Op.Reads() {
		return a.siloSession.ask(ctx, service, class, r)
	}

	var reply *protocol.Reply
	err := a.pending.Run(ctx, func(ctx context.Context) (err error) {
		reply, err = a.siloSession.ask(ctx, service, class, r)
		if err != nil && !errors.Is(err, wire.ErrNotExecuted) {
			cause := calling.AbortCause(&wire.CallError{To: r.To, Method: r.Method.Name, Cause: err, Ended: ctx.Err()}, r.Method.Of)
			a.abortCause.CompareAndSwap(nil, &cause) // The first loss may be why the other calls are cancelled.
		}
		return err
	})
	return reply, err
}

// Atomic implements wire.Engine. The function runs on the caller's goroutine.
func (e *engine) Atomic(ctx context.Context, c wire.Closure) error {
	if in, err := e.attemptOf(ctx); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrAborted, err)
	} else if in != nil {
		return in.pending.Run(ctx, c.Run)
	}

	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	ctx, abandon := context.WithCancel(ctx) // The request must end if the function panics.
	defer abandon()

	// The block is tried a second time only if the ledger has forgotten this node's number (ErrClientGone). The next id gets
	// a new one.
	for renewed := false; ; renewed = true {
		id, err := e.atomic(ctx, c)
		// The error does not give the id to the application, so nobody will ask for its outcome.
		if !wire.AsksAbout(err, id) {
			e.ids.Answer(id)
		}

		if renewed || !errors.Is(err, wire.ErrClientGone) || !errors.Is(err, wire.ErrAborted) {
			if !c.ReadOnly && (err == nil || wire.AsksAbout(err, id)) {
				wire.RecordChange(ctx)
			}

			e.retries.TransactionFailed(err)
			return err
		}

		e.ids.Gone(id.Client) // This node was quiet for long. Nothing under that id has taken effect.
	}
}

// atomic runs a block under one id.
func (e *engine) atomic(ctx context.Context, c wire.Closure) (id wire.BlockID, err error) {
	n, err := e.enter(ctx)
	if err != nil {
		return id, fmt.Errorf("beginning an atomic block: %w: %w", wire.ErrAborted, err)
	}
	defer n.exit()

	id, err = e.ids.Next(ctx, n)
	if err != nil {
		return id, aborted(ctx, "beginning an atomic block", err)
	}

	x := &execution{attempts: make(chan *attempt), over: make(chan struct{})}
	e.blocks.Store(id, x)
	defer e.blocks.Delete(id)
	defer close(x.over)

	var reply *protocol.Reply
	var lost error
	decided := make(chan struct{})
	go func() { // It ends with ctx, also if the function panics.
		defer close(decided)

		r := &protocol.Request{ID: id, Answered: e.ids.Answered(id)}
		if c.ReadOnly {
			r.Op = protocol.Read
		}

		reply, lost = n.ask(ctx, session.ServiceAtomic, session.Calls, r)
	}()

	var last uint64
	var failed error   // of the last attempt
	mayCommit := false // the silo may submit the last attempt
	var cancellations calling.Cancellations
	for {
		select {
		case a := <-x.attempts:
			if a.number <= last { // It was given up before it began. Running it would replace the block's value.
				a.answer <- &protocol.Reply{Status: protocol.Failed}
				continue
			}

			last = a.number
			a.siloSession = n
			mayCommit, failed = a.run(ctx, c, &cancellations)
			continue
		case <-decided:
		}

		switch {
		case lost != nil && mayCommit:
			return id, &wire.InDoubt{ID: id}
		case lost != nil:
			return id, aborted(ctx, fmt.Sprintf("atomic block %v", id), lost)
		// The caller gets the function's own error. Undone adds ErrAborted if the cause may pass.
		case reply.Status == protocol.Failed && failed != nil:
			return id, wire.Undone(failed)
		case reply.Status == protocol.Failed:
			return id, aborted(ctx, fmt.Sprintf("atomic block %v", id), errors.New("its last attempt was given up"))
		}

		return id, reply.Error
	}
}

// run calls the function, and answers the silo. It returns whether the attempt may commit, and the function's error.
func (a *attempt) run(ctx context.Context, c wire.Closure, cancellations *calling.Cancellations) (mayCommit bool, failed error) {
	answer := &protocol.Reply{Status: protocol.Failed}
	defer func() { a.answer <- answer }()
	inside, cancel := context.WithCancel(ctx)
	unfinished := false
	defer func() {
		// A cancelled call would make the silo retry the transaction. The silo ends unfinished calls itself, and ctx ends with the block.
		if !unfinished {
			cancel()
		}
	}()
	defer context.AfterFunc(a.wanted, cancel)()
	defer a.pending.Close() // if the function panics

	failed = c.Run(wire.WithBlock(inside, a))
	unfinished = a.pending.Close()
	if unfinished && failed == nil && !c.ReadOnly {
		failed = calling.ErrUnfinished
	}

	var lost error
	if abortCause := a.abortCause.Load(); abortCause != nil {
		lost = *abortCause
	}

	// A function that has failed by itself may have cancelled its other calls.
	if final := cancellations.FinalError(failed, lost); final != nil {
		failed = final
	} else {
		answer.Error = lost
	}
	if failed == nil && ctx.Err() == nil && a.wanted.Err() == nil {
		answer.Status = 0 // success
	}
	return answer.Status == 0 && answer.Error == nil, failed
}

// aborted returns the error of a block that the silo surely has not submitted. It strips wire.ErrUnknown from err: a request
// may have arrived, but the block is not in doubt.
func aborted(ctx context.Context, what string, err error) error {
	if errors.Is(err, wire.ErrUnknown) {
		err = errors.New(wire.WithoutFate(err.Error()))
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%v: %w", err, ctx.Err())
	}

	return fmt.Errorf("%s: %w: %w", what, wire.ErrAborted, err)
}

var errBlockOver = fmt.Errorf("the client has given the block up: %w", wire.ErrAborted)

// serveRun is the handler of session.ServiceRun.
func (e *engine) serveRun(ctx context.Context, b []byte) ([]byte, error) {
	r, err := protocol.DecodeRequest(b)
	if err != nil {
		return nil, err
	}

	found, ok := e.blocks.Load(r.ID)
	if !ok {
		return nil, errBlockOver
	}

	x := found.(*execution)
	a := &attempt{engine: e, id: r.ID, number: r.Block, wanted: ctx, answer: make(chan *protocol.Reply, 1)} // one: its only answer
	select {
	case x.attempts <- a:
		return (<-a.answer).Append(nil), nil
	case <-x.over:
	case <-ctx.Done():
	}

	return nil, errBlockOver
}
