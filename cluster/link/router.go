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

// Router.Call makes one call of a grain, on the caller's goroutine, for a client or for a silo's host of grains. It encodes
// the request, and then loops: it finds the grain's silo in the membership (a view), tries there, and reads the tryResult. A
// refusal that names another silo is followed at once. After other refusals it waits for a newer membership, or pauses.
// Inside an atomic block, each reply is merged into the Branch.
//
// A call that may have run is repeated only if Repeats allows that: its method is idempotent or read-only, and it is in no
// block. An idempotent call keeps its Root, so that its block commits once. routedCall.earlier remembers such a try. If the
// last try then is not executed, judge reports wire.ErrUnknown, so that the caller does not take the whole call for undone.
//
// Background work (background.go) may carry a series: the arguments of further calls of the same method, of which the silo
// makes as many as it likes. The reply's Passed says how many succeeded before the last one.

// Router sends calls to the silo that owns the grain, and again where one did not execute.
type Router struct {
	Peers Peers // of ServiceCalls
	// Refresh asks for a view with at least that number; it returns when there is one, or soon.
	Refresh func(ctx context.Context, number uint64)
	// Leased says whether this silo has a lease; nil for a client, which needs none.
	Leased func() bool
	// Barred says why no silo will take a call, with an error that is a wire.ErrNotExecuted. It may be nil.
	Barred func() error
	// Patience is how long a call is repeated while it meets only silos without a lease, or while this silo has no lease and
	// reaches nobody. Longer rides out more of an election; shorter lets callers turn to another silo sooner. Default 3 s.
	Patience time.Duration
	// Slot is the slot of a grain as far as this silo knows. It is nil for a client, which goes by the hash: the silo
	// there forwards the calls of a grain whose slot was chosen.
	Slot func(wire.ID) int
	// PeerCalls is how many requests of this silo another serves at a time. Background work gets half. Default 8,192.
	PeerCalls int

	workers workers // the kinds that each silo serves
	tries   tries   // of background work, that are under way
	offers  offers  // of the changes that calls under way did not take along

	retryUnknown faults.Switch // a fault for tests: what may have run is made again
	everPatient  bool          // another: calls are made again until their contexts end
}

// Calling is what a call takes along of the turn or block that it is made in.
type Calling struct {
	Root  wire.BlockID
	Retry bool
	// Answered and Within are those of the [CallRequest].
	Answered uint64
	Within   commit.Attempt
	Chain    []Link
	In       *Branch // nil outside any block
	By       view.Grant
	// Here makes the call at this silo, which holds the grain as far as the router knows. Done is false
	// where it was not executed; refused is then a *view.Refusal or says why in another way.
	// Root and retry are those of the try.
	Here func(root wire.BlockID, retry bool) (done bool, refused, err error)
	// May is called before each try, and its error ends the call. It may be nil.
	May func() error
	// Effects is told what the call has done outside of In. It may be nil.
	Effects wire.EffectRecorder
	// Unsure says that the call was made before, and may have run.
	Unsure bool
	// For is the client that a silo makes the call for; nil for a call of its own. Here is not used then.
	For *Relay

	try     uint64        // CallRequest.Try; 0 unless the call is background work
	series  *wire.Series  // that travels with the try
	changes passedChanges // of In
}

// Relay says how a silo makes a call for a client that cannot route it. The call travels as one that was sent on, so
// the silo that runs it asks whether the client may.
type Relay struct {
	Principal string
	Claims    *wire.Claims
	// Written is what the client's session has changed lately.
	Written wire.Written
	// IsClient says that the caller is a client that dials silos, and not a session.
	IsClient bool
	// Serve is this silo's handler of calls from silos.
	Serve func(ctx context.Context, request []byte) ([]byte, error)
	// ServeRequest replaces Serve outside of blocks, and saves encoding the call. It may be nil.
	ServeRequest func(ctx context.Context, request CallRequest) ([]byte, error)
}

// Stale is the error of a call that was refused because the grain that called has a successor. It was not
// executed, and the caller's turn is over.
type Stale struct{ CallError wire.CallError }

func (e *Stale) Error() string { return e.CallError.Error() }

// Unwrap gives the *wire.CallError, whose cause is wire.ErrFenced.
func (e *Stale) Unwrap() error { return &e.CallError }

// DefaultTimeout bounds a call whose context has no deadline.
const DefaultTimeout = calling.DefaultTimeout

// Bounded returns ctx, with the default limit where it has no deadline.
func Bounded(ctx context.Context) (context.Context, context.CancelFunc) { return calling.Bounded(ctx) }

// Call makes the call at the silo that owns the grain. self is this silo, at which c.Here makes the call; "" for a client.
//
// A call that surely did not execute is made again until ctx ends, at the silos that refusals and newer memberships name. If
// it meets no lease for Patience, it fails with wire.ErrNoLease. A call that may have run is made again only where that does
// no harm, and outside of blocks: see Repeats. An error of c.May is returned as it is. *Stale says that the calling
// activation must end. For a *wire.BackgroundCall, the default limit bounds only the search for a silo that takes it.
func (r *Router) Call(ctx context.Context, self view.SiloID, to wire.ID, inv wire.Invocation, c Calling) error {
	if c.In.IsDetached(ctx) {
		var release func()
		ctx, release = c.In.Attach(ctx)
		defer release()
	}

	searching, cancel := Bounded(ctx)
	defer cancel()

	if b, ok := inv.(*wire.BackgroundCall); ok {
		var end context.CancelFunc
		ctx, end = context.WithTimeout(ctx, b.Longest()+wire.Grace)
		defer end()
		// The try gets a random number other than 0, by which the silo can be asked about it.
		c.May, c.try, c.series = b.May, rand.Uint64()|1, b.Series
	} else {
		ctx = searching
	}

	j := &routedCall{Router: r, ctx: ctx, to: to, inv: inv, c: c}
	if c.Unsure {
		j.again()
	}
	if c.In != nil {
		j.c.changes = c.In.passed()
	}

	if j.c.changes.partial {
		j.c.changes.addr = r.Peers.Node.Addr()
		j.c.changes.ticket = r.offers.add(c.In)
		defer r.offers.remove(j.c.changes.ticket)
	}

	if !j.maySkipEncoding() {
		j.payload = encode(ctx, to, inv, &j.c)
	}

	var refused error
	var newest uint64          // of the views that refusals named
	var redirect string        // where the newest of them says that the grain is
	var noLeaseSince time.Time // since when every try has failed for lack of a lease
	pause := firstPause
	for {
		var answer tryResult
		if c.May != nil {
			if err := c.May(); err != nil {
				return err
			}
		}

		if r.Barred != nil {
			if err := r.Barred(); err != nil {
				return j.fail(err, "")
			}
		}

		v := r.Peers.Views.Current()
		owner, ok := r.owner(v, to)
		switch {
		case redirect != "":
			answer = j.attempt(ctx, redirect)
		case !ok && unheardOf(v, to.Kind()):
			return j.fail(wire.ErrNoSuchKind, fmt.Sprintf("as of version %d of the membership, %s", v.Number, missing(v, to.Kind())))
		case !ok:
			answer.why = fmt.Errorf("no silo that is active can serve it%s", labelled(v, to.Kind()))
		case owner.ID == self && c.For == nil:
			answer = j.here(ctx)
		default:
			answer = j.attempt(ctx, owner.Addr)
		}

		if answer.done {
			return answer.why
		}

		if answer.unsure && j.earlier == calling.None {
			j.again()
			j.payload = encode(ctx, to, inv, &j.c)
		}

		if j.c.series != nil { // its events may be deleted while the call waits
			j.c.series = nil
			j.payload = encode(ctx, to, inv, &j.c)
		}

		refused = answer.why
		redirect = ""
		if answer.holder != "" && answer.view > newest {
			// Only a redirect from a newer membership is followed, so two silos that disagree cannot send the call to and fro.
			newest = answer.view

			// A redirect to this silo itself is not followed. The wait below is for the membership that says so.
			if at, _ := v.At(answer.holder); self == "" || at.ID != self {
				redirect = answer.holder
				continue
			}
		}

		if !answer.noLease {
			noLeaseSince = time.Time{}
		} else if noLeaseSince.IsZero() {
			noLeaseSince = time.Now()
		} else if time.Since(noLeaseSince) > r.patience() {
			return j.fail(wire.ErrNoLease, refused.Error())
		}

		if !r.wait(searching, pause, answer.view, owner.Run) {
			return j.fail(wire.ErrNotExecuted, fmt.Sprintf("gave up when the context ended (%v); the last refusal: %s", context.Cause(searching), refused))
		}
		if c.In != nil && c.In.Err() != nil { // the grain may wait for a lock of this attempt, and ctx may never be cancelled
			return j.fail(wire.ErrAborted, "the atomic block's attempt is over")
		}

		pause = backoff.Next(pause, lastPause)
		if r.gone(owner.Run) {
			pause = firstPause // what the next holder refuses has another cause
		}
	}
}

// scratch is memory for arguments until they are in a request.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// maxScratch is the largest that is kept.
const maxScratch = 64 << 10

// encode returns the encoded request of a call.
func encode(ctx context.Context, to wire.ID, inv wire.Invocation, c *Calling) []byte {
	args := scratch.Get().(*[]byte)
	*args = inv.AppendArgs((*args)[:0])
	req := requestOf(ctx, to, inv, c, *args)
	b := req.Append(nil)

	if cap(*args) <= maxScratch {
		scratch.Put(args)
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
		req.Block, req.Coordinator, req.After, req.Mode = c.In.Holder, c.In.Coordinator, c.In.After, c.In.passedMode(ctx)
		req.Changes = c.changes.ops
		req.Changed = c.changes.last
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
		req.Try = c.try
	}

	if c.series != nil {
		req.Series = c.series.Args
	}
	if method.Of != nil {
		req.Of = *method.Of
	}

	return req
}

// unheardOf says that some silo is active, and that no member, living or dead, hosts the kind.
func unheardOf(v *view.Table, kind string) bool {
	some := false
	for i := range v.Members {
		if v.Members[i].Hosts(kind) {
			return false
		}
		some = some || v.Members[i].State == view.Active
	}

	return some
}

// missing says why no silo hosts a kind, and what to do.
func missing(v *view.Table, kind string) string {
	if why := labelled(v, kind); why != "" {
		return "no silo has its label" + why
	}
	return "no silo was given it: add the Grains() of its package to Config.Grains"
}

// labelled says which label a silo needs to host a kind, where that is known; else "".
func labelled(v *view.Table, kind string) string {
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
	firstPause = 5 * time.Millisecond
	lastPause  = 200 * time.Millisecond
)

func (r *Router) patience() time.Duration {
	switch {
	case r.everPatient:
		return time.Duration(math.MaxInt64)
	case r.Patience <= 0:
		return 3 * time.Second
	}

	return r.Patience
}

// wait waits for a view of at least that number, or for the pause; false when ctx ends. There is no pause once
// the holder that was tried is no member any more: the next try goes elsewhere.
func (r *Router) wait(ctx context.Context, pause time.Duration, number uint64, holder view.Run) bool {
	began := time.Now()
	if number > 0 {
		bounded, cancel := context.WithTimeout(ctx, 4*pause)
		r.Refresh(bounded, number)
		cancel()
	}

	if r.gone(holder) {
		return ctx.Err() == nil
	}

	return backoff.Sleep(ctx, pause-time.Since(began))
}

// gone says that a holder is no member any more.
func (r *Router) gone(holder view.Run) bool {
	_, member := r.Peers.Views.Current().Has(holder)
	return !member && !holder.IsZero()
}

// Unproven says that err is not a method's own: it may have run, and nobody knows.
func Unproven(err error, to wire.ID) bool {
	e, ok := err.(*wire.CallError)
	return ok && e.To == to && e.Cause == wire.ErrUnknown
}

// routedCall is the state of one Router.Call, over all its tries.
type routedCall struct {
	*Router
	ctx     context.Context // the call's, to ask whether it has ended
	to      wire.ID
	inv     wire.Invocation
	c       Calling
	payload []byte
	earlier calling.Earlier // whether an earlier try may have run
}

// tryResult is what became of one try. If done is true, the call ends with the error why. Otherwise the call is made again,
// at another silo or later, and why is the reason.
type tryResult struct {
	done    bool
	why     error  // nil where it is done, and went well
	view    uint64 // the view to wait for, or that knows the holder
	holder  string // the address of the grain's silo, if the refusing silo knows it
	noLease bool   // there is no lease
	unsure  bool   // it may have been executed, and is made again all the same
}

// Repeats says whether a call that may have run is made again: outside of blocks, where the method says that
// it does no harm.
func Repeats(ctx context.Context, inv wire.Invocation) bool {
	return calling.Repeats(ctx, inv.Traits())
}

// again prepares a try of a call that may have run.
func (j *routedCall) again() {
	j.earlier, j.c.Root, j.c.Retry = calling.Again(j.inv.Traits(), j.c.Root)
}

// unsure handles a try that may have run. It asks for another try if the call may be repeated. Otherwise it returns err,
// which ends the call.
func (j *routedCall) unsure(ctx context.Context, err tryResult) tryResult {
	if err.done && ctx.Err() == nil && Repeats(ctx, j.inv) {
		return tryResult{why: err.why, view: j.Peers.Views.Current().Number + 1, unsure: true}
	}
	return err
}

func (j *routedCall) fail(cause error, detail string) error {
	e := &wire.CallError{To: j.to, Method: j.inv.Method().Info().Name, Cause: cause, Detail: detail}
	if cause == wire.ErrUnknown {
		e.Call = j.c.Root
	}
	if cause == wire.ErrUnknown || cause == wire.ErrNotExecuted {
		e.Ended = j.ctx.Err()
	}

	return j.judge(e)
}

// lost ends a call that may have run. It dooms the call's block, because the records of what the call did have not arrived.
func (j *routedCall) lost(cause error, detail string) tryResult {
	err := j.fail(cause, detail)
	if j.c.In != nil {
		j.c.In.Doom(calling.AbortCause(err, j.inv.Method().Info().Of))
	} else if j.c.Effects != nil && cause != wire.ErrNotExecuted && !j.inv.Traits().ReadOnly {
		j.c.Effects.RecordEffects(wire.Changed)
	}

	return tryResult{done: true, why: err}
}

func (j *routedCall) failed(cause error, detail string) tryResult {
	return tryResult{done: true, why: j.fail(cause, detail)}
}

// judge turns the error of a try into that of the call.
func (j *routedCall) judge(err error) error { return j.earlier.Judge(err, j.to, j.inv, j.c.Root) }

// here makes the call at this silo.
func (j *routedCall) here(ctx context.Context) tryResult {
	done, refused, err := j.c.Here(j.c.Root, j.c.Retry)
	if done && Unproven(err, j.to) {
		return j.unsure(ctx, tryResult{done: true, why: err})
	}
	if done {
		return tryResult{done: true, why: j.judge(err)}
	}

	r := tryResult{why: refused}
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
func (j *routedCall) attempt(ctx context.Context, addr string) tryResult {
	if err := CheckChain(len(j.c.Chain)); err != nil {
		return j.failed(err, "")
	}

	if j.c.In != nil {
		j.c.In.Join(commit.Participant{Node: addr, Grain: j.to})
	}

	b, err := j.request(ctx, addr)
	if err != nil {
		var large *actor.TooLarge
		switch fate := Fate(err); {
		case err == errManyTries:
			return j.failed(wire.ErrOverloaded, "silo "+addr+": "+err.Error())
		case errors.As(err, &large) && !large.Reply: // it was not sent
			const advice = "the call has %d bytes, and the limit is %d. Send less at a time, or raise Config.MaxMessage on all silos and clients"
			return j.failed(errTooLarge, fmt.Sprintf(advice, large.Size, large.Limit-Overhead))
		case fate == wire.ErrNotExecuted && errors.As(err, new(*actor.LimitReached)): // there is too much already
			return j.failed(wire.ErrOverloaded, err.Error())
		// The silo may be gone, so wait for the next membership. If this silo has no lease, it may be the one that is cut
		// off.
		case (fate == wire.ErrNotExecuted || j.retryUnknown.On()) && ctx.Err() == nil:
			alone := j.Leased != nil && !j.Leased()
			return tryResult{why: err, view: j.Peers.Views.Current().Number + 1, noLease: alone}
		case fate == nil: // the silo's handler has failed
			return j.lost(wire.ErrUnknown, err.Error())
		case fate == wire.ErrUnknown:
			return j.unsure(ctx, j.lost(fate, "silo "+addr+": "+err.Error()))
		default:
			// The reply was too large, or the call was not executed and ctx has ended.
			return j.lost(fate, "silo "+addr+": "+err.Error())
		}
	}

	reply, err := DecodeCallReply(b)
	if err != nil {
		return j.lost(wire.ErrUnknown, "the reply of "+addr+": "+err.Error())
	}

	if j.c.In != nil {
		j.c.In.Merge(reply.Record...)
		j.c.In.Check(reply.Checks...)
		if reply.Refused {
			j.c.In.Refuse()
		}
		if len(reply.Doomed) > 0 {
			j.c.In.Doom(fmt.Errorf("silo %s: %w", addr, wire.DecodeError(reply.Doomed, nil)))
		}

		if method := j.inv.Method().Info(); method.Of != nil && method.Of.Transparent {
			if err := j.c.In.DoomIfAbandoned(ctx, j.to, method.Name); err != nil {
				return tryResult{done: true, why: err}
			}
		}
	}

	if reply.Effects != 0 && j.c.Effects != nil {
		j.c.Effects.RecordEffects(reply.Effects)
	}
	if s := j.c.series; s != nil {
		s.Passed.Store(int32(min(reply.Passed, uint32(len(s.Args)))))
	}

	return j.answered(ctx, addr, &reply)
}

// maySkipEncoding reports whether the call is encoded only if it has to leave this silo.
func (j *routedCall) maySkipEncoding() bool {
	return j.c.For != nil && j.c.For.ServeRequest != nil && j.c.In == nil
}

func (j *routedCall) request(ctx context.Context, addr string) ([]byte, error) {
	isRelayedHere := j.c.For != nil && addr == j.Peers.Node.Addr()
	if isRelayedHere && j.maySkipEncoding() {
		return j.c.For.ServeRequest(ctx, requestOf(ctx, j.to, j.inv, &j.c, j.inv.AppendArgs(nil)))
	}

	if j.payload == nil {
		j.payload = encode(ctx, j.to, j.inv, &j.c)
	}
	if isRelayedHere {
		return j.c.For.Serve(ctx, j.payload)
	}
	if j.c.try != 0 {
		follower := *j // only this copy escapes to the heap, so j stays on the stack for other calls
		return follower.follow(ctx, addr)
	}
	return j.Peers.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, j.Peers.Service, j.payload)
}

// called returns the detail of a reply, after the address of this node.
func (j *routedCall) called(reply *CallReply) string {
	return "called from " + j.Peers.Node.Addr() + ": " + reply.Detail
}

// answered reads a reply.
func (j *routedCall) answered(ctx context.Context, addr string, reply *CallReply) tryResult {
	// Anywhere shows that the kind is a stateless worker, and StatusNotOwner that it is not (workers.go).
	if reply.Anywhere || reply.Status == StatusNotOwner {
		j.workers.learn(j.to.Kind(), reply.Anywhere)
	}

	switch reply.Status {
	case StatusOK:
		if j.inv.Traits().OneWay {
			return tryResult{done: true}
		}
		if err := j.inv.DecodeResult(reply.Result); err != nil {
			return j.failed(wire.ErrUnknown, "it ran, and its result cannot be decoded here: "+err.Error())
		}

		return tryResult{done: true}
	case StatusError:
		return tryResult{done: true, why: j.judge(j.inv.DecodeError(reply.Error))}
	case StatusNotOwner:
		return tryResult{
			why:    fmt.Errorf("silo %s: the grain is elsewhere in version %d of the membership", addr, reply.Number),
			view:   reply.Number,
			holder: reply.Holder,
		}
	case StatusMoving:
		return tryResult{why: errors.New(reply.Detail), view: reply.Number + 1}
	case StatusNoLease:
		return tryResult{why: errors.New(reply.Detail), noLease: true}
	case StatusRefused:
		if j.Leased == nil { // a client is told no views, and this may be the next incarnation of a silo whose grains have moved
			return tryResult{why: errors.New(reply.Detail), view: j.Peers.Views.Current().Number + 1}
		}
		return tryResult{why: errors.New(reply.Detail)}
	case StatusStale:
		stale := &Stale{wire.CallError{To: j.to, Method: j.inv.Method().Info().Name, Cause: wire.ErrFenced, Detail: "silo " + addr + ": " + reply.Detail}}
		return tryResult{done: true, why: stale}
	case StatusNoKind:
		return j.failed(wire.ErrNoSuchKind, reply.Detail)
	case StatusNoMethod:
		return j.failed(wire.ErrNoSuchMethod, j.called(reply))
	case StatusCycle:
		return j.failed(wire.ErrCycle, reply.Detail)
	case StatusOverloaded:
		return j.failed(wire.ErrOverloaded, "silo "+addr+": "+reply.Detail)
	case StatusIncompatible:
		return j.failed(wire.ErrIncompatible, j.called(reply))
	case StatusReplyLost:
		return j.failed(wire.ErrReplyLost, reply.Detail)
	case StatusDenied:
		return j.failed(wire.ErrDenied, strings.TrimSuffix(reply.Detail, ": "+wire.ErrDenied.Error()))
	case StatusResultLost:
		return j.failed(wire.ErrTooLarge, reply.Detail)
	case StatusUnknown:
		return j.unsure(ctx, j.lost(wire.ErrUnknown, reply.Detail))
	}

	return j.lost(wire.ErrUnknown, reply.Detail)
}
