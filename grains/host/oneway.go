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

// Nobody waits for a one-way call. The host's link.Outbox bounds those that this silo makes, and runs them (send). A one-way
// call from another node is answered as soon as it has the turn or waits for it (acceptOneWay). From then on it is in the
// outbox too, and this silo must deliver it, even if the grain moves.

// send begins a one-way call. By is the activation of the calling grain, or nil. Calls that cannot run beside each
// other share a queue and a goroutine for each grain. Others get a goroutine each.
func (h *Host) send(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation, traits *wire.Traits) error {
	if wire.IsOrdered(inv.Method()) {
		return h.sendOrdered(ctx, by, to, inv)
	}

	grant := by.callerGrant()
	if beside := traits.ReadOnly || traits.Reentrant || traits.Stream || h.isWorker(to); !beside && tuning.Get().TrayTime > 0 {
		return h.outbox.Queue(ctx, grant, to, inv)
	}
	return h.outbox.Send(ctx, to, inv, func(ctx context.Context) error { return h.deliver(ctx, grant, to, inv) })
}

// deliverQueued is deliver for a call that has waited in such a queue, perhaps beyond its deadline.
func (h *Host) deliverQueued(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error {
	if ctx.Err() != nil {
		h.counts.expired.Add(1)
		return wire.Ended(ctx, to, inv.Method().Info().Name)
	}
	return h.deliver(ctx, by, to, inv)
}

// deliver makes a one-way call. It returns when the call has run here, or another silo has accepted it.
func (h *Host) deliver(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error {
	site := callSite{by: by, batch: link.BatchOf(ctx)} // The outbox's contexts have neither a turn nor a transaction.
	done, _, err := h.callHere(ctx, &site, to, inv, wire.BlockID{}, false)
	if done {
		return err
	}

	here := func(wire.BlockID, bool) (done bool, refused, err error) {
		return h.callHere(ctx, callSiteOf(ctx, by), to, inv, wire.BlockID{}, false)
	}

	return h.Router.Call(ctx, h.Self, to, inv, link.Calling{By: by, Here: here})
}

// acceptOneWay answers a one-way call from another node as soon as that has the turn or waits for it. The call goes on
// in the outbox.
func (h *Host) acceptOneWay(ctx context.Context, s *callBuffers) (*link.CallReply, error) {
	req := &s.req
	type answer struct {
		reply   *link.CallReply
		refused error
	}

	admitted := make(chan struct{})
	first := make(chan answer, 1) // one: the call is made once before its caller has its answer
	name := ""
	if k := h.Kinds[req.To.Kind()].Grain(); k != nil && k.Method(req.Method) != nil {
		name = k.Method(req.Method).Info().Name
	}

	err := h.outbox.Go(ctx, req.To, name, len(req.Args), func(ctx context.Context) (err error) {
		// in says that the call was admitted. Before that, the sender gets the result through first, and link.ErrTold keeps
		// the outbox from counting it. After that, the sender has been told StatusOK.
		in := false
		defer func() {
			if in {
				return
			}

			if v := recover(); v != nil { // Hooks run here, where no handler of a request would catch it.
				h.Logger.Error("the check of a one-way call panicked", "grain", req.To.String(), "method", name, "panic", v, "stack", string(debug.Stack()))
				first <- answer{reply: &link.CallReply{Status: link.StatusDenied, Detail: "the silo panicked while it checked the call. Its log has the stack"}}
				err = link.ErrTold
			}
		}()

		reply, refused := h.serve(ctx, s, func() {
			in = true
			close(admitted)
		})

		if !in {
			first <- answer{reply, refused}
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
	case a := <-first:
		return a.reply, a.refused
	case <-ctx.Done(): // nobody waits for the answer; the call goes on
		return &link.CallReply{Status: link.StatusUnknown, Detail: "the call was waited for no longer: " + ctx.Err().Error()}, nil
	}
}

// finishOneWay takes the result of an accepted call's first try, and makes the call again if that has not run.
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
		case link.StatusRefused: // the activation has ended, or so has the time
		default:
			return &wire.CallError{To: req.To, Method: method.Info().Name, Cause: wire.ErrNotExecuted, Detail: reply.Detail}
		}
	}

	// The call has not run, and its sender will not repeat it. So this silo makes it again, wherever the grain is now.
	var again wire.Invocation = &relayedCall{encodedCall{method: method, args: req.Args}}
	if wire.IsIfActive(req.Method) {
		again = wire.OnlyIfActive(again)
	}

	return h.deliver(ctx, req.By, req.To, again)
}

// relayedCall is a one-way call that came encoded and is made again, perhaps at another silo. It implements
// wire.Invocation.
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

// flushOneWay waits for the one-way calls that are on their way when the host stops, for half of ctx's time.
func (h *Host) flushOneWay(ctx context.Context) {
	within := flushTime
	if deadline, ok := ctx.Deadline(); ok {
		within = time.Until(deadline) / 2
	}

	ctx, cancel := context.WithTimeoutCause(ctx, within, errNotFlushed)
	defer cancel()

	h.outbox.Wait(ctx)
	h.ordered.flush(ctx)
	h.outbox.Wait(ctx) // for those that ordered methods have made
	h.flushed.Store(true)
}

// flushTime is how long Stop waits for one-way calls if its context has no deadline.
const flushTime = 10 * time.Second

var errNotFlushed = errors.New("one-way calls are still on their way")

// OneWay counts what became of the one-way calls of this silo.
func (h *Host) OneWay() wire.OneWayCounts { return h.ordered.addCounts(h.outbox.Counts()) }
