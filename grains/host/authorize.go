package host

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file checks the calls that come from other nodes, before they ask for a turn (see serve.go). The silo that receives a call
// from a client overwrites the call's origin, and checks that the call's ids belong to that client. The silo that hosts the grain
// calls Config.Authorize.

// Client is the sender of a call from outside the silos, as its connection identifies it.
type Client struct{ Addr, Principal string }

// setOrigin records who made a call. client is nil if a silo sent the call. Only silos are trusted, so for a client it clears the
// calling grain, the chain of waiting turns, the id of an enclosing call, the background work, and the commit that caused that
// work (wire.Cause). It also makes the client the coordinator of its transaction, and clamps the transaction's timestamp, which is
// its priority in wound-wait deadlock prevention. A forwarded call keeps the origin that the forwarding silo gave it.
func (h *Host) setOrigin(req *link.CallRequest, client *Client) {
	switch {
	case client != nil:
		req.By = view.Grant{}
		req.Chain = nil
		req.Within = commit.Attempt{}
		req.Background = nil
		req.Caused = false
		req.CausePosition = 0
		req.Origin = link.OriginClient
		req.Principal = client.Principal
		req.Claims = nil
		req.Values = h.clientValues(req.Values, wire.Origin{Principal: client.Principal, Client: true, Direct: true})

		if !req.Block.IsPlain() { // the call is in a transaction
			req.Coordinator, req.Block.Timestamp = client.Addr, req.Block.Bounded(time.Now())
		}
		if req.ChangesAt != "" {
			req.ChangesAt = client.Addr
		}
	case !req.Forwarded:
		req.Origin = link.OriginSilo
		req.Principal = ""
	case req.Origin == link.OriginClient && !req.Values.Origin().Direct:
		// A silo of an earlier release does not report how the client is connected. Assume a user's session
		// (wire.Origin.Session), which is trusted less.
		req.Values = req.Values.From(wire.Origin{Principal: req.Principal, Client: true, Session: true, Direct: true})
	}

	req.Values = req.Values.WithClaims(req.Claims)

	// The background work of a silo of release 0.5 carries no wire.Cause.
	if req.Caused || req.Background != nil {
		req.Values = req.Values.WithCause(req.CausePosition)
	}
}

// clientValues returns sent.From(o). Most clients send no values, and values are immutable, so consecutive calls of one principal
// share the result.
func (h *Host) clientValues(sent *wire.Values, o wire.Origin) *wire.Values {
	if sent != nil {
		return sent.From(o)
	}

	last := h.lastClientValues.Load()
	if last.Origin() != o {
		last = sent.From(o)
		h.lastClientValues.Store(last)
	}

	return last
}

// authorize asks Config.Authorize whether a client's call may run. Only the silo that hosts the grain asks, because another silo
// may run a build that does not know the method. Both results are nil if the call may run here. refused is set if this silo does
// not serve the grain. Calls that silos have made are not checked. OriginUnsaid marks a call that a silo of release 0.1 has
// forwarded without its origin.
func (h *Host) authorize(ctx context.Context, req *link.CallRequest, kind wire.Kind,
	called wire.Handler, method string) (reply *link.CallReply, refused error) {
	if h.Authorize == nil || req.Origin == link.OriginSilo || h.faults.trustForwarded.On() && req.Forwarded {
		return nil, nil
	}

	byGrain := req.By.Kind != "" || len(req.Chain) > 0 // clients cannot claim this
	if req.Origin == link.OriginUnsaid && byGrain {
		return nil, nil
	}

	// If the slot is moving, the call still goes to the scheduler, so that its transaction can wound the younger transactions there.
	if _, refused := h.ownership.grantFor(req.To); refused != nil && !isMoving(refused) && !h.isWorker(req.To) {
		return nil, refused
	}
	if req.Origin == link.OriginUnsaid {
		// A silo of release 0.1 has forwarded the call without its origin. Tell the caller to call this silo directly.
		return &link.CallReply{Status: link.StatusNotOwner, Number: h.ownership.newestMembership().Number, Holder: h.Addr}, nil
	}

	hookRequest := &wire.Asked{
		Origin: req.Values.Origin(), Written: req.Values.Written(), InBlock: !req.Block.IsPlain(), Kind: kind, Method: called, Args: req.Args,
		Claims: req.Claims,
	}

	switch err := h.Authorize(wire.Asking(ctx, hookRequest), wire.Access{Principal: req.Principal, Grain: req.To, Method: method}); {
	case err == nil:
		return nil, nil
	case hookRequest.Doubt.Load() && errors.Is(err, wire.ErrNotExecuted): // a read by the Authorize hook has failed, so the call may be retried
		return &link.CallReply{Status: link.StatusRefused, Detail: err.Error()}, nil
	default:
		return &link.CallReply{Status: link.StatusDenied, Detail: err.Error()}, nil
	}
}

// refuseForeignID refuses a client's call if its id, or the id of its transaction, belongs to another principal. Otherwise it
// returns nil. An id consists of the number of the node that issued it (wire.BlockID.Client) and a sequence number, and a retry
// is answered with the reply that is stored under its id. Only the silo that receives the call from the client makes this check.
func (h *Host) refuseForeignID(ctx context.Context, req *link.CallRequest, client *Client) *link.CallReply {
	if client == nil || h.MayUse == nil {
		return nil
	}

	for _, number := range [...]uint64{req.Root.Client, req.Block.Attempt.ID.Client} {
		if number == 0 {
			continue
		}

		switch err := h.MayUse(ctx, client.Principal, number); {
		case errors.Is(err, wire.ErrNotExecuted):
			return &link.CallReply{Status: link.StatusRefused, Detail: err.Error()}
		case err != nil:
			return &link.CallReply{Status: link.StatusDenied, Detail: err.Error()}
		}
	}

	return nil
}

func isMoving(refused error) bool {
	r, ok := refused.(*view.Refusal)
	return ok && r.Reason == view.Moving
}
