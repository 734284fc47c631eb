package gateway

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// call routes the call of a node (a client or a device) to the silo that has the grain, marked as relayed for the node's principal.
// That silo asks Authorize, because it knows the method. guardedCall has already run this silo's own checks.
func (c *client) call(ctx context.Context, r *protocol.Request) protocol.Reply {
	// In is the transaction's attempt, or nil outside of transactions. Written lets the hooks of the grain's silo see the node's
	// own writes.
	options := link.Calling{
		In:  link.BranchOf(wire.BlockOf(ctx)),
		For: &link.Relay{Principal: c.node.Principal, Claims: c.node.claims.Load(), Written: c.node.written.all(), Serve: c.silo.ServeCall},
	}

	options.For.ServeRequest = c.silo.ServeRequest
	if v := c.node.apiSession; v != nil {
		options.For.Serve = v.serve
		options.For.ServeRequest = v.serveRequest
	}

	refuse := func(cause error, detail string) protocol.Reply {
		return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: cause, Detail: detail}}
	}
	if options.In != nil && r.Method.OneWay {
		return refuse(wire.ErrOneWayInBlock, "")
	}

	// A call outside of transactions may have an id, so that it commits only once if it is retried. The id must belong to the
	// principal. Root is that id, and Answered the sequence number up to which the ledger may forget the outcomes of earlier calls.
	if options.In == nil && r.ID.Client != 0 {
		if err := c.silo.MayUse(ctx, c.node.Principal, r.ID.Client); errors.Is(err, wire.ErrDenied) {
			return refuse(wire.ErrDenied, reasonOf(err))
		} else if err != nil {
			return refuse(wire.ErrNotExecuted, err.Error())
		}

		options.Root = r.ID
		options.Retry = r.Retry
		options.Answered = r.Answered
	}

	if r.Op == protocol.ValidatedCall {
		ctx = withConsistency(ctx, wire.Consistency{Validated: true})
	}

	m := r.Method
	inv := &relayedCall{args: r.Body, method: wire.Method[struct{}, struct{}]{Number: m.Number, Name: m.Name, Traits: m.Traits, Of: m.Of}}
	err := c.silo.Router.Call(wire.WithValues(calling.WithID(ctx, m.Traits, options.Root), r.Values), c.silo.Self, r.To, inv, options)

	// The method's own error is forwarded in encoded form, because its type may be known only to the client.
	if err != nil && err == inv.failure {
		return protocol.Reply{Status: protocol.MethodError, Body: inv.result}
	}

	return protocol.Reply{Error: err, Body: inv.result}
}

// relayedCall is a call whose arguments, result and error stay encoded. This silo may not know its interface.
type relayedCall struct {
	method       wire.Method[struct{}, struct{}]
	args, result []byte
	failure      error // what result decodes to, if that is an error
}

func (r *relayedCall) Method() wire.Handler       { return &r.method }
func (r *relayedCall) Traits() wire.Traits        { return r.method.Traits }
func (r *relayedCall) AppendArgs(b []byte) []byte { return append(b, r.args...) }

// Run is never called: this silo serves a relayed call from its encoded arguments too.
func (r *relayedCall) Run(context.Context, any) error { return wire.ErrUnsupported }

func (r *relayedCall) DecodeResult(b []byte) error {
	r.result = b
	return nil
}

func (r *relayedCall) DecodeError(b []byte) error {
	r.result, r.failure = b, wire.DecodeError(b, nil)
	return r.failure
}
