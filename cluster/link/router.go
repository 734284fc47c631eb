package link

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Router.Call makes one call to a grain, on the caller's goroutine, for a client or for a silo's grain host. It encodes the
// request, and then loops: it finds the grain's silo in the membership (a view), sends the call there, and reads the
// attemptResult. A refusal that names another silo is followed immediately. After other refusals it waits for a newer membership,
// or backs off. Inside a transaction, each reply is merged into the Branch.
//
// A call that may have run is retried only if Repeats allows that: its method is idempotent or read-only, and it is not in a
// transaction. An idempotent call keeps its id (Calling.Root), so that its transaction commits only once. routedCall.earlier
// remembers such an attempt. If the last attempt is then not executed, callError reports wire.ErrUnknown, so that the caller does
// not conclude that the call never ran.
//
// Background work (background.go) may carry a series: the arguments of further calls of the same method, of which the silo runs
// as many as it chooses. The reply's Passed reports how many succeeded before the last one.

// Router sends calls to the silo that owns the grain, and retries calls that were not executed.
type Router struct {
	Peers Peers // for ServiceCalls
	// Refresh asks for a view with at least that number. It returns when there is such a view, or after a short time.
	Refresh func(ctx context.Context, number uint64)
	// Leased reports whether this silo has a lease; nil for a client, which needs none.
	Leased func() bool
	// Barred returns an error that matches wire.ErrNotExecuted if no silo will accept a call. It may be nil.
	Barred func() error
	// Patience is how long a call is retried while it reaches only silos without a lease, or while this silo has no lease and
	// reaches nobody. A longer time rides out more of an election, and a shorter time lets callers turn to another silo sooner.
	// The default is 3 s.
	Patience time.Duration
	// Slot is the slot of a grain as far as this silo knows. It is nil for a client, which routes by the hash. The receiving silo
	// then forwards the calls of a grain whose slot was chosen by //grain:place.
	Slot func(wire.ID) int
	// PeerCalls is how many requests of this silo another silo serves at a time. Background work gets half. Default 8,192.
	PeerCalls int

	workers       workers           // the kinds that any silo may serve
	background    backgroundLimiter // counts the background work in flight
	fetchRegistry fetchRegistry     // the changes that calls in flight did not carry along

	retryUnknown faults.Switch // a fault for tests: calls that may have run are retried
	retryForever bool          // for tests: calls are retried until their contexts end
}

// Calling is the information that a call carries from the turn or transaction in which it is made.
type Calling struct {
	Root  wire.BlockID
	Retry bool
	// Answered and Within are as in [CallRequest].
	Answered uint64
	Within   commit.Attempt
	Chain    []Link
	In       *Branch // nil outside any transaction
	By       view.Grant
	// Here runs the call on this silo, which holds the grain as far as the router knows. done is false if the call was not
	// executed. refused is then a *view.Refusal, or another error that gives the reason. callID and retry belong to the current
	// attempt.
	Here func(callID wire.BlockID, retry bool) (done bool, refused, err error)
	// May is called before each attempt, and its error ends the call. It may be nil.
	May func() error
	// Effects records what the call has done outside of the transaction In. It may be nil.
	Effects wire.EffectRecorder
	// Unsure reports whether the call was made before, and may have run.
	Unsure bool
	// For is the client that a silo makes the call for; nil for a call of its own. Here is not used then.
	For *Relay

	backgroundID uint64          // CallRequest.Try; 0 unless the call is background work
	series       *wire.Series    // sent along with the attempt
	changes      outgoingChanges // the changes of In
}

// Relay describes how a silo makes a call for a client that cannot route the call itself. The call travels as a forwarded call,
// so the silo that runs it checks the client's authorization.
type Relay struct {
	Principal string
	Claims    *wire.Claims
	// Written is the set of variables that the client's session has changed recently.
	Written wire.Written
	// IsClient reports whether the caller is a client that dials silos, and not a session.
	IsClient bool
	// Serve is this silo's handler of calls from silos.
	Serve func(ctx context.Context, request []byte) ([]byte, error)
	// ServeRequest replaces Serve outside of transactions, and saves encoding the call. It may be nil.
	ServeRequest func(ctx context.Context, request CallRequest) ([]byte, error)
}

// Stale is the error of a call that was refused because the calling activation has been replaced. The call was not executed, and
// the caller's turn is over.
type Stale struct{ CallError wire.CallError }

func (e *Stale) Error() string { return e.CallError.Error() }

// Unwrap returns the *wire.CallError, whose cause is wire.ErrFenced.
func (e *Stale) Unwrap() error { return &e.CallError }

// DefaultTimeout bounds a call whose context has no deadline.
const DefaultTimeout = calling.DefaultTimeout

// Bounded returns ctx, with DefaultTimeout if it has no deadline.
func Bounded(ctx context.Context) (context.Context, context.CancelFunc) { return calling.Bounded(ctx) }

// Call makes the call at the silo that owns the grain. self is this silo, at which c.Here makes the call; "" for a client.
//
// A call that certainly was not executed is retried until ctx ends, at the silos that refusals and newer memberships name. If it
// finds no silo with a lease for Patience, it fails with wire.ErrNoLease. A call that may have run is retried only if that is
// harmless, and outside transactions: see Repeats. An error of c.May is returned unchanged. *Stale means that the calling
// activation must end. For a *wire.BackgroundCall, the default timeout limits only the search for a silo that accepts it.
func (r *Router) Call(ctx context.Context, self view.SiloID, to wire.ID, inv wire.Invocation, c Calling) error {
	if c.In.IsDetached(ctx) {
		var release func()
		ctx, release = c.In.Attach(ctx)
		defer release()
	}

	searchCtx, cancel := Bounded(ctx)
	defer cancel()

	if b, ok := inv.(*wire.BackgroundCall); ok {
		var cancelCall context.CancelFunc
		ctx, cancelCall = context.WithTimeout(ctx, b.Longest()+wire.Grace)
		defer cancelCall()
		// The attempt gets a random number other than 0, by which the silo can be asked about it.
		c.May, c.backgroundID, c.series = b.May, rand.Uint64()|1, b.Series
	} else {
		ctx = searchCtx
	}

	rc := &routedCall{Router: r, ctx: ctx, to: to, inv: inv, call: c}
	if c.Unsure {
		rc.prepareRetry()
	}
	if c.In != nil {
		rc.call.changes = c.In.changesToSend()
	}

	if rc.call.changes.partial {
		rc.call.changes.addr = r.Peers.Node.Addr()
		rc.call.changes.ticket = r.fetchRegistry.add(c.In)
		defer r.fetchRegistry.remove(rc.call.changes.ticket)
	}

	if !rc.maySkipEncoding() {
		rc.payload = encode(ctx, to, inv, &rc.call)
	}

	var refused error
	var newestView uint64      // the newest view that any refusal has named
	var redirect string        // the grain's address according to that view
	var noLeaseSince time.Time // since when every attempt has failed for lack of a lease
	delay := minRetryDelay
	for {
		var result attemptResult
		if c.May != nil {
			if err := c.May(); err != nil {
				return err
			}
		}

		if r.Barred != nil {
			if err := r.Barred(); err != nil {
				return rc.fail(err, "")
			}
		}

		v := r.Peers.Views.Current()
		owner, ok := r.owner(v, to)
		switch {
		case redirect != "":
			result = rc.attempt(ctx, redirect)
		case !ok && isUnknownKind(v, to.Kind()):
			return rc.fail(wire.ErrNoSuchKind, fmt.Sprintf("as of version %d of the membership, %s", v.Number, explainMissingKind(v, to.Kind())))
		case !ok:
			result.err = fmt.Errorf("no silo that is active can serve it%s", labelAdvice(v, to.Kind()))
		case owner.ID == self && c.For == nil:
			result = rc.callLocally(ctx)
		default:
			result = rc.attempt(ctx, owner.Addr)
		}

		if result.done {
			return result.err
		}

		if result.mayHaveRun && rc.earlier == calling.None {
			rc.prepareRetry()
			rc.payload = encode(ctx, to, inv, &rc.call)
		}

		if rc.call.series != nil { // the stream events in the series may be deleted while the call waits
			rc.call.series = nil
			rc.payload = encode(ctx, to, inv, &rc.call)
		}

		refused = result.err
		redirect = ""
		if result.holder != "" && result.view > newestView {
			// Only a redirect from a newer membership is followed, so two silos that disagree cannot send the call back and
			// forth.
			newestView = result.view

			// A redirect to this silo itself is not followed. The wait below is for the membership that says so.
			if member, _ := v.At(result.holder); self == "" || member.ID != self {
				redirect = result.holder
				continue
			}
		}

		if !result.noLease {
			noLeaseSince = time.Time{}
		} else if noLeaseSince.IsZero() {
			noLeaseSince = time.Now()
		} else if time.Since(noLeaseSince) > r.noLeaseTimeout() {
			return rc.fail(wire.ErrNoLease, refused.Error())
		}

		if !r.wait(searchCtx, delay, result.view, owner.Run) {
			return rc.fail(wire.ErrNotExecuted, fmt.Sprintf("gave up when the context ended (%v); the last refusal: %s", context.Cause(searchCtx), refused))
		}
		if c.In != nil && c.In.Err() != nil { // the grain may wait for a lock of this attempt, and ctx may never be cancelled
			return rc.fail(wire.ErrAborted, "the transaction's attempt is over")
		}

		delay = backoff.Next(delay, maxRetryDelay)
		if r.hasLeft(owner.Run) {
			delay = minRetryDelay // a refusal by the next holder has a different cause
		}
	}
}

// scratchPool has buffers for encoded arguments, until they are copied into a request.
var scratchPool = sync.Pool{New: func() any { return new([]byte) }}

// maxScratch is the capacity of the largest buffer that is returned to the pool.
const maxScratch = 64 << 10

// encode returns the encoded request of a call.
func encode(ctx context.Context, to wire.ID, inv wire.Invocation, c *Calling) []byte {
	args := scratchPool.Get().(*[]byte)
	*args = inv.AppendArgs((*args)[:0])
	req := requestOf(ctx, to, inv, c, *args)
	b := req.Append(nil)

	if cap(*args) <= maxScratch {
		scratchPool.Put(args)
	}

	return b
}

// requestOf returns the request of a call with those encoded arguments.
func requestOf(ctx context.Context, to wire.ID, inv wire.Invocation, c *Calling, args []byte) CallRequest {
	method := inv.Method().Info()
	req := CallRequest{
		To:       to,
		Method:   method.Number,
		Args:     args,
		Root:     c.Root,
		Retry:    c.Retry,
		Answered: c.Answered,
		Within:   c.Within,
		Chain:    c.Chain,
		By:       c.By,
		Values:   wire.ValuesOf(ctx),
		OneWay:   inv.Traits().OneWay,
	}

	if c.In != nil {
		req.Block, req.Coordinator, req.After, req.Mode = c.In.Holder, c.In.Coordinator, c.In.After, c.In.modeToSend(ctx)
		req.Changes = c.changes.ops
		req.Changed = c.changes.lastOrder
		req.ChangesAt = c.changes.addr
		req.ChangesTicket = c.changes.ticket
	}

	if req.OneWay && wire.IsOrdered(inv.Method()) {
		req.OneWay = false
		req.Ordered = true
	}

	req.Claims = req.Values.Claims()
	if cause := req.Values.Cause(); cause != nil {
		req.Caused = true
		req.CausePosition = cause.Position()
	}

	if c.For != nil {
		req.Forwarded = true
		req.Origin = OriginClient
		req.Principal = c.For.Principal
		req.Claims = c.For.Claims
		req.Values = req.Values.FromSession(wire.Origin{Principal: c.For.Principal, Client: true, Session: !c.For.IsClient, Direct: true}, c.For.Written)
	}

	if b, ok := inv.(*wire.BackgroundCall); ok {
		req.Background = &b.Background
		req.Try = c.backgroundID
	}

	if c.series != nil {
		req.Series = c.series.Args
	}
	if method.Of != nil {
		req.Of = *method.Of
	}

	return req
}

// isUnknownKind reports whether some silo is active, and no member, live or dead, hosts the kind.
func isUnknownKind(v *view.Table, kind string) bool {
	anyActive := false
	for i := range v.Members {
		if v.Members[i].Hosts(kind) {
			return false
		}
		anyActive = anyActive || v.Members[i].State == view.Active
	}

	return anyActive
}

// explainMissingKind explains why no silo hosts a kind, and what to do.
func explainMissingKind(v *view.Table, kind string) string {
	if advice := labelAdvice(v, kind); advice != "" {
		return "no silo has its label" + advice
	}
	return "no silo was given it: add the Grains() of its package to Config.Grains"
}

// labelAdvice describes which label a silo needs to host a kind. It returns "" if no such label is known.
func labelAdvice(v *view.Table, kind string) string {
	label := v.LabelOf(kind)
	if label == "" {
		return ""
	}

	entry := strconv.Quote(label)
	if name, value, exact := strings.Cut(label, "="); exact {
		entry = fmt.Sprintf("%q: %q", name, value)
	}

	return fmt.Sprintf(": grains of kind %s need a silo with the label %s. Start one with %s in its Config.Labels", kind, label, entry)
}

const (
	minRetryDelay = 5 * time.Millisecond
	maxRetryDelay = 200 * time.Millisecond
)

func (r *Router) noLeaseTimeout() time.Duration {
	switch {
	case r.retryForever:
		return time.Duration(math.MaxInt64)
	case r.Patience <= 0:
		return 3 * time.Second
	}

	return r.Patience
}

// wait waits for a view with at least that number, or for the delay. It returns false if ctx ends. There is no delay once the
// holder that was tried is no longer a member, because the next attempt goes to another silo.
func (r *Router) wait(ctx context.Context, delay time.Duration, number uint64, holder view.Run) bool {
	start := time.Now()
	if number > 0 {
		bounded, cancel := context.WithTimeout(ctx, 4*delay)
		r.Refresh(bounded, number)
		cancel()
	}

	if r.hasLeft(holder) {
		return ctx.Err() == nil
	}

	return backoff.Sleep(ctx, delay-time.Since(start))
}

// hasLeft reports whether a holder is no longer a member.
func (r *Router) hasLeft(holder view.Run) bool {
	_, member := r.Peers.Views.Current().Has(holder)
	return !member && !holder.IsZero()
}

// Unproven reports whether err means that the outcome of the call to the given grain is unknown, as opposed to an error that the
// method has returned.
func Unproven(err error, to wire.ID) bool {
	e, ok := err.(*wire.CallError)
	return ok && e.To == to && e.Cause == wire.ErrUnknown
}

// routedCall is the state of one Router.Call, over all its attempts.
type routedCall struct {
	*Router
	ctx     context.Context // the call's context, to check whether it has ended
	to      wire.ID
	inv     wire.Invocation
	call    Calling
	payload []byte
	earlier calling.Earlier // whether an earlier attempt may have run
}

// attemptResult is the result of one attempt. If done is true, the call ends with err. Otherwise the call is retried, at another
// silo or later, and err is the reason.
type attemptResult struct {
	done       bool
	err        error  // nil if the call is done and has succeeded
	view       uint64 // the view to wait for, or the view that names the holder
	holder     string // the address of the grain's silo, if the refusing silo knows it
	noLease    bool   // the attempt failed for lack of a lease
	mayHaveRun bool   // the call may have been executed, and is retried anyway
}

// Repeats reports whether a call that may have run is retried. That is so outside transactions, if the method declares that a
// retry is harmless.
func Repeats(ctx context.Context, inv wire.Invocation) bool {
	return calling.Repeats(ctx, inv.Traits())
}

// prepareRetry prepares the retry of a call that may have run. calling.Again returns the id and the retry flag to send from now on.
func (rc *routedCall) prepareRetry() {
	rc.earlier, rc.call.Root, rc.call.Retry = calling.Again(rc.inv.Traits(), rc.call.Root)
}

// retryIfRepeatable handles an attempt that may have run. It asks for another attempt if the call may be retried. Otherwise it
// returns result, which ends the call.
func (rc *routedCall) retryIfRepeatable(ctx context.Context, result attemptResult) attemptResult {
	if result.done && ctx.Err() == nil && Repeats(ctx, rc.inv) {
		return attemptResult{err: result.err, view: rc.Peers.Views.Current().Number + 1, mayHaveRun: true}
	}
	return result
}

func (rc *routedCall) fail(cause error, detail string) error {
	e := &wire.CallError{To: rc.to, Method: rc.inv.Method().Info().Name, Cause: cause, Detail: detail}
	if cause == wire.ErrUnknown {
		e.Call = rc.call.Root
	}
	if cause == wire.ErrUnknown || cause == wire.ErrNotExecuted {
		e.Ended = rc.ctx.Err()
	}

	return rc.callError(e)
}

// lostResult ends a call that may have run. It marks the call's transaction for abort, because the records of what the call did
// have not arrived.
func (rc *routedCall) lostResult(cause error, detail string) attemptResult {
	err := rc.fail(cause, detail)
	if rc.call.In != nil {
		rc.call.In.Doom(calling.AbortCause(err, rc.inv.Method().Info().Of))
	} else if rc.call.Effects != nil && cause != wire.ErrNotExecuted && !rc.inv.Traits().ReadOnly {
		rc.call.Effects.RecordEffects(wire.Changed)
	}

	return attemptResult{done: true, err: err}
}

func (rc *routedCall) failedResult(cause error, detail string) attemptResult {
	return attemptResult{done: true, err: rc.fail(cause, detail)}
}

// callError turns the error of an attempt into the error of the whole call. Judge replaces an error that means "not executed" with
// wire.ErrUnknown if an earlier attempt may have run.
func (rc *routedCall) callError(err error) error {
	return rc.earlier.Judge(err, rc.to, rc.inv, rc.call.Root)
}

// callLocally runs the call on this silo.
func (rc *routedCall) callLocally(ctx context.Context) attemptResult {
	done, refused, err := rc.call.Here(rc.call.Root, rc.call.Retry)
	if done && Unproven(err, rc.to) {
		return rc.retryIfRepeatable(ctx, attemptResult{done: true, err: err})
	}
	if done {
		return attemptResult{done: true, err: rc.callError(err)}
	}

	r := attemptResult{err: refused}
	if v := (*view.Refusal)(nil); errors.As(refused, &v) {
		r.noLease = v.Reason == view.NoLease
		if v.Reason == view.Elsewhere {
			r.view = v.View
			r.holder = v.Holder.Addr
		}
	}

	return r
}

// attempt sends the call once.
func (rc *routedCall) attempt(ctx context.Context, addr string) attemptResult {
	if err := CheckChain(len(rc.call.Chain)); err != nil {
		return rc.failedResult(err, "")
	}

	if rc.call.In != nil {
		rc.call.In.Join(commit.Participant{Node: addr, Grain: rc.to})
	}

	b, err := rc.request(ctx, addr)
	if err != nil {
		var tooLarge *actor.TooLarge
		// Fate classifies the error: not executed, too large, unknown, or nil for an error of the remote handler.
		switch cause := Fate(err); {
		case err == errBackgroundLimit:
			return rc.failedResult(wire.ErrOverloaded, "silo "+addr+": "+err.Error())
		case errors.As(err, &tooLarge) && !tooLarge.Reply: // it was not sent
			const advice = "the call has %d bytes, and the limit is %d. Send less at a time, or raise Config.MaxMessage on all silos and clients"
			return rc.failedResult(errTooLarge, fmt.Sprintf(advice, tooLarge.Size, tooLarge.Limit-Overhead))
		case cause == wire.ErrNotExecuted && errors.As(err, new(*actor.LimitReached)): // too many requests are already in flight
			return rc.failedResult(wire.ErrOverloaded, err.Error())
		// The silo may be gone, so wait for the next membership. If this silo has no lease, it may be the one that is cut
		// off.
		case (cause == wire.ErrNotExecuted || rc.retryUnknown.On()) && ctx.Err() == nil:
			noLease := rc.Leased != nil && !rc.Leased()
			return attemptResult{err: err, view: rc.Peers.Views.Current().Number + 1, noLease: noLease}
		case cause == nil: // the silo's handler has failed
			return rc.lostResult(wire.ErrUnknown, err.Error())
		case cause == wire.ErrUnknown:
			return rc.retryIfRepeatable(ctx, rc.lostResult(cause, "silo "+addr+": "+err.Error()))
		default:
			// The reply was too large, or the call was not executed and ctx has ended.
			return rc.lostResult(cause, "silo "+addr+": "+err.Error())
		}
	}

	reply, err := DecodeCallReply(b)
	if err != nil {
		return rc.lostResult(wire.ErrUnknown, "the reply of "+addr+": "+err.Error())
	}

	if rc.call.In != nil {
		rc.call.In.Merge(reply.Record...)
		rc.call.In.Check(reply.Checks...)
		if reply.Refused {
			rc.call.In.Refuse()
		}
		if len(reply.Doomed) > 0 {
			rc.call.In.Doom(fmt.Errorf("silo %s: %w", addr, wire.DecodeError(reply.Doomed, nil)))
		}

		if method := rc.inv.Method().Info(); method.Of != nil && method.Of.Transparent {
			if err := rc.call.In.DoomIfAbandoned(ctx, rc.to, method.Name); err != nil {
				return attemptResult{done: true, err: err}
			}
		}
	}

	if reply.Effects != 0 && rc.call.Effects != nil {
		rc.call.Effects.RecordEffects(reply.Effects)
	}
	if s := rc.call.series; s != nil {
		s.Passed.Store(int32(min(reply.Passed, uint32(len(s.Args)))))
	}

	return rc.handleReply(ctx, addr, &reply)
}

// maySkipEncoding reports whether the call is encoded only if it has to leave this silo.
func (rc *routedCall) maySkipEncoding() bool {
	return rc.call.For != nil && rc.call.For.ServeRequest != nil && rc.call.In == nil
}

func (rc *routedCall) request(ctx context.Context, addr string) ([]byte, error) {
	isRelayedHere := rc.call.For != nil && addr == rc.Peers.Node.Addr()
	if isRelayedHere && rc.maySkipEncoding() {
		return rc.call.For.ServeRequest(ctx, requestOf(ctx, rc.to, rc.inv, &rc.call, rc.inv.AppendArgs(nil)))
	}

	if rc.payload == nil {
		rc.payload = encode(ctx, rc.to, rc.inv, &rc.call)
	}
	if isRelayedHere {
		return rc.call.For.Serve(ctx, rc.payload)
	}
	if rc.call.backgroundID != 0 {
		heapCopy := *rc // only this copy escapes to the heap, so rc stays on the stack for other calls
		return heapCopy.requestAndPoll(ctx, addr)
	}
	return rc.Peers.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, rc.Peers.Service, rc.payload)
}

// detailWithCaller returns the detail of a reply, prefixed with the address of this node.
func (rc *routedCall) detailWithCaller(reply *CallReply) string {
	return "called from " + rc.Peers.Node.Addr() + ": " + reply.Detail
}

// handleReply converts a reply into the result of the attempt.
func (rc *routedCall) handleReply(ctx context.Context, addr string, reply *CallReply) attemptResult {
	// Anywhere shows that the kind is a stateless worker, and StatusNotOwner that it is not (router_workers.go).
	if reply.Anywhere || reply.Status == StatusNotOwner {
		rc.workers.learn(rc.to.Kind(), reply.Anywhere)
	}

	switch reply.Status {
	case StatusOK:
		if rc.inv.Traits().OneWay {
			return attemptResult{done: true}
		}
		if err := rc.inv.DecodeResult(reply.Result); err != nil {
			return rc.failedResult(wire.ErrUnknown, "it ran, and its result cannot be decoded here: "+err.Error())
		}

		return attemptResult{done: true}
	case StatusError:
		return attemptResult{done: true, err: rc.callError(rc.inv.DecodeError(reply.Error))}
	case StatusNotOwner:
		return attemptResult{
			err:    fmt.Errorf("silo %s: the grain is elsewhere in version %d of the membership", addr, reply.Number),
			view:   reply.Number,
			holder: reply.Holder,
		}
	case StatusMoving:
		return attemptResult{err: errors.New(reply.Detail), view: reply.Number + 1}
	case StatusNoLease:
		return attemptResult{err: errors.New(reply.Detail), noLease: true}
	case StatusRefused:
		if rc.Leased == nil { // new views are not pushed to a client, and this may be the next incarnation of a silo whose grains have moved
			return attemptResult{err: errors.New(reply.Detail), view: rc.Peers.Views.Current().Number + 1}
		}
		return attemptResult{err: errors.New(reply.Detail)}
	case StatusStale:
		stale := &Stale{wire.CallError{To: rc.to, Method: rc.inv.Method().Info().Name, Cause: wire.ErrFenced, Detail: "silo " + addr + ": " + reply.Detail}}
		return attemptResult{done: true, err: stale}
	case StatusNoKind:
		return rc.failedResult(wire.ErrNoSuchKind, reply.Detail)
	case StatusNoMethod:
		return rc.failedResult(wire.ErrNoSuchMethod, rc.detailWithCaller(reply))
	case StatusCycle:
		return rc.failedResult(wire.ErrCycle, reply.Detail)
	case StatusOverloaded:
		return rc.failedResult(wire.ErrOverloaded, "silo "+addr+": "+reply.Detail)
	case StatusIncompatible:
		return rc.failedResult(wire.ErrIncompatible, rc.detailWithCaller(reply))
	case StatusReplyLost:
		return rc.failedResult(wire.ErrReplyLost, reply.Detail)
	case StatusDenied:
		return rc.failedResult(wire.ErrDenied, strings.TrimSuffix(reply.Detail, ": "+wire.ErrDenied.Error()))
	case StatusResultLost:
		return rc.failedResult(wire.ErrTooLarge, reply.Detail)
	case StatusUnknown:
		return rc.retryIfRepeatable(ctx, rc.lostResult(wire.ErrUnknown, reply.Detail))
	}

	return rc.lostResult(wire.ErrUnknown, reply.Detail)
}
