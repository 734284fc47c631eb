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

// This file checks the calls that come from other nodes, before they ask for a turn (see serve.go). The silo that a client
// sends a call to overwrites the call's origin, and checks that its ids are the client's. The silo that has the grain asks
// Config.Authorize.

// Client is the sender of a call from outside the silos, as its connection identifies it.
type Client struct{ Addr, Principal string }

// setOrigin notes who has made a call. Client is nil if a silo has sent it. Only silos are believed, so for a client it
// clears the calling grain, the chain, the root of an outer call, the background work and the cause. It also makes the client the
// coordinator of its block, and bounds the block's timestamp, which decides who wounds whom. A call that a silo has
// forwarded keeps the origin that this silo gave it.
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

		if !req.Block.IsPlain() {
			req.Coordinator, req.Block.Timestamp = client.Addr, req.Block.Bounded(time.Now())
		}
		if req.ChangesAt != "" {
			req.ChangesAt = client.Addr
		}
	case !req.Forwarded:
		req.Origin = link.OriginSilo
		req.Principal = ""
	case req.Origin == link.OriginClient && !req.Values.Origin().Direct:
		// A silo of an earlier release does not say how the client is connected. A session is trusted less.
		req.Values = req.Values.From(wire.Origin{Principal: req.Principal, Client: true, Session: true, Direct: true})
	}

	req.Values = req.Values.WithClaims(req.Claims)

	// The background work of a silo of release 0.5 names no cause.
	if req.Caused || req.Background != nil {
		req.Values = req.Values.WithCause(req.CausePosition)
	}
}

// clientValues is sent.From(o). Most clients send no values, and values never change. So the calls of a principal share them.
func (h *Host) clientValues(sent *wire.Values, o wire.Origin) *wire.Values {
	if sent != nil {
		return sent.From(o)
	}

	last := h.lastClient.Load()
	if last.Origin() != o {
		last = sent.From(o)
		h.lastClient.Store(last)
	}

	return last
}

// authorize asks Config.Authorize whether a client's call may run. Only the silo that has the grain asks, because another
// may be of a build that does not know the method. Reply and refused are nil if the call may run here. Refused says that
// this silo does not serve the grain. Calls that silos have made are not checked. OriginUnsaid marks a call that a silo of
// the first release has forwarded, without saying whose it is.
func (h *Host) authorize(ctx context.Context, req *link.CallRequest, kind wire.Kind,
	called wire.Handler, method string) (reply *link.CallReply, refused error) {
	if h.Authorize == nil || req.Origin == link.OriginSilo || h.faults.trustForwarded.On() && req.Forwarded {
		return nil, nil
	}

	byGrain := req.By.Kind != "" || len(req.Chain) > 0 // clients cannot say so
	if req.Origin == link.OriginUnsaid && byGrain {
		return nil, nil
	}

	// If the slot is moving, the call still goes to the gate, so that its block can wound the younger blocks there.
	if _, refused := h.ownership.grantFor(req.To); refused != nil && !isMoving(refused) && !h.isWorker(req.To) {
		return nil, refused
	}
	if req.Origin == link.OriginUnsaid {
		// A silo of the first release has forwarded the call, and does not say whose it is. The caller shall come here directly.
		return &link.CallReply{Status: link.StatusNotOwner, Number: h.ownership.newest().Number, Holder: h.Addr}, nil
	}

	asked := &wire.Asked{
		Origin: req.Values.Origin(), Written: req.Values.Written(), InBlock: !req.Block.IsPlain(), Kind: kind, Method: called, Args: req.Args,
		Claims: req.Claims,
	}

	switch err := h.Authorize(wire.Asking(ctx, asked), wire.Access{Principal: req.Principal, Grain: req.To, Method: method}); {
	case err == nil:
		return nil, nil
	case asked.Doubt.Load() && errors.Is(err, wire.ErrNotExecuted): // a read of the hook has failed, so the call may be tried again
		return &link.CallReply{Status: link.StatusRefused, Detail: err.Error()}, nil
	default:
		return &link.CallReply{Status: link.StatusDenied, Detail: err.Error()}, nil
	}
}

// refuseForeignID refuses a client's call if its id, or that of its block, belongs to another principal. Otherwise it
// returns nil. An id is a client number and a sequence number, and a retry with an id is answered with the reply that is
// stored under it. Only the silo that the client has sent the call to asks.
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
