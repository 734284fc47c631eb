package gateway

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// Errors may have details that a session must not see: the values of panics, the addresses of silos, the value of a counter. Each
// message that leaves for a session passes through one of these functions. They find the errors in the message, and package
// conceal decides what to hide. API sessions get complete errors, and Silo.API passes those through Reception.Shown.

// encodeRedacted encodes the reply to a client, and redacts the details in its errors.
func (c *client) encodeRedacted(ctx context.Context, service session.Service, r *protocol.Request, reply protocol.Reply) []byte {
	f := c.node.errors

	// The body of a call's reply may have errors too: the method's own, those among an iterator's elements, or those of a
	// saga's runs.
	switch {
	case service != session.ServiceCalls:
	case reply.Status == protocol.MethodError:
		reply.Body = f.Error(reply.Body)
	case c.traitsOf(r).Stream:
		reply.Body = f.Batch(reply.Body)
	case strings.HasPrefix(r.To.Kind(), txn.SagaPrefix):
		reply.Body = f.Runs(reply.Body)
	}

	if reply.Error == nil {
		return reply.Append(nil)
	}

	filter := f.Error

	// A crdt.NoRights reveals how far a bounded counter can still be decremented. Only a node that may read the counter learns
	// that.
	if c.maySeeCounter(ctx, r, reply.Error) {
		filter = f.OfReadable
	} else if noRights, ok := errors.AsType[*crdt.NoRights](reply.Error); ok && c.node.AuthorizeRead != nil {
		reply.Error = replacedError{reply.Error, &crdt.NoRights{Want: noRights.Want}}
	}

	// Leave out the addresses of the silos that lack the variable.
	if lacking, ok := errors.AsType[*wire.NotEverywhere](reply.Error); ok && f != nil {
		reply.Error = replacedError{reply.Error, &wire.NotEverywhere{Variable: lacking.Variable}}
	}

	// The number of the field Error of protocol.Reply.
	const errorField = 2
	return conceal.Field(reply.Append(nil), errorField, filter)
}

// replacedError wraps an error, and makes errors.As find the replacement instead of the original error of the same type.
type replacedError struct {
	error
	replacement error
}

func (r replacedError) Unwrap() []error { return []error{r.replacement, r.error} }

// traitsOf returns the traits of the method that a request calls. It trusts the request only if this build lacks the method.
func (c *client) traitsOf(r *protocol.Request) wire.Traits {
	if k := c.silo.Kinds[r.To.Kind()].Grain(); k != nil && k.Method(r.Method.Number) != nil {
		return k.Method(r.Method.Number).Info().Traits
	}
	return r.Method.Traits
}

// maySeeCounter reports whether a write has failed because a bounded counter cannot be decremented that far, and the node may
// read that counter.
func (c *client) maySeeCounter(ctx context.Context, r *protocol.Request, err error) bool {
	return r.Op == protocol.Mutate && errors.As(err, new(*crdt.NoRights)) && c.node.MayRead(ctx, wire.Reading{Variable: r.To}) == nil
}

// encodeRedacted encodes a message about a view, and redacts the details in its errors.
func (g *viewSession) encodeRedacted(m *exchange.Message) []byte {
	own := *m // copied, because viewSubscription.send compares m.Failure with that of its next message
	own.Failure, own.Denied = g.errors.Operator(m.Failure), g.errors.Text(m.Denied)
	return own.Encode()
}

// redact hides the details in the reasons of a message to a device.
func (d *deviceSession) redact(m *device.Message) {
	f := d.node.errors
	redactAll := func(problems []device.Problem) {
		for i := range problems {
			problems[i].Reason = f.Text(problems[i].Reason)
		}
	}

	redactAll(m.Revoked)
	m.Failed = f.Text(m.Failed)
	if m.Fetched != nil {
		redactAll(m.Fetched.Problems)
	}
	if m.Listed != nil {
		m.Listed.Reason = f.Text(m.Listed.Reason)
	}

	for i := 0; m.Handed != nil && i < len(m.Handed.Sequences); i++ {
		a := &m.Handed.Sequences[i]
		a.Reason, a.Receipt.Refusals = f.Text(a.Reason), slices.Clone(a.Receipt.Refusals) // receipts share their slices
		for j, r := range a.Receipt.Refusals {
			a.Receipt.Refusals[j].Reason = f.Text(r.Reason)
		}
	}
}
