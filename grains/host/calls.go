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

// This file takes a call to an activation. Host.Call handles calls that are made in this process: they run here if this silo
// holds the grain, and otherwise go through the router. Host.tryCall is the step that they share with calls from other nodes.
//
// A call whose outcome is notRun has had no effect, so it may be retried. After a view.Refusal the router looks for the grain's
// silo. After errEnded the call waits for the next activation here. A view.StaleToken means that the calling grain has been
// replaced, and fences the caller's turn. ranEarlier means that a retried call was answered from the outcome of its transaction.

// errEnded means that a call was not executed, because the activation is ending.
var errEnded = errors.New("the activation ended before the call's turn")

// Call runs a call that is made in this process: here if this silo holds the grain, and otherwise through the router. root is the
// id of an external call, or zero. retry is true if a call with this id was made before. With a root, the error may be a
// *PartError.
func (h *Host) Call(ctx context.Context, target wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) error {
	if callerTurn := turnOf(ctx); callerTurn != nil { // a grain uses the silo's Caller in its turn
		return callerTurn.callThroughSilo(ctx, target, inv, root, retry)
	}
	return h.call(ctx, nil, target, inv, root, retry)
}

// call makes a call. caller is the activation of the calling grain, or nil.
func (h *Host) call(ctx context.Context, caller *activation, target wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) (err error) {
	name, traits := wire.Describe(inv)
	if traits.OneWay {
		err := h.send(ctx, caller, target, inv, traits)
		if err == nil && !traits.Stream {
			wire.RecordChange(ctx)
		}
		return err
	}
	if ctx.Err() != nil {
		return wire.Ended(ctx, target, name)
	}
	if caller != nil && !retry && !traits.ReadOnly && !traits.Stream {
		if id, _ := wire.RetryOf(ctx); !id.IsZero() {
			return wire.RefuseRetry(target, inv, "the calls of a grain have no ids, so ask txn.Outcome")
		}
	}

	w, err := beginWork(ctx)
	if err != nil {
		return link.Finished(target, inv)
	}
	if w.branch != nil {
		defer w.end(&err)
	}
	if w.branch.IsDetached(ctx) { // ctx is in a transaction's attempt, but would not be cancelled with it
		var release func()
		ctx, release = w.branch.Attach(ctx)
		defer release()
	}

	site := callSite{branch: w.branch}
	if caller != nil {
		site.callerGrant = caller.callerGrant()
		site.callerTurn = turnOf(ctx)
	}

	done, _, err := h.callHere(ctx, &site, target, inv, root, retry)
	switch {
	case !done:
		err = h.callElsewhere(ctx, caller, target, inv, link.Calling{Root: root, Retry: retry})
	case err != nil && link.Unproven(err, target) && link.Repeats(ctx, inv):
		// The call may have run here (Unproven), but its method is declared safe to repeat (Repeats). The router retries it, and
		// Unsure tells the router that it may have run already.
		err = h.callElsewhere(ctx, caller, target, inv, link.Calling{Root: root, Retry: retry, Unsure: true})
	}
	if stale, ok := err.(*link.Stale); ok && caller != nil {
		if t := turnOf(ctx); t != nil && t.activation == caller {
			return t.fence(stale)
		}
	}
	return err
}

// callerGrant returns the slot and the fencing token that the calls of an activation carry. It is zero for nil, and for a
// stateless worker.
func (a *activation) callerGrant() view.Grant {
	if a == nil || a.isWorker() {
		return view.Grant{}
	}
	return a.grant()
}

// callElsewhere passes a call to the router, because it could not be made here, or not yet.
func (h *Host) callElsewhere(ctx context.Context, caller *activation, target wire.ID, inv wire.Invocation, c link.Calling) error {
	c.In = link.BranchOf(wire.BlockOf(ctx))
	c.By = caller.callerGrant()

	// The attempt is about to wait for another node, so the next transaction that is queued behind it for serial execution may
	// begin. c.In may be nil.
	c.In.Waits()

	callerTurn := turnOf(ctx)
	c.Chain = callerTurn.links(c.In)
	if callerTurn != nil {
		c.Effects = callerTurn
	}

	c.Within = callerTurn.rootAttempt(c.In)
	if !c.Root.IsZero() {
		c.Answered = h.Blocks.Answered(c.Root.Client)
	}

	c.Here = func(root wire.BlockID, retry bool) (done bool, refused, err error) {
		return h.callHere(ctx, callSiteOf(ctx, caller.callerGrant()), target, inv, root, retry)
	}

	if caller != nil {
		c.May = func() error { return caller.mayContinue(ctx) }
	}

	return h.Router.Call(ctx, h.Self, target, inv, c)
}

// callSite describes where a call is made. All fields are zero outside of grains and transactions.
type callSite struct {
	callerGrant view.Grant
	callerTurn  *turn
	branch      *link.Branch

	batch *link.Batch // set for a queued one-way call
}

// callSiteOf returns the site of a call that is made with ctx, by a grain with that grant.
func callSiteOf(ctx context.Context, callerGrant view.Grant) *callSite {
	return &callSite{callerGrant: callerGrant, callerTurn: turnOf(ctx), branch: link.BranchOf(wire.BlockOf(ctx))}
}

// callHere makes a call here, if this silo holds the grain. done is false if the call was not executed and may be retried, here
// or elsewhere. refused then gives the reason.
func (h *Host) callHere(ctx context.Context, site *callSite, target wire.ID,
	inv wire.Invocation, root wire.BlockID, retry bool) (done bool, refused, err error) {
	name, traits := wire.Describe(inv)
	kind, ok := h.Kinds[target.Kind()]
	if !ok || kind.Grain() == nil {
		if h.ownership.holds(target) {
			return true, nil, &wire.CallError{To: target, Method: name, Cause: wire.ErrNoSuchKind,
				Detail: "add the Grains() of its package to the Config.Grains of every silo"}
		}
		return false, errNotHosted, nil
	}

	if kind.Grain().Sealed && shouldDetach(ctx, inv) { // Sealed marks the framework's internal kinds
		return h.callDetached(ctx, site.callerGrant, target, inv, root, retry)
	}

	inv, ifActive := wire.CutIfActive(inv)
	r := request{
		callerTurn: site.callerTurn, branch: site.branch, root: root, retry: retry, local: true, ifActive: ifActive,
		method: inv.Method(), name: name, traits: *traits, runner: inv, callerGrant: site.callerGrant, batch: site.batch,
	}

	if err := r.callerTurn.checkChain(kind.Grain(), r.branch); err != nil {
		return true, nil, &wire.CallError{To: target, Method: name, Cause: err}
	}

	if b, ok := inv.(*wire.BackgroundCall); ok {
		r.background = &b.Background
	}
	if r.branch != nil {
		r.branch.Calls(ctx) // records whether ctx has txn.Validate
	}

	r.inheritRoot(r.callerTurn.rootAttempt(r.branch))
	var since waitingSince
	for {
		a, outcome, err := h.tryCall(ctx, target, kind.Grain(), &r)
		if r.branch != nil && isTransparent(kind.Grain()) {
			if abandoned := r.branch.DoomIfAbandoned(ctx, target, name); abandoned != nil {
				return true, nil, abandoned
			}
		}

		switch {
		case outcome == ranEarlier && err != nil:
			return true, nil, retryError(ctx, target, name, root, err)
		case outcome == ranEarlier:
			return true, nil, inv.DecodeResult(r.reply)
		case outcome != notRun:
			return true, nil, err
		}

		switch refused := err.(type) {
		case *view.StaleToken:
			return true, nil, &link.Stale{CallError: wire.CallError{To: target, Method: name, Cause: wire.ErrFenced, Detail: refused.Error()}}
		case *view.Refusal:
			return false, refused, nil
		}

		if err != errEnded {
			return true, nil, err
		}

		// The activation is ending, so the call waits for the next activation. If an OnDeactivate has led to the call, that wait
		// may form a cycle.
		waitingAct, ok := h.endWaits.wait(r.callerTurn, a)
		if !ok {
			return true, nil, &wire.CallError{To: target, Method: name, Cause: wire.ErrCycle, Detail: "each grain's OnDeactivate waits for the other to end"}
		}

		h.awaitSuccessor(ctx, a)
		h.endWaits.endWait(waitingAct)
		// OnDeactivate may wait for the attempt's lock. The end of the attempt might not cancel ctx, because a goroutine may use a
		// context of its own.
		if r.branch != nil && r.branch.Err() != nil {
			return true, nil, r.refuseAttemptOver(target)
		}

		_, hasDeadline := ctx.Deadline()
		if ctx.Err() != nil || !hasDeadline && since.tooLong() {
			h.counts.expired.Add(1)
			return true, nil, &wire.CallError{To: target, Method: name, Cause: wire.ErrNotExecuted, Detail: err.Error(), Ended: wire.EndOf(ctx)}
		}
	}
}

// tryCall runs a call once at the activation of its grain, which it creates if there is none. If the call was not run, the error
// is one of:
//   - a *view.Refusal or a *view.StaleToken, because a slot has another holder;
//   - errEnded, because another activation on this silo will replace a;
//   - a *wire.CallError.
func (h *Host) tryCall(ctx context.Context, target wire.ID, kind *wire.GrainKind, r *request) (a *activation, v callOutcome, err error) {
	if kind.Workers > 0 {
		return h.tryWorker(ctx, target, kind, r)
	}

	if r.ifActive {
		if v, err := h.refuseIfAbsent(ctx, target, kind, r); err != nil {
			return nil, v, err
		}
	}

	if overload := h.limits.checkCapacity(&h.table, target, r); overload != nil {
		if _, refused := h.ownership.grantFor(target); refused != nil {
			return nil, notRun, refused // another silo may have capacity
		}
		return nil, notRun, overload
	}

	if kind.ChoosesSlot() {
		if refused := h.ensureSlot(ctx, target, kind); refused != nil {
			return nil, notRun, refused
		}
	}

	if r.background != nil { // no grain is activated for work that it would refuse
		if refused := h.Standing().BeginBackground(view.Grant{Kind: target.Kind(), Slot: h.ownership.slot(target)}); refused != nil {
			return nil, notRun, refused
		}
	}

	if kind.HasOrdered() && h.isQueued(target, r) {
		v, err = h.acceptOrdered(ctx, target, r)
		return nil, v, err
	}

	a, err = h.findOrCreate(target, kind)
	if err != nil {
		return nil, notRun, err
	}

	if kind.HasOrdered() || h.ordered.hasUndeclaredCalls.Load() {
		a, err = h.afterQueue(ctx, a, r)
		if err != nil {
			return a, notRun, err
		}
	}

	if done, v, err := h.prepareCall(ctx, target, kind, r); done {
		return a, v, err
	}

	if r.background != nil && r.background.Series != nil {
		v, err = a.runSeries(ctx, *r)
	} else {
		v, err = a.run(ctx, r)
	}

	for v == notRun && err == errSlowTurn {
		attempt := *r
		v, err = a.runAtSecondary(ctx, &attempt)
		r.effects = attempt.effects
	}

	if r.branch != nil {
		restrictIfBothUsed(a, r.branch)
	}
	if v == notRun {
		err = h.afterNotRun(a, err)
	}

	return a, v, err
}

// prepareCall does the steps that precede a call's request for a turn. It looks up the outcome of a retried call, and adds the
// grain to the participants of a local transaction. If skip is true, the call does not run.
func (h *Host) prepareCall(ctx context.Context, target wire.ID, kind *wire.GrainKind, r *request) (skip bool, v callOutcome, err error) {
	if err := h.refuseIfStopping(target, r); err != nil {
		return true, notRun, err
	}

	if r.retry {
		reply, priorAttempts, done, err := h.Blocks.Resume(ctx, r.root, r.traits.Idempotent)
		// This silo does not store the method's replies, so it does not trust this one. Another build has stored it, or it was
		// stored before the method's stored replies were found to differ from its results.
		if done && !h.replies.storesReplies(target, kind, r.method) {
			return true, ranEarlier, wire.ErrReplyLost
		}

		if done || err != nil {
			r.reply = reply
			return true, ranEarlier, err
		}

		// The earlier call has not committed. This call runs, and numbers its attempts after the earlier ones.
		r.priorAttempts = priorAttempts
		r.retry = false
	}

	if r.local && r.branch != nil {
		// This makes sure that the grain learns how the attempt ends. For a call to another node, the router does the same.
		r.branch.Join(commit.Participant{Node: h.Addr, Grain: target})
	}

	return false, notRun, nil
}

// refuseIfStopping refuses external calls and calls from OnDeactivate while the host stops. Other turns may still make calls, so
// that they can finish. One-way calls are admitted until Stop has finished waiting for them (Host.flushed).
func (h *Host) refuseIfStopping(target wire.ID, r *request) error {
	if (r.callerTurn == nil || r.callerTurn.traits&inOnDeactivate != 0) && h.draining.Load() && (!r.traits.OneWay || h.flushed.Load()) {
		return &wire.CallError{To: target, Method: r.name, Cause: wire.ErrNotExecuted, Detail: "this silo is stopping"}
	}
	return nil
}

var errNotHosted = errors.New("this silo does not host the kind")

// afterNotRun returns the error to pass on for a call that did not run. That is errEnded if the activation has ended,
// and another will take its place here.
func (h *Host) afterNotRun(a *activation, err error) error {
	if isGrantLost(err) {
		// The grain is never served under this grant again, but may be served under another grant. If the slot is sealed for a
		// move (seal.go), Seal ends the activation.
		if t := h.ownership.newestMembership(); !h.ownership.holdsGrant(t, a) {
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

// awaitSuccessor waits until an ending activation has terminated, or its slot has moved. It waits for 50 milliseconds at most, because
// each retry of a transaction's call aborts (wounds) the younger transactions that keep the activation from ending. It returns
// false if that timeout expires or ctx ends first.
func (h *Host) awaitSuccessor(ctx context.Context, a *activation) bool {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()

	moved := make(chan struct{}, 1) // capacity 1: it is enough to know that there was a change
	defer h.Views.Subscribe(func(*view.Table) {
		select {
		case moved <- struct{}{}:
		default:
		}
	})()

	terminated := a.scheduler.terminated()
	for h.ownership.holds(a.id()) {
		select {
		case <-moved:
		case <-terminated:
			return true
		case <-ctx.Done():
			return false
		}
	}

	return true
}

// retryError returns the error for a retried call that was not run because of err. The cause is usually wire.ErrUnknown: even if
// the lookup of its outcome was not executed, the original call may have run. Only in that case does the error carry the id to
// retry with.
func retryError(ctx context.Context, target wire.ID, method string, id wire.BlockID, err error) error {
	for _, known := range []error{wire.ErrReplyLost, wire.ErrAborted} {
		if err == known {
			return &wire.CallError{To: target, Method: method, Cause: known}
		}
		if errors.Is(err, known) {
			return &wire.CallError{To: target, Method: method, Cause: known, Detail: err.Error()}
		}
	}

	return &wire.CallError{To: target, Method: method, Cause: wire.ErrUnknown, Call: id, Detail: err.Error(), Ended: ctx.Err()}
}
