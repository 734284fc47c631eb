package gateway

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	grains "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Package api serves each request of Silo.API through the methods of a Visitor, on the request's goroutine. A method builds
// the protocol.Request that a client would send, and ask passes it through the quotas to the same handler that serves
// sessions. The visitor also does what a client does for itself: it gives calls their ids. visitor_once.go serves requests
// with idempotency keys, visitor_views.go views, and visitor_copies.go the shared copies of variables.
//
// Visitor.ids makes the ids. It gets its number from the ledger (Register) when the first call needs one. Settle gives an id up
// when nobody will ask for its outcome, and r.Answered tells the ledger which outcomes it may forget.

// Visitor is a guest for which a handler in this process speaks. It is a wire.Engine that passes the checks and quotas of a
// session, without its frames. The error of a method that has run is a front.Ran.
type Visitor struct {
	client
	host  *Host
	views *Views
	ids   *calling.Series
	localServers

	// Speaker is for the handler that speaks for the visitor, to keep what all its requests share.
	Speaker atomic.Value

	leaving  atomic.Bool  // the silo stops
	refused  atomic.Bool  // the last MayBegin has returned an error
	changing atomic.Int64 // requests whose fate would be unknown if it stopped now
}

func (h *Host) newVisitor(ctx context.Context, a checkedLogin) (*Visitor, error) {
	sessionQuota, over := h.Quotas.open(ctx, a.principal)
	if over != nil {
		return nil, over
	}

	unused, _ := session.Pipe()
	s := session.New(unused, session.Config{Budget: sessionQuota}) // Never started: it only has the lifetime, and counts memory.
	context.AfterFunc(s.Context(), sessionQuota.close)
	v := &Visitor{host: h, ids: calling.NewSeries()}
	v.guest = &Guest{
		Principal: a.principal, Session: s, Every: a.config.Every, Authorize: h.Authorize, AuthorizeRead: h.AuthorizeRead,
		sessionQuota: sessionQuota, visitor: v,
	}

	v.guest.claims.Store(a.claims)
	for _, p := range h.Parts {
		switch p := p.(type) {
		case *Clients:
			v.Clients = p
		case *Views:
			v.views = p
		}
	}

	v.localServers = newLocalServers(v)
	why := a.sessionLimiter.take(v.guest)
	if why == nil && !h.add(v.guest, a.revocations) {
		why = errUnavailable
	}

	if why != nil {
		s.Close(why)
		return nil, why
	}

	context.AfterFunc(s.Context(), func() { h.remove(v.guest, nil) })
	h.Keys.Start()
	return v, nil
}

// Context ends when the visitor is closed or revoked, or the silo stops.
func (v *Visitor) Context() context.Context { return v.guest.Session.Context() }

// Identity implements calling.Registrar.
func (v *Visitor) Identity() calling.Identity {
	return calling.Identity{Cluster: v.host.Cluster, Principal: v.guest.Principal}
}

// Leased says whether the silo has a lease, which calls require.
func (v *Visitor) Leased() bool { return v.silo.Router.Leased() }

// Close ends the visitor. It may wait a second for the ledger.
func (v *Visitor) Close() {
	v.guest.Session.Close(nil)
	if number := v.ids.End(v.Identity()); number != 0 && !v.leaving.Load() {
		ctx, cancel := context.WithTimeout(v.host.Keys.Context(), time.Second)
		defer cancel()
		_ = v.silo.Blocks.EndFor(ctx, number) // If the ledger does not hear this, it forgets the number later.
	}
}

// drain refuses further changes, and waits for those that have begun.
func (v *Visitor) drain(ctx context.Context) {
	v.leaving.Store(true)
	for busy := v.changing.Load() > 0; busy && ctx.Err() == nil; {
		busy = v.changing.Load() > 0 // Read before the pause, so that the last answers have time to leave.
		backoff.Sleep(ctx, 20*time.Millisecond)
	}
}

// Hold counts memory against the principal's quota, until release.
func (v *Visitor) Hold(bytes int) (release func(), err error) { return v.guest.Session.Hold(bytes) }

// Weigh returns a function that counts the memory that a request decodes to, until release. The argument of reserve is the
// total so far. Body is the size of the request, which is counted already.
func (v *Visitor) Weigh(body int) (reserve func(total int) error, release func()) {
	w := &weight{guest: v.guest, body: body}
	return w.reserve, w.release
}

// Pace counts a message that the handler moves. It waits if others need the silo.
func (v *Visitor) Pace(ctx context.Context, bytes int) {
	s := v.guest.sessionQuota
	s.await(ctx, s.account.Work(int64(bytes+chunkWork), time.Now()))
}

type handlerFunc = func(context.Context, *protocol.Request) protocol.Reply

// ask serves a request within the limits and quotas of a session.
func (v *Visitor) ask(ctx context.Context, service session.Service, r *protocol.Request, handle handlerFunc) (reply protocol.Reply) {
	defer v.recoverPanic(service, &reply.Error)

	changes := r.Op == protocol.Mutate || service == session.ServiceCalls && !r.Method.ReadOnly && !r.Method.Stream
	if changes {
		v.changing.Add(1)
		defer v.changing.Add(-1)
	}

	err := grains.CheckKey(r.To, v.silo.MaxKey)

	// A visitor that has ended may still close its iterators, so that the grain need not keep them.
	closesIterator := r.Method.Stream && r.Method.OneWay
	switch most := v.silo.MaxMessage; {
	case v.Context().Err() != nil && !closesIterator, changes && v.leaving.Load():
		err = errUnavailable
	case len(r.Body) > most+protocol.Slack:
		err = fmt.Errorf("%d bytes, of %d at most: %w: %w", len(r.Body), most, wire.ErrTooLarge, wire.ErrNotExecuted)
	case err == nil:
		kind := quota.Calls

		// A read that waits for a change counts as a reader.
		if r.Tail {
			kind = quota.Readers
		}

		_, err = v.guest.sessionQuota.serve(ctx, service, kind, r.Op, r.Body, func(ctx context.Context, _ []byte) ([]byte, error) {
			reply = handle(ctx, r)
			return reply.Body, reply.Error
		})
	}

	reply.Error = err
	return reply
}

// recoverPanic is deferred. It turns the panic of a hook into the error of one request.
func (v *Visitor) recoverPanic(service session.Service, err *error) {
	if value := recover(); value != nil {
		v.host.panicked(service, value, debug.Stack())
		*err = errors.New("the silo panicked while it served the request. Its log has the stack")
	}
}

// Register implements calling.Registrar. It is a part of the request that needs an id.
func (v *Visitor) Register(ctx context.Context) (wire.BlockID, error) {
	s := v.guest.sessionQuota
	if err := s.refusal(s.spend(protocol.Register, 0, time.Now())); err != nil {
		return wire.BlockID{}, err
	}

	reply := v.ledger(ctx, &protocol.Request{Op: protocol.Register})
	return wire.BlockID{Client: reply.Number, Seq: reply.Trail}, reply.Error
}

// Call implements wire.Engine.
func (v *Visitor) Call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	r := &protocol.Request{To: to, Method: inv.Method().Info(), Body: inv.AppendArgs(nil)}
	r.Method.Traits = inv.Traits()
	reply := v.ask(ctx, session.ServiceCalls, r, v.callWithID)
	for r.Method.Stream && waitIfRateLimited(ctx, reply.Error) { // A refused pull would end the iterator.
		reply = v.ask(ctx, session.ServiceCalls, r, v.callWithID)
	}

	err := reply.Error
	if reply.Status == protocol.MethodError {
		err = inv.DecodeError(reply.Body)
	}

	switch {
	case err == nil && !r.Method.OneWay:
		return inv.DecodeResult(reply.Body)
	case err != nil && hasRun(reply):
		return front.Ran{Err: err}
	}

	return err
}

// waitIfRateLimited waits, and returns true, if err only says that requests come too fast.
func waitIfRateLimited(ctx context.Context, err error) bool {
	over, ok := errors.AsType[*wire.OverQuota](err)
	return ok && over.Quota == quota.Rate.String() && backoff.Sleep(ctx, over.Wait)
}

// errorOf returns the error of a call, or that of its method.
func errorOf(reply protocol.Reply) error {
	if reply.Status == protocol.MethodError {
		return wire.DecodeError(reply.Body, nil)
	}
	return reply.Error
}

// hasRun says whether the method of a call that has failed is known to have run.
func hasRun(reply protocol.Reply) bool {
	err := errorOf(reply)
	answerLost := errors.Is(err, wire.ErrTooLarge) || errors.Is(err, wire.ErrReplyLost)
	return (reply.Status == protocol.MethodError || answerLost) && !errors.Is(err, wire.ErrNotExecuted)
}

// callWithID gives a call that may write an id, by which its outcome can be asked for, and makes it.
func (v *Visitor) callWithID(ctx context.Context, r *protocol.Request) protocol.Reply {
	hasID := calling.HasID(ctx, r.Method.Traits) && !r.Method.ReadOnly
	if once := front.OnceOf(ctx); once.Key != "" {
		once.Refusal = v.mayCallNow(ctx, r)
		return v.once(front.WithOnce(ctx, once), r, hasID, v.tryCall)
	}

	if hasID && !v.ids.HasNumber() { // Getting a number writes to the ledger, so ask the rules first.
		if err := v.mayCall(ctx, r, true); err != nil { // early: about the sender alone
			return protocol.Reply{Error: err}
		}
	}

	if hasID {
		r.ID = v.ids.OfCall(ctx, v)
		r.Answered = v.ids.Answered(r.ID)
	}

	reply := v.guardedCall(ctx, r)
	calling.None.Settle(v.ids, r.ID, errorOf(reply))
	return reply
}

// mayCallNow asks the rules about a call, with its arguments, before its idempotency key is claimed. A refusal stops only a
// new key, and no repetition.
func (v *Visitor) mayCallNow(ctx context.Context, r *protocol.Request) error {
	w := &weight{guest: v.guest, body: len(r.Body)}
	defer w.release()

	if kind := v.silo.Kinds[r.To.Kind()]; kind.Grain() != nil && v.guest.Authorize != nil {
		if err := w.weighCall(kind, r, v.silo.MaxMessage); err != nil {
			return err
		}
	}

	return v.mayCall(ctx, r, false)
}

// Mutate implements wire.Engine.
func (v *Visitor) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	handle := v.variable
	if front.OnceOf(ctx).Key != "" {
		handle = v.mutateOnce
	}

	r := &protocol.Request{Op: protocol.Mutate, To: id, Body: op}
	err := v.ask(ctx, session.ServiceVariables, r, handle).Error

	// A bounded counter has too little, and the visitor may read it. So the problem may say how much it has: Shown keeps
	// package api from hiding that.
	if v.mayCount(ctx, r, err) {
		p := front.Explain(err)
		p.Shown = true
		p.Detail = wire.DecodeError(v.host.Errors.OfReadable(wire.AppendError(nil, err, nil)), nil).Error()
		return p
	}

	return err
}

// Read implements wire.Engine. Of the object that use gets, only State may be called, unless ctx has a wire.Question.
func (v *Visitor) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	r := &protocol.Request{Op: protocol.Read, To: id}
	tail := wire.ConsistencyOf(ctx).Tail
	if tail != nil {
		r.Tail = true
		r.Trail = tail.Trail
		r.Number = tail.Number
		ctx = requiring(ctx, wire.Consistency{}) // Rules read under it.
	}

	question := wire.QuestionOf(ctx)
	if question != nil {
		r.Body, ctx = question.Encode(), wire.WithQuestion(ctx, nil) // The rules must not ask it of the variables that they read.
	}

	reply := v.ask(ctx, session.ServiceVariables, r, v.variable)
	switch {
	case reply.Error != nil:
		return reply.Error
	case reply.Status == protocol.Answer:
		return question.Answered(reply.Body)
	case reply.Status == protocol.State && question != nil: // The replica could not answer, so the reader searches the state.
		state := v.silo.Kinds[id.Kind()].Variable().Lattice.New()
		if _, err := state.Join(reply.Body); err != nil {
			return err
		}
		use(state)
	case reply.Status == protocol.State:
		use(encodedState{state: reply.Body})
	}

	if tail != nil {
		*tail = wire.Tail{Trail: reply.Trail, Number: reply.Number, Novelties: reply.Novelties}
	}

	return nil
}

type encodedState struct {
	wire.Object
	state []byte
}

func (s encodedState) State() []byte { return s.state }

// Keys implements wire.Engine.
func (v *Visitor) Keys(ctx context.Context, family string) ([]string, error) {
	reply := v.ask(ctx, session.ServiceVariables, &protocol.Request{Op: protocol.Keys, To: wire.NewID(family, "")}, v.variable)
	size := 0
	for _, key := range reply.Texts {
		size += len(key)
	}

	v.Pace(ctx, keyWeight*size)
	return reply.Texts, reply.Error
}

// Atomic implements wire.Engine.
func (v *Visitor) Atomic(context.Context, wire.Closure) error { return errNoBlocks }

// Outcome implements wire.Engine.
func (v *Visitor) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	reply := v.ask(ctx, session.ServiceLedger, &protocol.Request{Op: protocol.Outcome, ID: id}, v.ledger)
	return wire.Outcome(reply.Number), reply.Error
}

// Hosted implements wire.Engine.
func (v *Visitor) Hosted(name string) (wire.Kind, bool) {
	k, ok := v.silo.Kinds[name]
	return k, ok
}

// Observe is that of a wire.ObserverHost.
func (v *Visitor) Observe(hear wire.Hear) (wire.ObserverRef, func(), error) {
	sessionQuota := v.guest.sessionQuota
	if err := sessionQuota.take(quota.Readers); err != nil {
		return wire.ObserverRef{}, nil, err
	}

	ref, stop, err := v.silo.Observers.Observe(hear)
	if err != nil {
		sessionQuota.give(quota.Readers)
		return ref, nil, err
	}

	return ref, sync.OnceFunc(func() {
		stop()
		sessionQuota.give(quota.Readers)
	}), nil
}
