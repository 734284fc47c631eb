package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Call implements wire.Engine.
func (e *engine) Call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	if around := e.link.config.Outgoing; len(around) > 0 {
		return wire.MakeCall(ctx, around, wire.TurnOf(ctx), to, inv, func(ctx context.Context) error { return e.call(ctx, to, inv) })
	}
	return e.call(ctx, to, inv)
}

// call is a call on its way.
type call struct {
	protocol.Request
	inv wire.Invocation
	// unsure says that the call was sent before, and may have run.
	unsure bool
	// repeated says that this node has sent a call again that changes something. The application knows of no earlier try.
	repeated bool
}

func (e *engine) call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	c := &call{inv: inv, Request: protocol.Request{To: to, Method: inv.Method().Info(), Values: wire.ValuesOf(ctx)}}
	c.Method.Traits = inv.Traits()
	if wire.ConsistencyOf(ctx).Validated {
		c.Op = protocol.ValidatedCall
	}
	if !c.Method.Stream && !c.Method.OneWay && wire.BlockOf(ctx) == nil {
		c.ID, c.Retry = wire.RetryOf(ctx)
		c.unsure = c.Retry
	}
	in, err := e.attemptOf(ctx)
	switch {
	case c.Method.OneWay && wire.BlockOf(ctx) != nil:
		return c.fail(ctx, wire.ErrOneWayInBlock)
	case ctx.Err() != nil && c.unsure:
		return c.fail(ctx, fmt.Errorf("the context had ended: %w", wire.ErrNotExecuted))
	case ctx.Err() != nil:
		return wire.Ended(ctx, to, c.Method.Name)
	case err != nil:
		return c.fail(ctx, err)
	}
	c.Body = inv.AppendArgs(nil)
	if c.Method.OneWay {
		return e.send(ctx, c)
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	if in != nil {
		reply, err := in.ask(ctx, session.ServiceCalls, session.Calls, &c.Request)
		if err != nil {
			return c.fail(ctx, err)
		}
		return c.result(ctx, reply)
	}
	root, err := e.deliver(ctx, c)
	switch {
	case root.IsZero() || wire.AsksAbout(err, root):
	case c.unsure: // Until the earlier execution has surely ended, the ledger has to know that it may not commit.
		time.AfterFunc(defaultTimeout, func() { e.ids.answer(root) })
	default:
		e.ids.answer(root)
	}
	if errors.Is(err, wire.ErrClientGone) {
		e.ids.gone(root.Client)
	}
	return err
}

// deliver makes a call outside of blocks, and returns the id that it had. If the session ends, the call goes on in the
// next one where it surely was not sent, or where running twice does no harm.
func (e *engine) deliver(ctx context.Context, c *call) (root wire.BlockID, _ error) {
	root = c.ID
	var first *line
	for {
		n, err := e.enter(ctx)
		if err != nil {
			return root, c.fail(ctx, err)
		}
		if first == nil {
			first = n
		}
		if n.identity() != first.identity() {
			n.exit()
			return root, c.fail(ctx, fmt.Errorf("the next session is with another cluster or principal: %w", wire.ErrNotExecuted))
		}
		if root.IsZero() && !c.unsure && !c.Method.Stream && !c.Method.OneWay {
			root = e.ids.ofCall(ctx, n)
			c.ID = root
		}
		c.Answered = e.ids.answered(c.ID)
		reply, err := n.ask(ctx, session.ServiceCalls, session.Calls, &c.Request)
		n.exit()
		switch {
		case err == nil:
			return root, c.result(ctx, reply)
		case ctx.Err() != nil || n.isUp():
			return root, c.fail(ctx, err)
		case errors.Is(err, wire.ErrNotExecuted):
		case c.Method.ReadOnly: // What changes nothing needs no id.
			c.unsure, c.ID, c.Retry = true, wire.BlockID{}, false
		case c.Method.Idempotent:
			c.unsure, c.repeated, c.Retry = true, true, !c.ID.IsZero()
		default:
			return root, c.fail(ctx, err)
		}
	}
}

// result reads a reply.
func (c *call) result(ctx context.Context, reply *protocol.Reply) error {
	err := reply.Error
	if reply.Status == protocol.MethodError {
		err = c.inv.DecodeError(reply.Body)
	}
	if own, ok := err.(*wire.CallError); ok && own.To == c.To && !own.PassedOn {
		if c.unsure && errors.Is(own, wire.ErrNotExecuted) && !errors.Is(own, wire.ErrAborted) {
			return c.fail(ctx, fmt.Errorf("%s: %w", own.Detail, own.Cause))
		}
		if c.repeated && refused(own) {
			return c.fail(ctx, fmt.Errorf("it may have run before, and was refused when it was repeated: %s: %w", own.Detail, own.Cause))
		}
	}
	if err != nil || c.Method.OneWay {
		return err
	}
	if err := c.inv.DecodeResult(reply.Body); err != nil {
		return c.fail(ctx, fmt.Errorf("it ran, and its result cannot be decoded here: %v", err))
	}
	return nil
}

// refused says whether err tells the caller that a try was not let in.
func refused(err error) bool {
	return errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrNoSuchKind) || errors.Is(err, wire.ErrIncompatible) || errors.Is(err, wire.ErrCycle)
}

// fail is the error of a call that got no answer of its method. Unless err says that it did not run, it may have.
func (c *call) fail(ctx context.Context, err error) error {
	e := &wire.CallError{To: c.To, Method: c.Method.Name, Cause: err, Ended: ctx.Err()}
	switch notRun := errors.Is(err, wire.ErrNotExecuted); {
	case !notRun:
		e.Cause, e.Call, e.Detail = wire.ErrUnknown, c.ID, err.Error()
	case c.unsure:
		e.Cause, e.Call, e.Detail = wire.ErrUnknown, c.ID, "it may have run before, and was not repeated: "+err.Error()
	}
	return e
}
