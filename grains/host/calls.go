package host

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes a call to an activation. Host.Call is for calls that are made in this process: they run here if this
// silo holds the grain, and else go through the router. Host.try is the step that they share with calls from other
// nodes.
//
// A call whose verdict is notRun has had no effect, so it may be made again. After a view.Refusal the router looks for the
// grain's silo. After errEnded the call waits for the next activation here. A view.StaleToken says that the calling grain
// has been replaced, and fences the caller's turn. The verdict ranEarlier says that a retried call was answered from the
// outcome of its block.

// errEnded says that a call was not executed, because the activation ends.
var errEnded = errors.New("the activation ended before the call's turn")

// Call runs a call that is made in this process: here if this silo holds the grain, else through the router. Root is the id
// of a call from outside, or zero. Retry says that a call with this id was made before. With a root, the error may be a *PartError.
func (h *Host) Call(ctx context.Context, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) error {
	if from := turnOf(ctx); from != nil { // a grain uses the silo's Caller in its turn
		return from.callThroughSilo(ctx, to, inv, root, retry)
	}
	return h.call(ctx, nil, to, inv, root, retry)
}

// call makes a call. By is the activation of the calling grain, or nil.
func (h *Host) call(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) (err error) {
	name, traits := wire.Describe(inv)
	if traits.OneWay {
		err := h.send(ctx, by, to, inv, traits)
		if err == nil && !traits.Stream {
			wire.RecordChange(ctx)
		}
		return err
	}
	if ctx.Err() != nil {
		return wire.Ended(ctx, to, name)
	}
	if by != nil && !retry && !traits.ReadOnly && !traits.Stream {
		if id, _ := wire.RetryOf(ctx); !id.IsZero() {
			return wire.RefuseRetry(to, inv, "the calls of a grain have no ids, so ask txn.Outcome")
		}
	}

	w, err := beginWork(ctx)
	if err != nil {
		return link.Finished(to, inv)
	}
	if w.in != nil {
		defer w.end(&err)
	}
	if w.in.IsDetached(ctx) {
		var release func()
		ctx, release = w.in.Attach(ctx)
		defer release()
	}

	site := callSite{in: w.in}
	if by != nil {
		site.by = by.callerGrant()
		site.from = turnOf(ctx)
	}

	done, _, err := h.callHere(ctx, &site, to, inv, root, retry)
	switch {
	case !done:
		err = h.callElsewhere(ctx, by, to, inv, link.Calling{Root: root, Retry: retry})
	case err != nil && link.Unproven(err, to) && link.Repeats(ctx, inv):
		// The call may have run here, and its method says that a repetition does no harm. The router makes it again.
		err = h.callElsewhere(ctx, by, to, inv, link.Calling{Root: root, Retry: retry, Unsure: true})
	}
	if stale, ok := err.(*link.Stale); ok && by != nil {
		if t := turnOf(ctx); t != nil && t.activation == by {
			return t.lose(stale)
		}
	}
	return err
}

// callerGrant returns the grant that the calls of an activation carry. It is zero for nil, and for a stateless worker.
func (a *activation) callerGrant() view.Grant {
	if a == nil || a.isWorker() {
		return view.Grant{}
	}
	return a.grant()
}

// callElsewhere gives the router a call that could not be made here, or not yet.
func (h *Host) callElsewhere(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation, c link.Calling) error {
	c.In = link.BranchOf(wire.BlockOf(ctx))
	c.By = by.callerGrant()

	// An attempt that waits for another node lets the next block in its serial execution begin. c.In may be nil.
	c.In.Waits()

	from := turnOf(ctx)
	c.Chain = from.links(c.In)
	if from != nil {
		c.Effects = from
	}

	c.Within = from.rootAttempt(c.In)
	if !c.Root.IsZero() {
		c.Answered = h.Blocks.Answered(c.Root.Client)
	}

	c.Here = func(root wire.BlockID, retry bool) (done bool, refused, err error) {
		return h.callHere(ctx, callSiteOf(ctx, by.callerGrant()), to, inv, root, retry)
	}

	if by != nil {
		c.May = func() error { return by.mayContinue(ctx) }
	}

	return h.Router.Call(ctx, h.Self, to, inv, c)
}

// callSite is where a call is made. All of it is zero outside of grains and transactions.
type callSite struct {
	by   view.Grant
	from *turn
	in   *link.Branch

	batch *link.Batch // of a queued one-way call
}

// callSiteOf returns the site of a call that is made with ctx, by a grain with that grant.
func callSiteOf(ctx context.Context, by view.Grant) *callSite {
	return &callSite{by: by, from: turnOf(ctx), in: link.BranchOf(wire.BlockOf(ctx))}
}

// callHere makes a call here, if this silo holds the grain. Done is false if the call was not executed and may be made
// again, here or elsewhere. Refused then says why.
func (h *Host) callHere(ctx context.Context, site *callSite, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) (done bool, refused, err error) {
	name, traits := wire.Describe(inv)
	kind, ok := h.Kinds[to.Kind()]
	if !ok || kind.Grain() == nil {
		if h.ownership.holds(to) {
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrNoSuchKind,
				Detail: "add the Grains() of its package to the Config.Grains of every silo"}
		}
		return false, errNotHosted, nil
	}

	if kind.Grain().Sealed && detaches(ctx, inv) {
		return h.callDetached(ctx, site.by, to, inv, root, retry)
	}

	inv, ifActive := wire.CutIfActive(inv)
	r := request{
		from: site.from, in: site.in, root: root, retry: retry, local: true, ifActive: ifActive,
		method: inv.Method(), name: name, traits: *traits, what: inv, by: site.by, batch: site.batch,
	}

	if err := r.from.checkChain(kind.Grain(), r.in); err != nil {
		return true, nil, &wire.CallError{To: to, Method: name, Cause: err}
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
		if r.in != nil && isTransparent(kind.Grain()) {
			if abandoned := r.in.DoomIfAbandoned(ctx, to, name); abandoned != nil {
				return true, nil, abandoned
			}
		}

		switch {
		case verdict == ranEarlier && err != nil:
			return true, nil, retryError(ctx, to, name, root, err)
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

		// The activation ends, and the call waits for the next. If an OnDeactivate has led to the call, that wait may be a
		// cycle.
		by, ok := h.endWaits.wait(r.from, a)
		if !ok {
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrCycle, Detail: "each grain's OnDeactivate waits for the other to end"}
		}

		h.awaitSuccessor(ctx, a)
		h.endWaits.over(by)
		if r.in != nil && r.in.Err() != nil { // OnDeactivate may wait for its lock, and ctx may be a goroutine's that is never cancelled
			return true, nil, r.tooLate(to)
		}

		_, bounded := ctx.Deadline()
		if ctx.Err() != nil || !bounded && since.tooLong() {
			h.counts.expired.Add(1)
			return true, nil, &wire.CallError{To: to, Method: name, Cause: wire.ErrNotExecuted, Detail: err.Error(), Ended: wire.EndOf(ctx)}
		}
	}
}

// try runs a call once at the activation of its grain, which it makes if there is none. If the call was not run, the
// error is one of:
//   - a *view.Refusal or a *view.StaleToken, because a slot has another holder;
//   - errEnded, because another activation on this silo will take the place of a;
//   - a *wire.CallError.
func (h *Host) try(ctx context.Context, to wire.ID, kind *wire.GrainKind, r *request) (a *activation, v verdict, err error) {
	if kind.Workers > 0 {
		return h.tryWorker(ctx, to, kind, r)
	}

	if r.ifActive {
		if v, err := h.refuseIfAbsent(ctx, to, kind, r); err != nil {
			return nil, v, err
		}
	}

	if crowded := h.limits.checkRoom(&h.table, to, r); crowded != nil {
		if _, refused := h.ownership.grantFor(to); refused != nil {
			return nil, notRun, refused // another silo may have room
		}
		return nil, notRun, crowded
	}

	if kind.ChoosesSlot() {
		if refused := h.ensureSlot(ctx, to, kind); refused != nil {
			return nil, notRun, refused
		}
	}

	if r.background != nil { // no grain is activated for work that it would refuse
		if refused := h.Standing().BeginBackground(view.Grant{Kind: to.Kind(), Slot: h.ownership.slot(to)}); refused != nil {
			return nil, notRun, refused
		}
	}

	if kind.HasOrdered() && h.isQueued(to, r) {
		v, err = h.acceptOrdered(ctx, to, r)
		return nil, v, err
	}

	a, err = h.findOrCreate(to, kind)
	if err != nil {
		return nil, notRun, err
	}

	if kind.HasOrdered() || h.ordered.hasForeign.Load() {
		a, err = h.afterQueue(ctx, a, r)
		if err != nil {
			return a, notRun, err
		}
	}

	if over, v, err := h.prepareCall(ctx, to, kind, r); over {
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

	if r.in != nil {
		barIfBothUsed(a, r)
	}
	if v == notRun {
		err = h.afterNotRun(a, err)
	}

	return a, v, err
}

// prepareCall does what comes before a call asks for a turn. It looks up the outcome of a retried call, and adds the
// grain to a local block. If over is true, the call does not run.
func (h *Host) prepareCall(ctx context.Context, to wire.ID, kind *wire.GrainKind, r *request) (over bool, v verdict, err error) {
	if err := h.refuseIfStopping(to, r); err != nil {
		return true, notRun, err
	}

	if r.retry {
		reply, tried, done, err := h.Blocks.Resume(ctx, r.root, r.traits.Idempotent)
		if done && !h.replies.keeps(to, kind, r.method) { // The reply was kept by another build, or before it turned out to be wrong.
			return true, ranEarlier, wire.ErrReplyLost
		}

		if done || err != nil {
			r.reply = reply
			return true, ranEarlier, err
		}

		// The earlier call has not committed. This one runs, and numbers its attempts after those that were tried.
		r.after = tried
		r.retry = false
	}

	if r.local && r.in != nil {
		// So the grain hears how the attempt ends. For a call to another node, the router does this.
		r.in.Join(commit.Participant{Node: h.Addr, Grain: to})
	}

	return false, notRun, nil
}

// refuseIfStopping refuses calls from outside and from OnDeactivate while the host stops. Other turns may still call, so
// that they can end. One-way calls are let in until Stop has finished waiting for them (Host.flushed).
func (h *Host) refuseIfStopping(to wire.ID, r *request) error {
	if (r.from == nil || r.from.traits&inOnDeactivate != 0) && h.draining.Load() && (!r.traits.OneWay || h.flushed.Load()) {
		return &wire.CallError{To: to, Method: r.name, Cause: wire.ErrNotExecuted, Detail: "this silo is stopping"}
	}
	return nil
}

var errNotHosted = errors.New("this silo does not host the kind")

// afterNotRun returns the error to pass on for a call that did not run. That is errEnded if the activation has ended,
// and another will take its place here.
func (h *Host) afterNotRun(a *activation, err error) error {
	if isGrantLost(err) {
		// The grain is never served under this grant again, but perhaps under another. If the slot is sealed, Seal ends
		// the activation.
		if t := h.ownership.newest(); !h.ownership.held(t, a) {
			a.endLost(t)
		}
	} else if err != errEnded {
		return err
	}

	if _, refused := h.ownership.grantFor(a.id()); refused != nil {
		return refused
	}

	return errEnded
}

// awaitSuccessor waits until an activation that ends is gone, or its slot has moved. It waits for 50 milliseconds at most,
// because each new try of a block's call wounds the younger blocks that keep the activation from ending. It returns false if
// that time or ctx has ended first.
func (h *Host) awaitSuccessor(ctx context.Context, a *activation) bool {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()

	moved := make(chan struct{}, 1) // one: that there was a change is enough
	defer h.Views.Subscribe(func(*view.Table) {
		select {
		case moved <- struct{}{}:
		default:
		}
	})()

	gone := a.gate.gone()
	for h.ownership.holds(a.id()) {
		select {
		case <-moved:
		case <-gone:
			return true
		case <-ctx.Done():
			return false
		}
	}

	return true
}

// retryError returns the error of a retried call that was not run because of err. That is mostly wire.ErrUnknown: even if the
// look-up of its outcome was not executed, the call itself may have run. Only then does the error have the id to retry with.
func retryError(ctx context.Context, to wire.ID, method string, id wire.BlockID, err error) error {
	for _, known := range []error{wire.ErrReplyLost, wire.ErrAborted} {
		if err == known {
			return &wire.CallError{To: to, Method: method, Cause: known}
		}
		if errors.Is(err, known) {
			return &wire.CallError{To: to, Method: method, Cause: known, Detail: err.Error()}
		}
	}

	return &wire.CallError{To: to, Method: method, Cause: wire.ErrUnknown, Call: id, Detail: err.Error(), Ended: ctx.Err()}
}
