package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A call of a grain becomes one request on ServiceCalls, on the caller's goroutine. Inside a transaction it goes over the
// transaction's session, once. Outside, deliver may send it again in the next session, following the rules of package calling.
// One-way calls return early: see oneway.go.
//
// A caller who is told that a call did not run may make it again. So call.earlier remembers whether an earlier attempt may have
// run, and its method Judge then turns "not executed" into wire.ErrUnknown. calling.Retries.Settle lets the ledger forget
// the call's outcome, unless the error tells the application to ask for it.

// Call implements wire.Engine.
func (e *engine) Call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	if interceptors := e.link.config.Outgoing; len(interceptors) > 0 {
		return wire.InterceptOutgoing(ctx, interceptors, e, wire.TurnOf(ctx), to, inv,
			func(ctx context.Context, e wire.Engine, to wire.ID, inv wire.Invocation) error {
				return e.(*engine).call(ctx, to, inv)
			})
	}

	return e.call(ctx, to, inv)
}

// call is a call in progress.
type call struct {
	protocol.Request
	inv     wire.Invocation
	earlier calling.Earlier
}

func (e *engine) call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	c := &call{inv: inv, Request: protocol.Request{To: to, Method: inv.Method().Info(), Values: wire.ValuesOf(ctx)}}
	c.Method.Traits = inv.Traits()
	if wire.ConsistencyOf(ctx).Validated {
		c.Op = protocol.ValidatedCall
	}

	// The application repeats a call with txn.Retry. The call keeps its id, so that its transaction commits once.
	id, err := e.retries.Resolve(ctx, e, to, inv)
	if err != nil {
		return err
	}

	if !id.IsZero() {
		c.ID = id
		c.Retry = true
		c.earlier = calling.Known // an earlier attempt may have run, and the application knows that
	}

	att, err := e.attemptOf(ctx)
	switch {
	case c.Method.OneWay && wire.BlockOf(ctx) != nil:
		return c.fail(ctx, wire.ErrOneWayInBlock)
	case ctx.Err() != nil: // wire.Ended returns the error of a call whose context has ended
		return c.earlier.Judge(wire.Ended(ctx, to, c.Method.Name), to, inv, c.ID)
	case err != nil:
		return c.fail(ctx, err)
	}

	c.Body = inv.AppendArgs(nil)
	if c.Method.OneWay && !wire.IsOrdered(inv.Method()) {
		return recordChange(ctx, c.Method.Traits, e.sendOneWay(ctx, c))
	}

	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	if att != nil {
		reply, err := att.request(ctx, session.ServiceCalls, session.Calls, &c.Request)
		if errors.Is(err, calling.ErrFinished) {
			return &wire.CallError{To: to, Method: c.Method.Name, Cause: err}
		}
		if err != nil {
			return c.fail(ctx, err)
		}

		return c.result(ctx, reply)
	}

	callID, err := e.deliver(ctx, c)
	err = c.earlier.Judge(err, to, inv, c.ID)
	err = e.retries.Settle(ctx, e, e.ids, c.earlier, to, inv, callID, err)

	return recordChange(ctx, c.Method.Traits, err)
}

// recordChange returns err. If a grain's method has made the call, recordChange records that the method may have changed
// something. Silos do not tell sessions whether a call has changed anything.
func recordChange(ctx context.Context, t wire.Traits, err error) error {
	hadNoEffect := errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrAborted) && !t.Idempotent
	if !t.ReadOnly && !t.Stream && !hadNoEffect {
		wire.RecordChange(ctx)
	}
	return err
}

// deliver makes a call outside of a transaction, and returns the id that the call had. If the session ends, the call is sent
// again in the next session, provided that it definitely was not executed, or that running it twice does no harm. The error is
// that of the last attempt.
func (e *engine) deliver(ctx context.Context, c *call) (callID wire.BlockID, _ error) {
	callID = c.ID
	var first *siloSession
	for {
		sess, err := e.acquireSession(ctx)
		if err != nil {
			return callID, c.fail(ctx, err)
		}

		if first == nil {
			first = sess
		}

		// The call and its id belong to one cluster and one principal.
		if sess.Identity() != first.Identity() {
			sess.endRequest()
			return callID, c.fail(ctx, fmt.Errorf("the next session is with another cluster or principal: %w", wire.ErrNotExecuted))
		}

		if callID.IsZero() && c.earlier == calling.None && calling.HasID(ctx, c.Method.Traits) {
			callID = e.ids.OfCall(ctx, sess)
			c.ID = callID
		}

		c.Answered = e.ids.Answered(c.ID) // the ledger may forget the outcomes of the ids up to this one
		reply, err := sess.request(ctx, session.ServiceCalls, session.Calls, &c.Request)
		sess.endRequest()

		switch {
		case err == nil:
			return callID, c.result(ctx, reply)
			// The error was not caused by the end of the session.
		case ctx.Err() != nil || sess.isUp():
			return callID, c.fail(ctx, err)
		case errors.Is(err, wire.ErrNotExecuted): // Send it in the next session.
		// It may have run, and a repetition does no harm.
		case calling.Repeats(calling.WithID(ctx, c.Method.Traits, c.ID), c.Method.Traits):
			c.earlier, c.ID, c.Retry = calling.Again(c.Method.Traits, c.ID)
		default:
			return callID, c.fail(ctx, err)
		}
	}
}

// result decodes a reply into the call's result, or returns its error.
func (c *call) result(ctx context.Context, reply *protocol.Reply) error {
	err := reply.Error
	if reply.Status == protocol.MethodError {
		err = c.inv.DecodeError(reply.Body)
	}

	if err != nil || c.Method.OneWay {
		return err
	}
	if err := c.inv.DecodeResult(reply.Body); err != nil {
		return c.fail(ctx, fmt.Errorf("it ran, and its result cannot be decoded here: %v", err))
	}

	return nil
}

// fail returns the error of an attempt that got no answer from its method. The call may have run, unless err says that it did
// not.
func (c *call) fail(ctx context.Context, err error) error {
	e := &wire.CallError{To: c.To, Method: c.Method.Name, Cause: err, Ended: ctx.Err()}
	if !errors.Is(err, wire.ErrNotExecuted) {
		e.Cause, e.Call, e.Detail = wire.ErrUnknown, c.ID, err.Error()
	}
	return e
}
