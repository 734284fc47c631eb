package host

import (
	"context"
	"errors"
	"runtime/debug"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The caller of a one-way call does not wait for it. The host's link.Outbox limits the one-way calls that this silo makes, and
// runs them (send). A one-way call from another node is acknowledged as soon as it has the turn or waits for it (acceptOneWay).
// From then on it is in the outbox too, and this silo must deliver it, even if the grain moves.

// send begins a one-way call. caller is the activation of the calling grain, or nil. Calls that cannot run concurrently share one
// queue and one goroutine per grain, unless the maximum time in that queue (TrayTime) is 0. Other calls get a goroutine each.
func (h *Host) send(ctx context.Context, caller *activation, target wire.ID, inv wire.Invocation, traits *wire.Traits) error {
	if wire.IsOrdered(inv.Method()) {
		return h.sendOrdered(ctx, caller, target, inv)
	}

	grant := caller.callerGrant()
	if isConcurrent := traits.ReadOnly || traits.Reentrant || traits.Stream || h.isWorker(target); !isConcurrent && tuning.Get().TrayTime > 0 {
		return h.outbox.Queue(ctx, grant, target, inv)
	}
	return h.outbox.Send(ctx, target, inv, func(ctx context.Context) error { return h.deliver(ctx, grant, target, inv) })
}

// deliverQueued is deliver for a call that has waited in one of the outbox's queues, perhaps beyond its deadline.
func (h *Host) deliverQueued(ctx context.Context, callerGrant view.Grant, target wire.ID, inv wire.Invocation) error {
	if ctx.Err() != nil {
		h.counts.expired.Add(1)
		return wire.Ended(ctx, target, inv.Method().Info().Name)
	}
	return h.deliver(ctx, callerGrant, target, inv)
}

// deliver makes a one-way call. It returns when the call has run here, or another silo has accepted it.
func (h *Host) deliver(ctx context.Context, callerGrant view.Grant, target wire.ID, inv wire.Invocation) error {
	site := callSite{callerGrant: callerGrant, batch: link.BatchOf(ctx)} // The outbox's contexts have neither a turn nor a transaction.
	done, _, err := h.callHere(ctx, &site, target, inv, wire.BlockID{}, false)
	if done {
		return err
	}

	callLocally := func(wire.BlockID, bool) (done bool, refused, err error) {
		return h.callHere(ctx, callSiteOf(ctx, callerGrant), target, inv, wire.BlockID{}, false)
	}

	return h.Router.Call(ctx, h.Self, target, inv, link.Calling{By: callerGrant, Here: callLocally})
}

// acceptOneWay acknowledges a one-way call from another node as soon as the call has the turn or waits for it. The call continues
// in the outbox.
func (h *Host) acceptOneWay(ctx context.Context, s *callBuffers) (*link.CallReply, error) {
	req := &s.req
	type answer struct {
		reply   *link.CallReply
		refused error
	}

	admitted := make(chan struct{})
	earlyResult := make(chan answer, 1) // capacity 1: the call is tried only once before its caller gets a reply
	name := ""
	if k := h.Kinds[req.To.Kind()].Grain(); k != nil && k.Method(req.Method) != nil {
		name = k.Method(req.Method).Info().Name
	}

	err := h.outbox.Go(ctx, req.To, name, len(req.Args), func(ctx context.Context) (err error) {
		// isAdmitted is set once the call is admitted. Before that, the sender gets the result through earlyResult, and
		// link.ErrTold keeps the outbox from counting it. After that, the sender has already received StatusOK.
		isAdmitted := false
		defer func() {
			if isAdmitted {
				return
			}

			if v := recover(); v != nil { // Callbacks such as Config.Authorize run here, where no request handler would recover their panics.
				h.Logger.Error("the check of a one-way call panicked", "grain", req.To.String(), "method", name, "panic", v, "stack", string(debug.Stack()))
				earlyResult <- answer{reply: &link.CallReply{
					Status: link.StatusDenied,
					Detail: "the silo panicked while it checked the call. Its log has the stack",
				}}
				err = link.ErrTold
			}
		}()

		reply, refused := h.serve(ctx, s, func() {
			isAdmitted = true
			close(admitted)
		})

		if !isAdmitted {
			earlyResult <- answer{reply, refused}
			return link.ErrTold
		}

		return h.finishOneWay(ctx, req, reply, refused)
	})
	if err != nil {
		return &link.CallReply{Status: link.StatusOverloaded, Detail: err.Error()}, nil
	}

	select {
	case <-admitted:
		return &link.CallReply{Status: link.StatusOK}, nil
	case a := <-earlyResult:
		return a.reply, a.refused
	case <-ctx.Done(): // the sender has stopped waiting for the reply; the call continues
		return &link.CallReply{Status: link.StatusUnknown, Detail: "the sender stopped waiting for the call: " + ctx.Err().Error()}, nil
	}
}

// finishOneWay handles the result of an accepted call's first attempt, and retries the call if it has not run.
func (h *Host) finishOneWay(ctx context.Context, req *link.CallRequest, reply *link.CallReply, refused error) error {
	method := h.Kinds[req.To.Kind()].Grain().Method(req.Method)
	if refused == nil {
		switch reply.Status {
		case link.StatusOK:
			return nil
		case link.StatusError:
			return wire.DecodeError(reply.Error, method.ErrorTable())
		case link.StatusUnknown:
			return &wire.CallError{To: req.To, Method: method.Info().Name, Cause: wire.ErrUnknown, Detail: reply.Detail}
		case link.StatusRefused: // the activation has ended, or the call has timed out
		default:
			return &wire.CallError{To: req.To, Method: method.Info().Name, Cause: wire.ErrNotExecuted, Detail: reply.Detail}
		}
	}

	// The call has not run, and its sender will not repeat it. So this silo retries it, wherever the grain is now.
	var retried wire.Invocation = &relayedCall{encodedCall{method: method, args: req.Args}}
	if wire.IsIfActive(req.Method) {
		retried = wire.OnlyIfActive(retried)
	}

	return h.deliver(ctx, req.By, req.To, retried)
}

// relayedCall is a one-way call that arrived encoded and is retried, perhaps at another silo. It implements wire.Invocation.
type relayedCall struct{ encodedCall }

func (r *relayedCall) Method() wire.Handler { return r.method }

func (r *relayedCall) Traits() wire.Traits {
	t := r.method.Info().Traits
	t.OneWay = true
	return t
}

func (r *relayedCall) DecodeResult([]byte) error { return nil }

func (r *relayedCall) DecodeError(b []byte) error {
	return wire.DecodeError(b, r.method.ErrorTable())
}

// flushOneWay waits for the pending one-way calls when the host stops, for up to half of the time until ctx's deadline.
func (h *Host) flushOneWay(ctx context.Context) {
	timeout := flushTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline) / 2
	}

	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errNotFlushed)
	defer cancel()

	h.outbox.Wait(ctx)
	h.ordered.flush(ctx)
	h.outbox.Wait(ctx) // for the one-way calls that ordered methods have made
	h.flushed.Store(true)
}

// flushTimeout is how long Stop waits for one-way calls if its context has no deadline.
const flushTimeout = 10 * time.Second

var errNotFlushed = errors.New("one-way calls are still pending")

// OneWay returns the counts of this silo's one-way calls, by outcome.
func (h *Host) OneWay() wire.OneWayCounts { return h.ordered.addCounts(h.outbox.Counts()) }
