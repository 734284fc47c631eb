package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// errEnded: not executed; the activation ends.
var errEnded = errors.New("the activation ended before the call's turn")

// errRefused: the turnstile did not let a call in.
var errRefused = errors.New("refused")

// Call runs a call that a place in this process makes: here if this silo holds the grain, else through
// the router.
func (h *Host) Call(ctx context.Context, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) error {
	if from := turnOf(ctx); from != nil { // the silo's own Caller, in a grain's turn
		return from.activation.call(ctx, to, inv, root, retry)
	}
	return h.call(ctx, nil, to, inv, root, retry)
}

// call makes a call, which the grain of by makes if by is not nil.
func (h *Host) call(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) error {
	name, traits := wire.Describe(inv)
	if traits.OneWay {
		return h.send(ctx, by, to, inv, traits)
	}
	if ctx.Err() != nil {
		return wire.Ended(ctx, to, name)
	}
	done, _, err := h.callHere(ctx, by.callerGrant(), to, inv, root, retry)
	switch {
	case !done:
		err = h.callElsewhere(ctx, by, to, inv, link.Calling{Root: root, Retry: retry})
	case err != nil && link.Unproven(err, to) && link.Repeats(ctx, inv):
		err = h.callElsewhere(ctx, by, to, inv, link.Calling{Root: root, Retry: retry, Unsure: true})
	}
	if stale, ok := err.(*link.Stale); ok && by != nil {
		if t := turnOf(ctx); t != nil && t.activation == by {
			return t.lose(stale)
		}
	}
	return err
}

// asks is the grant of the grain that calls, zero where none does.
func (a *activation) callerGrant() view.Grant {
	if a == nil || a.isWorker() {
		return view.Grant{}
	}
	return a.grant()
}

// elsewhere makes a call that could not be made here, or could not be made here yet.
func (h *Host) callElsewhere(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation, c link.Calling) error {
	c.In, c.By = link.BranchOf(wire.BlockOf(ctx)), by.callerGrant()
	c.In.Waits()
	c.Chain = turnOf(ctx).links(c.In)
	if c.Root.IsZero() {
		c.Within = turnOf(ctx).rootAttempt(c.In)
	} else {
		c.Answered = h.Blocks.Answered(c.Root.Client)
	}
	c.Here = func(root wire.BlockID, retry bool) (done bool, refused, err error) {
		return h.callHere(ctx, c.By, to, inv, root, retry)
	}
	if by != nil {
		c.May = func() error { return by.mayContinue(ctx) }
	}
	return h.Router.Call(ctx, h.Self, to, inv, c)
}

// here makes a call here, if this silo holds the grain. Done is false where it was not executed and may be
// made again, here or elsewhere; refused then says why.
func (h *Host) callHere(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) (done bool, refused, err error) {
	name, traits := wire.Describe(inv)
	kind, ok := h.Kinds[to.Kind()]
	if !ok || kind.Grain() == nil {
		if h.holds(to) {
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrNoSuchKind,
				Detail: "add the Grains() of its package to the Config.Grains of every silo"}
		}
		return false, errNotHosted, nil
	}
	r := request{
		from: turnOf(ctx), in: link.BranchOf(wire.BlockOf(ctx)), root: root, retry: retry, local: true,
		method: inv.Method(), name: name, traits: *traits, what: inv, by: by,
	}
	if b, ok := inv.(*wire.BackgroundCall); ok {
		r.background = &b.Background
	}
	if r.in != nil {
		r.in.Calls(ctx)
	}
	r.inheritRoot(r.from.rootAttempt(r.in))
	var since waitingSince
	for {
		a, verdict, err := h.try(ctx, to, kind.Grain(), &r)
		switch {
		case verdict == ranEarlier && err != nil:
			return true, nil, &wire.CallError{To: to, Method: name, Cause: cause(err), Call: root, Detail: err.Error()}
		case verdict == ranEarlier:
			return true, nil, inv.DecodeResult(r.reply)
		case verdict != notRun:
			return true, nil, err
		}
		switch refused := err.(type) {
		case *view.StaleToken:
			return true, nil, &link.Stale{CallError: wire.CallError{To: to, Method: name, Cause: wire.ErrFenced, Detail: refused.Error()}}
		case *view.Refusal:
			return false, refused, nil
		}
		if err != errEnded {
			return true, nil, err
		}
		by, ok := h.endWaits.wait(r.from, a)
		if !ok {
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrCycle, Detail: "each grain's OnDeactivate waits for the other to end"}
		}
		h.awaitSuccessor(ctx, a)
		h.endWaits.over(by)
		_, bounded := ctx.Deadline()
		if ctx.Err() != nil || !bounded && since.tooLong() {
			h.limits.expired.Add(1)
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrNotExecuted, Detail: err.Error(), Ended: wire.EndOf(ctx)}
		}
	}
}

// try runs a call once, at the activation of its grain here, which it makes if there is none. Where the call was not
// run, the error is a *view.Refusal or a *view.StaleToken, which say who holds what; a *wire.CallError; or errEnded:
// another activation, here, will take the place of a.
func (h *Host) try(ctx context.Context, to wire.ID, kind *wire.GrainKind, r *request) (a *activation, v verdict, err error) {
	if kind.Workers > 0 {
		return h.tryWorker(ctx, to, kind, r)
	}
	if crowded := h.checkRoom(to, r); crowded != nil {
		if _, refused := h.grantFor(to); refused != nil {
			return nil, notRun, refused // another silo may have room
		}
		return nil, notRun, crowded
	}
	if kind.ChoosesSlot() {
		if refused := h.place(ctx, to, kind); refused != nil {
			return nil, notRun, refused
		}
	}
	if a, err = h.findOrCreate(to, kind); err != nil {
		return nil, notRun, err
	}
	if over, v, err := h.prepareCall(ctx, to, r); over {
		return a, v, err
	}
	if r.background != nil && r.background.Series != nil {
		v, err = a.runSeries(ctx, *r)
	} else {
		v, err = a.run(ctx, r)
	}
	for v == notRun && err == errSlowTurn {
		v, err = a.runAtSecondary(ctx, *r)
	}
	if v == notRun {
		err = h.afterNotRun(a, err)
	}
	return a, v, err
}

// before sees to what comes before a call runs at any activation. If it is over, it does not run.
func (h *Host) prepareCall(ctx context.Context, to wire.ID, r *request) (over bool, v verdict, err error) {
	if err := h.refuseIfStopping(to, r); err != nil {
		return true, notRun, err
	}
	if r.retry {
		reply, tried, done, err := h.Blocks.Resume(ctx, r.root, r.traits.Idempotent)
		if done || err != nil {
			r.reply = reply
			return true, ranEarlier, err
		}
		r.after, r.retry = tried, false
	}
	if r.local && r.in != nil {
		r.in.Join(commit.Participant{Node: h.Addr, Grain: to})
	}
	return false, notRun, nil
}

// stops refuses what comes from outside while the host stops.
func (h *Host) refuseIfStopping(to wire.ID, r *request) error {
	if (r.from == nil || r.from.traits&inOnDeactivate != 0) && h.draining.Load() && (!r.traits.OneWay || h.flushed.Load()) {
		return &wire.CallError{To: to, Method: r.name, Cause: wire.ErrNotExecuted, Detail: "this silo is stopping"}
	}
	return nil
}

var errNotHosted = errors.New("this silo does not host the kind")

// holds says whether this silo holds the slot of a grain, whatever it may serve.
func (h *Host) holds(id wire.ID) bool {
	owner, ok := h.Standing().Table().OwnerOfSlot(id.Kind(), h.Slot(id))
	return ok && owner.ID == h.Self
}

// notRun looks after a call that did not run: the error is to be passed on, errEnded where the activation has
// ended and another will take its place here.
func (h *Host) afterNotRun(a *activation, err error) error {
	if isGrantLost(err) {
		// It is never served under this grant again; perhaps under another. One in a slot that is sealed is
		// Seal's to end.
		if t := h.newest(); !h.held(t, a) {
			a.endLost(t)
		}
	} else if err != errEnded {
		return err
	}
	if _, refused := h.grantFor(a.id()); refused != nil {
		return refused
	}
	return errEnded
}

// awaitSuccessor waits until another activation may take the place of one that ends, here or elsewhere; not
// for long, because a call that is made again tells the turns that are left who waits for them.
func (h *Host) awaitSuccessor(ctx context.Context, a *activation) {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	moved := make(chan struct{}, 1) // one: that there was a change is enough
	defer h.Views.Subscribe(func(*view.Table) {
		select {
		case moved <- struct{}{}:
		default:
		}
	})()
	gone := a.gone()
	for h.holds(a.id()) {
		select {
		case <-moved:
		case <-gone:
			return
		case <-ctx.Done():
			return
		}
	}
}

// cause says what is known of a call that was made before, and could not be resumed because of err. That the question
// about it was not executed says nothing of the call.
func cause(err error) error {
	for _, known := range []error{wire.ErrReplyLost, wire.ErrAborted} {
		if errors.Is(err, known) {
			return known
		}
	}
	return wire.ErrUnknown
}

// Serve runs a call that came from another silo, or sends it on, once, to the silo that has the grain; it is
// the handler of link.ServiceCalls. What a client sends is for ServeClient.
func (h *Host) Serve(ctx context.Context, payload []byte) ([]byte, error) {
	return h.answer(ctx, payload, nil)
}

// ServeClient is Serve for what came from a client: that a grain calls, or waits, is not believed.
func (h *Host) ServeClient(ctx context.Context, c Client, payload []byte) ([]byte, error) {
	return h.answer(ctx, payload, &c)
}

// service is the memory that one call from elsewhere needs here. It is used again when the reply is encoded,
// but for calls that nobody waits for, which may be on their way then.
type callBuffers struct {
	req   link.CallRequest
	call  encodedCall
	reply link.CallReply
}

// services are those that nobody has. None keeps more than maxScratch bytes of a result.
var callBufferPool = sync.Pool{New: func() any { return new(callBuffers) }}

const maxScratch = 64 << 10

// answer serves a call and encodes the reply. Client is who has sent it, nil for a silo.
func (h *Host) answer(ctx context.Context, payload []byte, client *Client) ([]byte, error) {
	s := callBufferPool.Get().(*callBuffers)
	req := &s.req
	if err := req.Decode(payload); err != nil {
		return nil, fmt.Errorf("a call: %w", err)
	}
	if refusal := h.refuseLongKey(req, client); refusal != nil {
		return refusal.Append(nil), nil
	}
	setOrigin(req, client)
	ctx = wire.WithValues(ctx, req.Values)
	if req.Background != nil {
		leave, ok := h.background.enter(req, len(payload), max(h.Calls/2, 1))
		if !ok {
			full := link.CallReply{Status: link.StatusOverloaded, Detail: "the background work of other silos has its share of Config.Calls, or of the bytes that the silo serves"}
			return full.Append(nil), nil
		}
		defer leave()
		ctx = wire.WithoutDeadline(ctx)
		if len(req.Series) > 0 {
			req.Background.Series = &wire.Series{Args: req.Series}
		}
	}
	var reply *link.CallReply
	var refused error
	if reply = h.refuseForeignID(ctx, req, client); reply != nil {
	} else if req.OneWay && req.Block.IsPlain() {
		reply, refused = h.acceptOneWay(ctx, s)
	} else {
		reply, refused = h.serve(ctx, s, nil)
		if len(h.Incoming) == 0 { // an interceptor could go on with the call when it is over
			defer s.recycle()
		}
	}
	if refused != nil {
		if to, ok := h.forwards(refused, req); ok {
			if b, ok := h.forward(ctx, to, req); ok {
				return b, nil
			}
		}
		reply = refusal(refused)
	}
	b := reply.Append(nil)
	if len(b) > h.Limit {
		reply.Status, reply.Result, reply.Error = link.StatusResultLost, nil, nil
		reply.Detail = fmt.Sprintf("it ran, and its reply of %d bytes is over the limit of %d", len(b), h.Limit)
		b = reply.Append(nil)
	}
	return b, nil
}

// again gives the memory back.
func (s *callBuffers) recycle() {
	scratch := s.call.scratch
	if cap(scratch) > maxScratch {
		scratch = nil
	}
	*s = callBuffers{call: encodedCall{scratch: scratch[:0]}}
	callBufferPool.Put(s)
}

func (h *Host) forwards(refused error, req *link.CallRequest) (view.Member, bool) {
	if req.Background != nil { // its caller has to know whom to ask about it
		return view.Member{}, false
	}
	return h.Standing().Forward(refused, req.Forwarded && !h.faults.forwardAgain.On())
}

// forward sends a call on to the silo that holds the grain. It is not ok where it surely did not get there:
// then the caller is told where the grain is, and tries for itself.
func (h *Host) forward(ctx context.Context, to view.Member, req *link.CallRequest) (reply []byte, ok bool) {
	req.Forwarded = true
	b, err := h.Router.Peers.Node.RequestPeer(ctx, actor.Peer{Addr: to.Addr, Silo: true}, h.Router.Peers.Service, req.Append(nil))
	switch {
	case err == nil:
		return b, true
	case link.Fate(err) == wire.ErrNotExecuted:
		return nil, false
	}
	unknown := link.CallReply{Status: link.StatusUnknown, Detail: "sent on to silo " + to.Addr + ": " + err.Error()}
	return unknown.Append(nil), true
}

// refusal is the reply to a call that this silo does not serve.
func refusal(err error) *link.CallReply {
	reply := &link.CallReply{Status: link.StatusRefused, Detail: err.Error()}
	switch err := err.(type) {
	case *view.StaleToken:
		reply.Status = link.StatusStale
	case *view.Refusal:
		reply.Number = err.View
		switch err.Reason {
		case view.Elsewhere:
			reply.Status, reply.Holder, reply.Detail = link.StatusNotOwner, err.Holder.Addr, ""
		case view.NoLease:
			reply.Status = link.StatusNoLease
		case view.Starting, view.Unplaced: // it becomes ready without a newer view
		default:
			reply.Status = link.StatusMoving
		}
	}
	return reply
}

// served is a call that came encoded.
type encodedCall struct {
	method       wire.Handler
	args, result []byte
	scratch      []byte             // for the result
	bad          *wire.BadArguments // why the method was not called
}

// Run implements runner. The error is a *failure.
func (s *encodedCall) Run(ctx context.Context, impl any) (err error) {
	s.result, err = s.method.Serve(ctx, impl, s.args, s.scratch[:0])
	if cap(s.result) > cap(s.scratch) {
		s.scratch = s.result
	}
	if err == nil {
		return nil
	}
	s.bad, _ = err.(*wire.BadArguments)
	return s.fail(err)
}

// fail is a method's error with its encoding, which is made while a panic is still the method's: its error may
// have none of the methods that an error needs.
func (s *encodedCall) fail(err error) error {
	return &encodedError{err, wire.AppendMethodError(nil, err, s.method.ErrorTable())}
}

// failure is an error of a method that came encoded, as interceptors see it, and as it travels.
type encodedError struct {
	error
	encoded []byte
}

func (f *encodedError) Unwrap() error { return f.error }

// serve runs the call s.req; admitted, if not nil, is called when it has the turn, or waits for it. Refused is
// not nil where it was not executed because of who holds what: a *view.Refusal or a *view.StaleToken. The reply
// may be a part of s.
func (h *Host) serve(ctx context.Context, s *callBuffers, admitted func()) (_ *link.CallReply, refused error) {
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
		if _, refused := h.grantFor(req.To); refused != nil {
			return nil, refused // the silo that has the grain may be of another build
		}
		return reply, nil
	}
	info := method.Info()
	if req.Origin == link.OriginClient {
		if err := kind.Grain().Closed(info.Number, req.Args); err != nil {
			return refuse(link.StatusDenied, err.Error()), nil
		}
		if err := wire.WeighCall(kind, info.Number, req.Args, meter.For(h.Limit)); err != nil {
			return &link.CallReply{Status: link.StatusError, Error: wire.AppendError(nil, err, nil)}, nil
		}
	}
	subject, err := kind.Grain().Subject(method, req.Args)
	if err != nil {
		return refuse(link.StatusNoMethod, err.Error()), nil
	}
	if reply, refused := h.authorize(ctx, req, kind, method, subject); reply != nil || refused != nil {
		return reply, refused
	}
	served := &s.call
	served.method, served.args = method, req.Args
	r := request{
		chain: req.Chain, root: req.Root, retry: req.Retry, method: method, name: info.Name, traits: info.Traits, what: served, by: req.By,
		size: len(req.Args), admitted: admitted, answered: req.Answered, background: req.Background,
	}
	if !req.Block.IsPlain() {
		r.in = link.NewBranch(req.Block, req.Coordinator)
		r.in.After, r.in.Mode = req.After, req.Mode
		r.in.Learn(req.Changes, req.Changed)
		ctx = wire.WithBlock(ctx, r.in)
	} else {
		r.inheritRoot(req.Within)
	}
	_, verdict, err := h.try(ctx, req.To, kind.Grain(), &r)
	switch {
	case verdict == ranEarlier && errors.Is(err, wire.ErrReplyLost):
		return refuse(link.StatusReplyLost, ""), nil
	case verdict == ranEarlier && err != nil:
		return refuse(link.StatusUnknown, err.Error()), nil
	case verdict == ranEarlier:
		return &link.CallReply{Status: link.StatusOK, Result: r.reply}, nil
	case verdict == notRun:
		switch err.(type) {
		case *view.Refusal, *view.StaleToken:
			return nil, err
		}
	}
	reply := &s.reply
	reply.Status, reply.Result, reply.Anywhere = link.StatusOK, served.result, kind.Grain().Workers > 0
	var call *wire.CallError
	if verdict == notRun { // a method's own error may wrap itself
		call, _ = errors.AsType[*wire.CallError](err)
	}
	switch {
	case verdict == outcomeUnknown:
		reply = refuse(link.StatusUnknown, err.(*wire.CallError).Detail)
	case served.bad != nil:
		reply = h.refuseArguments(req, kind.Grain(), served.bad)
	case err == nil:
	case call != nil && call.Cause == wire.ErrCycle:
		reply = refuse(link.StatusCycle, call.Detail)
	case call != nil && call.Cause == wire.ErrOverloaded:
		reply = refuse(link.StatusOverloaded, call.Detail)
	case verdict == notRun && !errors.Is(err, wire.ErrAborted) && !errors.Is(err, context.DeadlineExceeded):
		reply = refuse(link.StatusRefused, err.Error())
	default: // one that has waited for as long as it may is not to be made again
		reply = &link.CallReply{Status: link.StatusError}
		if f, ok := err.(*encodedError); ok {
			reply.Error = f.encoded
		} else {
			reply.Error = wire.AppendError(nil, err, method.ErrorTable())
		}
	}
	if b := r.background; b != nil && b.Series != nil {
		reply.Passed = uint32(b.Series.Passed.Load())
	}
	if r.in != nil {
		reply.Record, reply.Checks, reply.Refused = r.in.Records(), r.in.Checks(), r.in.Refused()
		if err := r.in.Err(); err != nil {
			reply.Doomed = wire.AppendError(nil, err, nil)
		}
	}
	return reply, nil
}
