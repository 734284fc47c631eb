package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves the calls that arrive encoded from other nodes. serveAndEncode determines who has made the request
// (authorize.go). serve checks the kind, the build (version.go) and the caller's permissions, runs the call with Host.tryCall,
// and turns the outcome into a status. If another silo has the grain, serveAndEncode forwards the call once, or replies with the
// address of that silo.
//
// The status tells the caller whether the method may have run. So a call is only refused if it has certainly not run (the outcome
// notRun), and any doubt becomes StatusUnknown. ranEarlier means that the call is a retry, and that the outcome of its
// transaction was looked up instead. The reply to a transaction's call also carries the attempt's read and write sets (records)
// and, if the attempt can no longer commit, the reason.

// Serve runs a call that came from another silo, or forwards it once to the silo that has the grain. It is the handler of
// link.ServiceCalls. Calls from clients go to ServeClient instead.
func (h *Host) Serve(ctx context.Context, payload []byte) ([]byte, error) {
	return decodeAndServe(ctx, h, payload, nil)
}

// ServeRequest is Serve for a call that this silo relays to itself, and has not encoded.
func (h *Host) ServeRequest(ctx context.Context, request link.CallRequest) ([]byte, error) {
	s := callBufferPool.Get().(*callBuffers)
	s.req = request

	// An activation keeps its key, which may be a substring of a long URL, so copy it.
	s.req.To = wire.NewID(request.To.Kind(), strings.Clone(request.To.Key()))

	return serveAndEncode(ctx, h, s, len(request.Args), nil)
}

// ServeClient is Serve for a client's call. It ignores any claim that a grain makes the call, or waits for it.
func (h *Host) ServeClient(ctx context.Context, c Client, payload []byte) ([]byte, error) {
	return decodeAndServe(ctx, h, payload, &c)
}

// callBuffers is the memory that one call from another node needs here. It is reused once the reply is encoded. The buffers of a
// one-way call are not reused, because the call may still be running then.
type callBuffers struct {
	req   link.CallRequest
	call  encodedCall
	reply link.CallReply
}

// callBufferPool has the buffers that no call uses. None keeps more than maxScratch bytes of a result.
var callBufferPool = sync.Pool{New: func() any { return new(callBuffers) }}

const maxScratch = 64 << 10

func decodeAndServe(ctx context.Context, h *Host, payload []byte, client *Client) ([]byte, error) {
	s := callBufferPool.Get().(*callBuffers)
	if err := s.req.Decode(payload); err != nil {
		return nil, fmt.Errorf("a call: %w", err)
	}

	return serveAndEncode(ctx, h, s, len(payload), client)
}

// serveAndEncode serves the call s.req, which has size bytes, and encodes the reply. client is the sender, or nil for a silo.
func serveAndEncode(ctx context.Context, h *Host, s *callBuffers, size int, client *Client) ([]byte, error) {
	req := &s.req
	if refusal := h.refuseLongKey(req, client); refusal != nil {
		return refusal.Append(nil), nil
	}

	h.setOrigin(req, client)
	ctx = wire.WithValues(ctx, req.Values)
	if req.Background != nil {
		release, ok := h.background.enter(req, size, max(h.Calls/2, 1))
		if !ok {
			full := link.CallReply{
				Status: link.StatusOverloaded,
				Detail: "the background work of other silos has reached its limit of Config.Calls, or of the bytes that the silo serves",
			}
			return full.Append(nil), nil
		}
		defer release()

		ctx = wire.WithoutDeadline(ctx)
		if len(req.Series) > 0 {
			req.Background.Series = &wire.Series{Args: req.Series}
		}
	}

	var reply *link.CallReply
	var refused error

	// If the id is refused, reply holds the refusal, and there is nothing more to do.
	reply = h.refuseForeignID(ctx, req, client)
	if reply != nil {
	} else if req.OneWay && req.Block.IsPlain() { // IsPlain: outside of transactions
		reply, refused = h.acceptOneWay(ctx, s)
	} else {
		reply, refused = h.serve(ctx, s, nil)
		if len(h.Incoming) == 0 { // an interceptor could still use the call after it has returned
			defer s.recycle()
		}
	}

	if refused != nil {
		if holder, ok := h.forwardTarget(refused, req); ok {
			if b, ok := h.forward(ctx, holder, req); ok {
				return b, nil
			}
		}

		reply = refusalReply(refused)
	}

	b := reply.Append(nil)
	if len(b) > h.Limit {
		reply.Status = link.StatusResultLost
		reply.Result = nil
		reply.Error = nil
		reply.Detail = fmt.Sprintf("it ran, and its reply of %d bytes is over the limit of %d", len(b), h.Limit)
		b = reply.Append(nil)
	}

	return b, nil
}

// recycle puts the buffers back into the pool.
func (s *callBuffers) recycle() {
	scratch := s.call.scratch
	if cap(scratch) > maxScratch {
		scratch = nil
	}

	*s = callBuffers{call: encodedCall{scratch: scratch[:0]}}
	callBufferPool.Put(s)
}

// forwardTarget returns the silo that a refused call is forwarded to, if any.
func (h *Host) forwardTarget(refused error, req *link.CallRequest) (view.Member, bool) {
	if req.Background != nil { // its caller must know which silo runs the delivery, to query that silo about it
		return view.Member{}, false
	}
	return h.Standing().Forward(refused, req.Forwarded && !h.faults.forwardAgain.On())
}

// forward forwards a call to the silo that holds the grain. ok is false if the call certainly did not get there. The caller is
// then told where the grain is, and calls it directly.
func (h *Host) forward(ctx context.Context, holder view.Member, req *link.CallRequest) (reply []byte, ok bool) {
	req.Forwarded = true
	b, err := h.Router.Peers.Node.RequestPeer(ctx, actor.Peer{Addr: holder.Addr, Silo: true}, h.Router.Peers.Service, req.Append(nil))
	switch {
	case err == nil:
		return b, true
	case link.Fate(err) == wire.ErrNotExecuted: // Fate classifies the error by whether the request may have run
		return nil, false
	}

	unknown := link.CallReply{Status: link.StatusUnknown, Detail: "forwarded to silo " + holder.Addr + ": " + err.Error()}
	return unknown.Append(nil), true
}

// refusalReply returns the reply to a call that this silo does not serve.
func refusalReply(err error) *link.CallReply {
	reply := &link.CallReply{Status: link.StatusRefused, Detail: err.Error()}
	switch err := err.(type) {
	case *view.StaleToken:
		reply.Status = link.StatusStale
	case *view.Refusal:
		reply.Number = err.View
		switch err.Reason {
		case view.Elsewhere:
			reply.Status = link.StatusNotOwner
			reply.Holder = err.Holder.Addr
			reply.Detail = ""
		case view.NoLease:
			reply.Status = link.StatusNoLease
		case view.Starting, view.Unplaced: // the silo becomes ready without a newer membership
		default:
			reply.Status = link.StatusMoving
		}
	}

	return reply
}

// encodedCall is the runner of a call whose arguments came encoded.
type encodedCall struct {
	method       wire.Handler
	args, result []byte
	scratch      []byte             // a reusable buffer for the result
	badArguments *wire.BadArguments // why the method was not called
}

// Run implements runner. The error is an *encodedError.
func (s *encodedCall) Run(ctx context.Context, impl any) (err error) {
	s.result, err = s.method.Serve(ctx, impl, s.args, s.scratch[:0])
	if cap(s.result) > cap(s.scratch) {
		s.scratch = s.result
	}

	if err == nil {
		return nil
	}

	s.badArguments, _ = err.(*wire.BadArguments)
	return s.fail(err)
}

// fail encodes a method's error. That happens within the turn, where a panic counts as the method's: the error's own
// methods may panic.
func (s *encodedCall) fail(err error) error {
	return &encodedError{err, wire.AppendMethodError(nil, err, s.method.ErrorTable())}
}

// encodedError is the error of an encodedCall, in two forms: as interceptors see it, and encoded for the reply.
type encodedError struct {
	error
	encoded []byte
}

func (f *encodedError) Unwrap() error { return f.error }

// tryWithSuccessors is Host.tryCall for a call from another node. If the activation ends before the call's turn, the next
// activation can serve the call sooner than its caller would retry. So the call is refused only if a deactivation takes long, or
// several follow each other.
func tryWithSuccessors(ctx context.Context, h *Host, target wire.ID, kind *wire.GrainKind, r *request) (callOutcome, error) {
	const maxSuccessors = 3

	for successors := 0; ; successors++ {
		a, v, err := h.tryCall(ctx, target, kind, r)
		if v != notRun || err != errEnded || successors == maxSuccessors {
			return v, err
		}

		// After an erasure, only the sender knows whether its event still exists.
		if r.background != nil && a.scheduler.isKilled() {
			return v, err
		}

		if !h.awaitSuccessor(ctx, a) || r.branch != nil && r.branch.Err() != nil {
			return v, err
		}
	}
}

// serve runs the call s.req. It calls onAdmitted, unless that is nil, when the call has the turn or waits for it. refused is a
// *view.Refusal or a *view.StaleToken, and means that the call was not executed because a slot has another holder. The reply may
// be a part of s.
func (h *Host) serve(ctx context.Context, s *callBuffers, onAdmitted func()) (_ *link.CallReply, refused error) {
	req := &s.req
	refuse := func(s link.Status, detail string) *link.CallReply { return &link.CallReply{Status: s, Detail: detail} }
	if h.draining.Load() {
		return refuse(link.StatusRefused, "the silo is stopping"), nil
	}

	kind, ok := h.Kinds[req.To.Kind()]
	if !ok || kind.Grain() == nil {
		return refuse(link.StatusNoKind, "silo "+h.Addr+" was not given it: add the Grains() of its package to Config.Grains of every silo"), nil
	}

	method := kind.Grain().Method(req.Method)
	if reply := h.refuseOtherBuild(req, kind.Grain(), method); reply != nil {
		if _, refused := h.ownership.grantFor(req.To); refused != nil {
			return nil, refused // the silo that has the grain may be of another build
		}
		return reply, nil
	}

	info := method.Info()

	// Some calls are forbidden to clients whatever the rules are (GrainKind.Closed), and a client's arguments must not take too
	// much memory when they are decoded.
	if req.Origin == link.OriginClient {
		if err := kind.Grain().Closed(info.Number, req.Args); err != nil {
			return refuse(link.StatusDenied, err.Error()), nil
		}
		if req.Values.Origin().Session && wire.NamesOtherKind(req.Args) {
			return refuse(link.StatusDenied,
				"a session cannot pass a reference whose grain is of another kind than the declared one. Declare the grain's own interface"), nil
		}
		if err := wire.WeighCall(kind, info.Number, req.Args, meter.For(h.Limit)); err != nil {
			return &link.CallReply{Status: link.StatusError, Error: wire.AppendError(nil, err, nil)}, nil
		}
	}

	// checkedMethod is the method that the rules are checked for. For a call that sets a reminder or stores a durable call, that is the
	// method which would run later.
	checkedMethod, err := kind.Grain().Subject(method, req.Args)
	if err != nil {
		return refuse(link.StatusNoMethod, err.Error()), nil
	}
	if reply, refused := h.authorize(ctx, req, kind, method, checkedMethod); reply != nil || refused != nil {
		return reply, refused
	}
	if reply, refused := h.authorizeStored(ctx, req, kind, method); reply != nil || refused != nil {
		return reply, refused
	}

	served := &s.call
	served.method = method
	served.args = req.Args
	r := request{
		chain: req.Chain, root: req.Root, retry: req.Retry, method: method, name: info.Name, traits: info.Traits, runner: served, callerGrant: req.By,
		size: len(req.Args), onAdmitted: onAdmitted, answered: req.Answered, background: req.Background, ifActive: wire.IsIfActive(req.Method),
	}

	r.expectsResult = !req.OneWay && !req.Ordered
	if !req.Block.IsPlain() {
		// The branch collects what this call and the calls that it makes do for the attempt. It also gets the attempt's
		// earlier operations on variables.
		r.branch = link.NewBranch(req.Block, req.Coordinator)
		r.branch.After = req.After
		r.branch.Mode = req.Mode
		h.Router.ReceiveChanges(r.branch, req)
		ctx = r.branch.Enter(ctx)
	} else {
		r.inheritRoot(req.Within)
	}

	outcome, err := tryWithSuccessors(ctx, h, req.To, kind.Grain(), &r)

	switch {
	case outcome == ranEarlier && errors.Is(err, wire.ErrReplyLost):
		return refuse(link.StatusReplyLost, ""), nil
	case outcome == ranEarlier && errors.Is(err, wire.ErrAborted):
		aborted := retryError(ctx, req.To, info.Name, req.Root, err)
		return &link.CallReply{Status: link.StatusError, Error: wire.AppendError(nil, aborted, nil)}, nil
	case outcome == ranEarlier && err != nil:
		return refuse(link.StatusUnknown, err.Error()), nil
	case outcome == ranEarlier:
		return &link.CallReply{Status: link.StatusOK, Result: r.reply}, nil
	case outcome == notRun:
		switch err.(type) {
		case *view.Refusal, *view.StaleToken:
			return nil, err
		}
	}

	reply := &s.reply
	reply.Status, reply.Result, reply.Anywhere = link.StatusOK, served.result, kind.Grain().Workers > 0
	var call *wire.CallError
	if outcome == notRun { // a method's own error may wrap itself
		call, _ = errors.AsType[*wire.CallError](err)
	}

	switch {
	case outcome == outcomeUnknown:
		reply = refuse(link.StatusUnknown, err.(*wire.CallError).Detail)
	case served.badArguments != nil:
		reply = h.refuseArguments(req, kind.Grain(), served.badArguments)
	case err == nil:
	case call != nil && call.Cause == wire.ErrCycle:
		reply = refuse(link.StatusCycle, call.Detail)
	case call != nil && call.Cause == wire.ErrOverloaded:
		reply = refuse(link.StatusOverloaded, call.Detail)
	case outcome == notRun && !errors.Is(err, wire.ErrAborted) && !errors.Is(err, context.DeadlineExceeded):
		reply = refuse(link.StatusRefused, err.Error())
	default: // this includes a call that has waited until its deadline, which must not be retried
		reply = &link.CallReply{Status: link.StatusError}
		if f, ok := err.(*encodedError); ok {
			reply.Error = f.encoded
		} else {
			reply.Error = wire.AppendError(nil, err, method.ErrorTable())
		}

		reply.Error = wire.ErrorForOrigin(ctx, reply.Error)
	}

	reply.Effects = r.effects
	if b := r.background; b != nil && b.Series != nil {
		reply.Passed = uint32(b.Series.Passed.Load())
	}

	if r.branch != nil {
		reply.Record, reply.Checks, reply.Refused = r.branch.Records(), r.branch.Checks(), r.branch.Refused()
		if err := r.branch.Err(); err != nil {
			reply.Doomed = wire.AppendError(nil, err, nil)
		}
	}

	return reply, nil
}
