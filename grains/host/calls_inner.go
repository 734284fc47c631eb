package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A method may use a silo or a client as its Caller, instead of its grain. Silos and clients give each call an id of its own, so
// a retry of the method's call would execute the inner call again. This file makes such an inner call a part of the method's
// call, like the calls that a grain makes.
//
// A transaction can be a part of only one call. So the inner call loses its id, and cannot be retried by itself. An idempotent
// call still uses the id while the router repeats it, so that its transaction commits once.

// PartError wraps the error of a call that was given an id, and was made as a part of another call. The node that has given out
// the id returns Err to the application.
type PartError struct{ Err error }

func (e *PartError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *PartError) Unwrap() error { return e.Err }

// callAsPart makes a call that has the given id as a part of another call. call gets the id under which it must be made.
func callAsPart(inv wire.Invocation, id wire.BlockID, call func(root wire.BlockID) error) error {
	var root wire.BlockID
	if inv.Traits().Idempotent {
		root = id
	}

	err := call(root)
	if err == nil {
		return nil
	}

	if failure, ok := err.(*wire.CallError); ok && !root.IsZero() && failure.Call == root {
		withoutID := *failure
		withoutID.Call = wire.BlockID{}
		err = &withoutID
	}
	return &PartError{Err: err}
}

// callThroughSilo makes a call for which the method of t has used a silo as its Caller.
func (t *turn) callThroughSilo(ctx context.Context, target wire.ID, inv wire.Invocation, id wire.BlockID, retry bool) error {
	if id.IsZero() || retry || t.rootAttempt(nil).IsZero() {
		return t.activation.call(ctx, target, inv, id, retry)
	}
	return callAsPart(inv, id, func(root wire.BlockID) error { return t.activation.call(ctx, target, inv, root, false) })
}

// ClientUse is a turn whose method uses a client as its Caller.
type ClientUse struct{ turn *turn }

// ClientUseOf returns the turn that ctx is in, and reports whether there is one.
func ClientUseOf(ctx context.Context) (ClientUse, bool) {
	t := turnOf(ctx)
	return ClientUse{t}, t != nil
}

// Effects returns the recorder that must be told about the effects of the client's calls.
func (u ClientUse) Effects() wire.EffectRecorder { return u.turn }

// Relay returns the address of the turn's silo. It reports whether that silo must make the client's calls outside of
// transactions, because the turn belongs to an external call. members is the client's membership, which is checked because the
// ids of a cluster mean nothing in another cluster.
func (u ClientUse) Relay(members *view.Table) (addr string, needed bool) {
	h := u.turn.activation.host
	self, isMember := members.Member(h.Self)
	return h.Addr, isMember && self.Addr == h.Addr && !u.turn.rootAttempt(nil).IsZero()
}

// Call makes a client's call from the turn's silo, because only silos may declare that a call is a part of another call. The call
// is still authorized as a call of that client. opts has the call's id (Root), and the sequence number up to which the client has
// received all replies (Answered).
func (u ClientUse) Call(ctx context.Context, principal string, target wire.ID, inv wire.Invocation, opts link.Calling) error {
	h := u.turn.activation.host
	if err := CheckKey(target, h.MaxKey); err != nil {
		return err
	}

	opts.Within = u.turn.rootAttempt(nil)
	opts.For = &link.Relay{Principal: principal, IsClient: true, Serve: h.serveDetached}
	return callAsPart(inv, opts.Root, func(root wire.BlockID) error {
		opts.Root = root
		return h.Router.Call(ctx, h.Self, target, inv, opts)
	})
}

// serveDetached is Serve as if the request had crossed the network: the method gets no values of ctx, and is not awaited once ctx
// has ended.
func (h *Host) serveDetached(ctx context.Context, payload []byte) ([]byte, error) {
	deadline, _ := ctx.Deadline() // The router has set one.
	served, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()

	type answer struct {
		reply []byte
		err   error
	}
	answers := make(chan answer, 1) // capacity 1, so the goroutine ends even if the caller has returned
	go func() {
		reply, err := h.Serve(served, payload)
		answers <- answer{reply, err}
	}()

	select {
	case a := <-answers:
		return a.reply, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// enclosingCall returns the external call that t's transactions are parts of, unless they have the id t.root.
func (t *turn) enclosingCall() commit.Attempt {
	if txns := t.txns.Load(); txns != nil && !txns.enclosingCall.IsZero() {
		return txns.enclosingCall
	}
	return commit.Attempt{ID: commit.ID(t.root), N: t.priorAttempts}
}
