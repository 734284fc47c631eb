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
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Package api serves each request of Silo.API through the methods of a Visitor, on the request's goroutine. A method builds the
// protocol.Request that a client would send, and serveWithQuota passes it through the quotas to the same handler that serves
// sessions. The API session also does what a client does for itself: it gives calls their ids. visitor_idempotency.go serves requests with
// idempotency keys, visitor_views.go views, and visitor_copies.go the shared copies of variables.
//
// Visitor.ids generates the ids. It gets the client number, with which they begin, from the ledger (Register) when the first call
// needs one. Settle releases an id when nobody will ask for its outcome, and r.Answered tells the ledger which outcomes it may
// forget.

// Visitor is an API session: it represents a caller of Silo.API, on whose behalf a handler in this process acts. It is a
// wire.Engine that goes through the checks and quotas of a session, without a connection. The error of a method that has run is
// wrapped in a front.Ran.
type Visitor struct {
	client
	host  *Host
	views *Views
	ids   *calling.Series
	localServers

	// Speaker is storage for the handler that acts on behalf of the caller. The handler keeps state there that all requests of
	// the API session share.
	Speaker atomic.Value

	draining     atomic.Bool  // the silo is shutting down
	lastRefused  atomic.Bool  // the last MayBegin has returned an error
	activeWrites atomic.Int64 // requests whose outcome would be unknown if the silo stopped now
}

func (h *Host) newAPISession(ctx context.Context, checked checkedLogin) (*Visitor, error) {
	sessionQuota, overQuota := h.Quotas.open(ctx, checked.principal)
	if overQuota != nil {
		return nil, overQuota
	}

	unused, _ := session.Pipe()
	s := session.New(unused, session.Config{Budget: sessionQuota}) // Never started: it only provides the lifetime, and counts memory.
	context.AfterFunc(s.Context(), sessionQuota.close)
	v := &Visitor{host: h, ids: calling.NewSeries()}
	v.node = &Guest{
		Principal: checked.principal, Session: s, Every: checked.config.Every, Authorize: h.Authorize, AuthorizeRead: h.AuthorizeRead,
		sessionQuota: sessionQuota, apiSession: v,
	}

	v.node.claims.Store(checked.claims)
	for _, p := range h.Parts {
		switch p := p.(type) {
		case *Clients:
			v.Clients = p
		case *Views:
			v.views = p
		}
	}

	v.localServers = newLocalServers(v)
	refused := checked.sessionLimiter.admit(v.node)
	if refused == nil && !h.add(v.node, checked.revocations) {
		refused = errUnavailable
	}

	if refused != nil {
		s.Close(refused)
		return nil, refused
	}

	context.AfterFunc(s.Context(), func() { h.remove(v.node, nil) })
	h.Keys.Start()
	return v, nil
}

// Context ends when the API session is closed or revoked, or the silo stops.
func (v *Visitor) Context() context.Context { return v.node.Session.Context() }

// Identity implements calling.Registrar.
func (v *Visitor) Identity() calling.Identity {
	return calling.Identity{Cluster: v.host.Cluster, Principal: v.node.Principal}
}

// Leased reports whether the silo has a lease, which calls require.
func (v *Visitor) Leased() bool { return v.silo.Router.Leased() }

// Close ends the API session. It may wait a second for the ledger.
func (v *Visitor) Close() {
	v.node.Session.Close(nil)
	if number := v.ids.End(v.Identity()); number != 0 && !v.draining.Load() {
		ctx, cancel := context.WithTimeout(v.host.Keys.Context(), time.Second)
		defer cancel()
		_ = v.silo.Blocks.EndFor(ctx, number) // If this does not reach the ledger, the ledger forgets the number later.
	}
}

// drain refuses further changes, and waits for those that have begun.
func (v *Visitor) drain(ctx context.Context) {
	v.draining.Store(true)
	for busy := v.activeWrites.Load() > 0; busy && ctx.Err() == nil; {
		busy = v.activeWrites.Load() > 0 // Read before the sleep, so that the last answers have time to be sent.
		backoff.Sleep(ctx, 20*time.Millisecond)
	}
}

// Hold counts memory against the principal's quota, until release.
func (v *Visitor) Hold(bytes int) (release func(), err error) { return v.node.Session.Hold(bytes) }

// Weigh returns a function that counts the memory that a request decodes to, until release. The argument of reserve is the total
// so far. The parameter body is the size of the request, which is counted already.
func (v *Visitor) Weigh(body int) (reserve func(total int) error, release func()) {
	w := &decodedMemory{node: v.node, body: body}
	return w.reserve, w.release
}

// Pace counts a message that the handler transfers, and throttles the caller: it waits if other principals need the silo.
func (v *Visitor) Pace(ctx context.Context, bytes int) {
	s := v.node.sessionQuota
	s.await(ctx, s.account.Work(int64(bytes+chunkWork), time.Now()))
}

type handlerFunc = func(context.Context, *protocol.Request) protocol.Reply

// serveWithQuota serves a request within the limits and quotas of a session.
func (v *Visitor) serveWithQuota(ctx context.Context, service session.Service, r *protocol.Request, handle handlerFunc) (reply protocol.Reply) {
	defer v.recoverPanic(service, &reply.Error)

	mutates := r.Op == protocol.Mutate || service == session.ServiceCalls && !r.Method.ReadOnly && !r.Method.Stream
	if mutates {
		v.activeWrites.Add(1)
		defer v.activeWrites.Add(-1)
	}

	err := grainhost.CheckKey(r.To, v.silo.MaxKey)

	// An API session that has ended may still close its iterators, so that the grain need not keep them.
	closesIterator := r.Method.Stream && r.Method.OneWay
	switch limit := v.silo.MaxMessage; {
	case v.Context().Err() != nil && !closesIterator, mutates && v.draining.Load():
		err = errUnavailable
	case len(r.Body) > limit+protocol.Slack:
		err = fmt.Errorf("%d bytes, of %d at most: %w: %w", len(r.Body), limit, wire.ErrTooLarge, wire.ErrNotExecuted)
	case err == nil:
		kind := quota.Calls

		// A read that waits for a change counts against Quota.Readers.
		if r.Tail {
			kind = quota.Readers
		}

		_, err = v.node.sessionQuota.serve(ctx, service, kind, r.Op, r.Body, func(ctx context.Context, _ []byte) ([]byte, error) {
			reply = handle(ctx, r)
			return reply.Body, reply.Error
		})
	}

	reply.Error = err
	return reply
}

// recoverPanic is deferred. It turns the panic of an authorization hook into the error of one request.
func (v *Visitor) recoverPanic(service session.Service, err *error) {
	if value := recover(); value != nil {
		v.host.logPanic(service, value, debug.Stack())
		*err = errors.New("the silo panicked while it served the request. Its log has the stack")
	}
}

// Register implements calling.Registrar. It is a part of the request that needs an id.
func (v *Visitor) Register(ctx context.Context) (wire.BlockID, error) {
	s := v.node.sessionQuota
	if err := s.refusal(s.spend(protocol.Register, 0, time.Now())); err != nil {
		return wire.BlockID{}, err
	}

	reply := v.serveLedger(ctx, &protocol.Request{Op: protocol.Register})
	return wire.BlockID{Client: reply.Number, Seq: reply.Trail}, reply.Error
}

// Call implements wire.Engine.
func (v *Visitor) Call(ctx context.Context, dest wire.ID, inv wire.Invocation) error {
	r := &protocol.Request{To: dest, Method: inv.Method().Info(), Body: inv.AppendArgs(nil)}
	r.Method.Traits = inv.Traits()
	reply := v.serveWithQuota(ctx, session.ServiceCalls, r, v.callWithID)
	for r.Method.Stream && waitIfRateLimited(ctx, reply.Error) { // Refusing a request for more elements would end the iterator.
		reply = v.serveWithQuota(ctx, session.ServiceCalls, r, v.callWithID)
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

// waitIfRateLimited waits, and returns true, if err only means that the rate limit was exceeded.
func waitIfRateLimited(ctx context.Context, err error) bool {
	overQuota, ok := errors.AsType[*wire.OverQuota](err)
	return ok && overQuota.Quota == quota.Rate.String() && backoff.Sleep(ctx, overQuota.Wait)
}

// errorOf returns the error of a call, or that of its method.
func errorOf(reply protocol.Reply) error {
	if reply.Status == protocol.MethodError {
		return wire.DecodeError(reply.Body, nil)
	}
	return reply.Error
}

// hasRun reports whether the method of a call that has failed is known to have run.
func hasRun(reply protocol.Reply) bool {
	err := errorOf(reply)
	answerLost := errors.Is(err, wire.ErrTooLarge) || errors.Is(err, wire.ErrReplyLost)
	return (reply.Status == protocol.MethodError || answerLost) && !errors.Is(err, wire.ErrNotExecuted)
}

// callWithID performs a call. If the call may write, it first gives the call an id by which its outcome can be queried.
func (v *Visitor) callWithID(ctx context.Context, r *protocol.Request) protocol.Reply {
	hasID := calling.HasID(ctx, r.Method.Traits) && !r.Method.ReadOnly
	if once := front.OnceOf(ctx); once.Key != "" {
		once.Refusal = v.mayCallNow(ctx, r)
		return v.serveOnce(front.WithOnce(ctx, once), r, hasID, v.attemptCall)
	}

	if hasID && !v.ids.HasNumber() { // Getting a number writes to the ledger, so ask the rules first.
		if err := v.mayCall(ctx, r, true); err != nil { // an early check, of the sender only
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

// mayCallNow asks the rules about a call, with its arguments, before its idempotency key is claimed. A refusal stops only a new
// key, not a retry.
func (v *Visitor) mayCallNow(ctx context.Context, r *protocol.Request) error {
	w := &decodedMemory{node: v.node, body: len(r.Body)}
	defer w.release()

	if kind := v.silo.Kinds[r.To.Kind()]; kind.Grain() != nil && v.node.Authorize != nil {
		if err := w.checkCallSize(kind, r, v.silo.MaxMessage); err != nil {
			return err
		}
	}

	return v.mayCall(ctx, r, false)
}

// Mutate implements wire.Engine.
func (v *Visitor) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	handle := v.serveVariable
	if front.OnceOf(ctx).Key != "" {
		handle = v.mutateOnce
	}

	r := &protocol.Request{Op: protocol.Mutate, To: id, Body: op}
	err := v.serveWithQuota(ctx, session.ServiceVariables, r, handle).Error

	// A bounded counter cannot be decremented that far, and the API session may read it. So the error may reveal how much is left:
	// Problem.Shown keeps package api from hiding that.
	if v.maySeeCounter(ctx, r, err) {
		p := front.Explain(err)
		p.Shown = true
		p.Detail = wire.DecodeError(v.host.Errors.OfReadable(wire.AppendError(nil, err, nil)), nil).Error()
		return p
	}

	return err
}

// Read implements wire.Engine. Only State may be called on the object that is passed to use, unless ctx has a wire.Question, which
// requests only a part of the state.
func (v *Visitor) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	r := &protocol.Request{Op: protocol.Read, To: id}
	tail := wire.ConsistencyOf(ctx).Tail
	if tail != nil {
		r.Tail = true
		r.Trail = tail.Trail
		r.Number = tail.Number
		ctx = withConsistency(ctx, wire.Consistency{}) // Rules read with this context.
	}

	partialRead := wire.QuestionOf(ctx)
	if partialRead != nil {
		r.Body, ctx = partialRead.Encode(), wire.WithQuestion(ctx, nil) // The rules must not apply the partial read to the variables that they read.
	}

	reply := v.serveWithQuota(ctx, session.ServiceVariables, r, v.serveVariable)
	switch {
	case reply.Error != nil:
		return reply.Error
	case reply.Status == protocol.Answer:
		return partialRead.Answered(reply.Body)
	case reply.Status == protocol.State && partialRead != nil: // The replica could not answer, so the reader searches the state.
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
	reply := v.serveWithQuota(ctx, session.ServiceVariables, &protocol.Request{Op: protocol.Keys, To: wire.NewID(family, "")}, v.serveVariable)
	size := 0
	for _, key := range reply.Texts {
		size += len(key)
	}

	v.Pace(ctx, keyWeight*size)
	return reply.Texts, reply.Error
}

// Atomic implements wire.Engine.
func (v *Visitor) Atomic(context.Context, wire.Closure) error { return errNoTransactions }

// Outcome implements wire.Engine.
func (v *Visitor) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	reply := v.serveWithQuota(ctx, session.ServiceLedger, &protocol.Request{Op: protocol.Outcome, ID: id}, v.serveLedger)
	return wire.Outcome(reply.Number), reply.Error
}

// Hosted implements wire.Engine.
func (v *Visitor) Hosted(name string) (wire.Kind, bool) {
	k, ok := v.silo.Kinds[name]
	return k, ok
}

// Observe implements the method Observe of wire.ObserverHost.
func (v *Visitor) Observe(handler wire.Hear) (wire.ObserverRef, func(), error) {
	sessionQuota := v.node.sessionQuota
	if err := sessionQuota.acquire(quota.Readers); err != nil {
		return wire.ObserverRef{}, nil, err
	}

	ref, stop, err := v.silo.Observers.Observe(handler)
	if err != nil {
		sessionQuota.release(quota.Readers)
		return ref, nil, err
	}

	return ref, sync.OnceFunc(func() {
		stop()
		sessionQuota.release(quota.Readers)
	}), nil
}
