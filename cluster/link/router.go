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

// Router sends calls to the silo that owns the grain, and again where one did not execute.
type Router struct {
	Peers Peers // of ServiceCalls
	// Refresh asks for a view with at least that number; it returns when there is one, or soon.
	Refresh func(ctx context.Context, number uint64)
	// Leased says whether this silo has a lease; nil for a client, which needs none.
	Leased func() bool
	// Barred says why no silo will take a call, with an error that is a wire.ErrNotExecuted. It may be nil.
	Barred func() error
	// Patience is how long a call is made again while all that it meets are silos without a lease, or this
	// silo has none and reaches nobody. Longer rides out more of an election; shorter lets callers turn to
	// another silo sooner. Default 3 s.
	Patience time.Duration
	// Slot is the slot of a grain as far as this silo knows. It is nil for a client, which goes by the hash: the silo
	// there forwards the calls of a grain whose slot was chosen.
	Slot func(wire.ID) int
	// PeerCalls is how many requests of this silo another serves at a time. Background work gets half. Default 8,192.
	PeerCalls int

	workers workers // the kinds that each silo serves
	tries   tries   // of background work, that are under way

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
	// May is asked before each try whether whoever calls may still do so; nil: yes.
	May func() error
	// Unsure says that the call was made before, and may have run.
	Unsure bool
	// For is the client that a silo makes the call for; nil for a call of its own. Here is not used then.
	For *Relay

	try    uint64       // CallRequest.Try; 0 unless the call is background work
	series *wire.Series // that travels with the try
}

// Relay says how a silo makes a call for a client that cannot route it. The call travels as one that was sent on, so
// the silo that runs it asks whether the client may.
type Relay struct {
	Principal string
	Claims    *wire.Claims
	// Written is what the client's session has changed lately.
	Written wire.Written
	// Serve is this silo's handler of calls from silos.
	Serve func(ctx context.Context, request []byte) ([]byte, error)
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

// Call makes the call at the silo that owns the grain. Self is this node, where c.Here makes it; "" for a
// client. A call that surely did not execute is made again until ctx ends, with the silos that newer views
// and refusals name; for Patience alone while there is no lease wherever it comes, and then the error is
// wire.ErrNoLease. One that may have run is made again too where that does no harm, outside of blocks; see
// Repeats. An error of c.May is returned as it is; *Stale says that who calls must end. For a *wire.BackgroundCall
// the default limit bounds only the search for a silo that takes it.
func (r *Router) Call(ctx context.Context, self view.SiloID, to wire.ID, inv wire.Invocation, c Calling) error {
	searching, cancel := Bounded(ctx)
	defer cancel()
	if b, ok := inv.(*wire.BackgroundCall); ok {
		var end context.CancelFunc
		ctx, end = context.WithTimeout(ctx, b.Longest()+wire.Grace)
		defer end()
		c.May, c.try, c.series = b.May, rand.Uint64()|1, b.Series
	} else {
		ctx = searching
	}
	j := &journey{Router: r, ctx: ctx, to: to, inv: inv, c: c}
	if c.Unsure {
		j.again()
	}
	j.payload = encode(ctx, to, inv, &j.c)
	var refused error
	var newest uint64      // of the views that refusals named
	var straight string    // where the newest of them says that the grain is
	var hopeless time.Time // since when there is no lease wherever the call comes
	pause := firstPause
	for {
		var answer refusal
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
		case straight != "":
			answer = j.attempt(ctx, straight)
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
		refused, straight = answer.why, ""
		if answer.holder != "" && answer.view > newest {
			// Views only grow, so that two silos that disagree send nobody to and fro.
			newest = answer.view
			if at, _ := v.At(answer.holder); self == "" || at.ID != self {
				straight = answer.holder
				continue
			}
		}
		if !answer.hopeless {
			hopeless = time.Time{}
		} else if hopeless.IsZero() {
			hopeless = time.Now()
		} else if time.Since(hopeless) > r.patience() {
			return j.fail(wire.ErrNoLease, refused.Error())
		}
		if !r.wait(searching, pause, answer.view, owner.Run) {
			return j.fail(wire.ErrNotExecuted, fmt.Sprintf("gave up when the context ended (%v); the last refusal: %s", context.Cause(searching), refused))
		}
		if pause = backoff.Next(pause, lastPause); r.gone(owner.Run) {
			pause = firstPause // what the next holder refuses has another cause
		}
	}
}

// scratch is memory for arguments until they are in a request.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// maxScratch is the largest that is kept.
const maxScratch = 64 << 10

// encode is the request of a call.
func encode(ctx context.Context, to wire.ID, inv wire.Invocation, c *Calling) []byte {
	args := scratch.Get().(*[]byte)
	*args = inv.AppendArgs((*args)[:0])
	method := inv.Method().Info()
	req := CallRequest{To: to, Method: method.Number, Args: *args, Root: c.Root, Retry: c.Retry, Answered: c.Answered, Within: c.Within, Chain: c.Chain, By: c.By, Values: wire.ValuesOf(ctx), OneWay: inv.Traits().OneWay}
	if c.In != nil {
		req.Block, req.Coordinator, req.After, req.Mode = c.In.Holder, c.In.Coordinator, c.In.After, c.In.passedMode(ctx)
		req.Changes, req.Changed = c.In.passed()
	}
	req.Claims = req.Values.Claims()
	if c.For != nil {
		req.Forwarded, req.Origin, req.Principal, req.Claims = true, OriginClient, c.For.Principal, c.For.Claims
		req.Values = req.Values.FromSession(wire.Origin{Principal: c.For.Principal, Client: true, Session: true, Direct: true}, c.For.Written)
	}
	if b, ok := inv.(*wire.BackgroundCall); ok {
		req.Background, req.Try = &b.Background, c.try
	}
	if c.series != nil {
		req.Series = c.series.Args
	}
	if method.Of != nil {
		req.Of = *method.Of
	}
	b := req.Append(nil)
	if cap(*args) <= maxScratch {
		scratch.Put(args)
	}
	return b
}

// unheardOf says that no silo that the view remembers hosts the kind, and that there are silos.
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

// journey is a call on its way.
type journey struct {
	*Router
	ctx     context.Context // the call's, to ask whether it has ended
	to      wire.ID
	inv     wire.Invocation
	c       Calling
	payload []byte
	earlier calling.Earlier
}

// refusal is what became of one try. Where done is false it was not executed, and another silo, or the same
// one later, may take it.
type refusal struct {
	done     bool
	why      error  // nil where it is done, and went well
	view     uint64 // the view to wait for, or that knows the holder
	holder   string // the address of who holds the grain, if who refuses knows
	hopeless bool   // there is no lease
	unsure   bool   // it may have been executed, and is made again all the same
}

// Repeats says whether a call that may have run is made again: outside of blocks, where the method says that
// it does no harm.
func Repeats(ctx context.Context, inv wire.Invocation) bool {
	return calling.Repeats(ctx, inv.Traits())
}

// again prepares a try of a call that may have run.
func (j *journey) again() { j.earlier, j.c.Root, j.c.Retry = calling.Again(j.inv.Traits(), j.c.Root) }

// unsure is what became of a try of which nobody knows whether it ran. It ends the call, or does not; err says
// the same to the caller.
func (j *journey) unsure(ctx context.Context, err refusal) refusal {
	if err.done && ctx.Err() == nil && Repeats(ctx, j.inv) {
		return refusal{why: err.why, view: j.Peers.Views.Current().Number + 1, unsure: true}
	}
	return err
}

func (j *journey) fail(cause error, detail string) error {
	e := &wire.CallError{To: j.to, Method: j.inv.Method().Info().Name, Cause: cause, Detail: detail}
	if cause == wire.ErrUnknown {
		e.Call = j.c.Root
	}
	if cause == wire.ErrUnknown || cause == wire.ErrNotExecuted {
		e.Ended = j.ctx.Err()
	}
	return j.judge(e)
}

// lost says that it may have run, and that what it did in the block did not arrive.
func (j *journey) lost(cause error, detail string) refusal {
	err := j.fail(cause, detail)
	if j.c.In != nil {
		j.c.In.Doom(err)
	}
	return refusal{done: true, why: err}
}

func (j *journey) failed(cause error, detail string) refusal {
	return refusal{done: true, why: j.fail(cause, detail)}
}

// judge turns the error of a try into that of the call.
func (j *journey) judge(err error) error { return j.earlier.Judge(err, j.to, j.inv, j.c.Root) }

// here makes the call at this silo.
func (j *journey) here(ctx context.Context) refusal {
	done, refused, err := j.c.Here(j.c.Root, j.c.Retry)
	if done && Unproven(err, j.to) {
		return j.unsure(ctx, refusal{done: true, why: err})
	}
	if done {
		return refusal{done: true, why: j.judge(err)}
	}
	r := refusal{why: refused}
	if v := (*view.Refusal)(nil); errors.As(refused, &v) {
		r.hopeless = v.Reason == view.NoLease
		if v.Reason == view.Elsewhere {
			r.view, r.holder = v.View, v.Holder.Addr
		}
	}
	return r
}

// attempt sends the call once.
func (j *journey) attempt(ctx context.Context, addr string) refusal {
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
		case (fate == wire.ErrNotExecuted || j.retryUnknown.On()) && ctx.Err() == nil:
			alone := j.Leased != nil && !j.Leased()
			return refusal{why: err, view: j.Peers.Views.Current().Number + 1, hopeless: alone}
		case fate == nil:
			return j.lost(wire.ErrUnknown, err.Error())
		case fate == wire.ErrUnknown:
			return j.unsure(ctx, j.lost(fate, "silo "+addr+": "+err.Error()))
		default:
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
	}
	if s := j.c.series; s != nil {
		s.Passed.Store(int32(min(reply.Passed, uint32(len(s.Args)))))
	}
	return j.answered(ctx, addr, &reply)
}

func (j *journey) request(ctx context.Context, addr string) ([]byte, error) {
	if j.c.For != nil && addr == j.Peers.Node.Addr() {
		return j.c.For.Serve(ctx, j.payload)
	}
	if j.c.try != 0 {
		follower := *j // so that other journeys stay on the stack
		return follower.follow(ctx, addr)
	}
	return j.Peers.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, j.Peers.Service, j.payload)
}

// called adds to what a silo says of the caller which node that is.
func (j *journey) called(reply *CallReply) string {
	return "called from " + j.Peers.Node.Addr() + ": " + reply.Detail
}

// answered reads a reply.
func (j *journey) answered(ctx context.Context, addr string, reply *CallReply) refusal {
	if reply.Anywhere || reply.Status == StatusNotOwner {
		j.workers.learn(j.to.Kind(), reply.Anywhere)
	}
	switch reply.Status {
	case StatusOK:
		if j.inv.Traits().OneWay {
			return refusal{done: true}
		}
		if err := j.inv.DecodeResult(reply.Result); err != nil {
			return j.failed(wire.ErrUnknown, "it ran, and its result cannot be decoded here: "+err.Error())
		}
		return refusal{done: true}
	case StatusError:
		return refusal{done: true, why: j.judge(j.inv.DecodeError(reply.Error))}
	case StatusNotOwner:
		return refusal{why: fmt.Errorf("silo %s: the grain is elsewhere in version %d of the membership", addr, reply.Number), view: reply.Number, holder: reply.Holder}
	case StatusMoving:
		return refusal{why: errors.New(reply.Detail), view: reply.Number + 1}
	case StatusNoLease:
		return refusal{why: errors.New(reply.Detail), hopeless: true}
	case StatusRefused:
		if j.Leased == nil { // a client is told no views, and this may be the next run of a silo whose grains have moved
			return refusal{why: errors.New(reply.Detail), view: j.Peers.Views.Current().Number + 1}
		}
		return refusal{why: errors.New(reply.Detail)}
	case StatusStale:
		stale := &Stale{wire.CallError{To: j.to, Method: j.inv.Method().Info().Name, Cause: wire.ErrFenced, Detail: "silo " + addr + ": " + reply.Detail}}
		return refusal{done: true, why: stale}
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
