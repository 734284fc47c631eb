package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A process leaves in the steps of cluster/silo/stop.go and handover.go. The functions and the times have the names that they have
// there. The views have no slots, so a pause stands for the time in which a silo gives those away.

// order tells a process to leave gracefully.
type order struct {
	drain   time.Duration // for how long it may drain without a deadline, before Stop interrupts that
	timeout time.Duration // of Stop
	forGood bool
}

const (
	handoverTimeout        = 5 * time.Second         // for a handover after the silo has left
	removedHandoverTimeout = 1500 * time.Millisecond // for one after the others have removed it
	recordHandoverTimeout  = 3 * time.Second         // for the record of a handover
	lingerTime             = 800 * time.Millisecond  // for which a silo that has left still answers

	copyingShare = 2.0 / 3 // of the time of Stop
	frozenShare  = 4.0 / 5
)

// leave drains the process if the order says so, and then stops it.
func (p *process) leave(o order) {
	if o.drain > 0 {
		draining, interrupt := context.WithCancel(p.life)
		timer := time.AfterFunc(o.drain, interrupt)
		p.handOverAll(draining)
		timer.Stop()
		interrupt()
	}

	stopping, cancel := context.WithTimeout(p.life, o.timeout)
	defer cancel()
	p.handOverAll(stopping)

	if !p.hasRecordedHandover() && p.runs() {
		p.w.disturbed.Store(true)
		p.w.Count("a silo stops without a handover")
	}
}

// handOverAll leaves the membership, and makes the last attempt to hand the variables over.
func (p *process) handOverAll(ctx context.Context) {
	p.leaveMembership(ctx)
	if errors.Is(ctx.Err(), context.Canceled) {
		return // Stop continues the drain, or the process has crashed
	}

	p.finishHandover(ctx)

	if p.hasLeft() {
		linger, cancel := withHalfTimeLeft(ctx, model.UpTo(model.Pick(0, lingerTime)))
		defer cancel()
		<-linger.Done()
	}
}

// leaveMembership hands the variables over, and then leaves. It gives up if the process is removed, or no other silo is active.
func (p *process) leaveMembership(ctx context.Context) {
	ctx, cancel := p.until(ctx, func() bool { return p.hasEnded() || p.isLeaving() && !p.somebodyElse() })
	defer cancel()

	if p.hasEnded() || p.reachLogs(ctx) != nil {
		return
	}
	p.w.membership.advance(p.Run, view.Leaving)

	if !faults.Is(faults.Handover) {
		p.handOverAsMember(ctx)
	}
	p.advance(ctx, view.Dead)
}

// handOverAsMember copies the variables, freezes them, and records the outcome.
func (p *process) handOverAsMember(ctx context.Context) {
	copying, cancelCopying := withTimeShare(ctx, copyingShare)
	defer cancelCopying()
	frozen, cancelFrozen := withTimeShare(ctx, frozenShare)
	defer cancelFrozen()

	err := p.host.CopyOut(copying)
	p.w.Note("* %v has copied its variables: %v", p.Run, err)

	backoff.Sleep(copying, model.UpTo(model.Pick(0, 300*time.Millisecond))) // it gives its slots away
	if ctx.Err() != nil {
		return
	}

	err = p.handOver(frozen)
	if ctx.Err() == nil {
		p.recordHandover(ctx, err == nil, recordHandoverTimeout)
	}
}

// finishHandover is the last chance to hand the variables over.
func (p *process) finishHandover(ctx context.Context) {
	if p.hasRecordedHandover() || !p.somebodyElse() {
		return
	}

	handOverLimit := removedHandoverTimeout
	noteLimit := removedHandoverTimeout
	if p.hasLeft() {
		handOverLimit = handoverTimeout
		noteLimit = recordHandoverTimeout
	}

	limited, cancel := withHalfTimeLeft(ctx, handOverLimit)
	defer cancel()

	err := p.handOver(limited)
	if p.hasEnded() {
		p.recordHandover(ctx, err == nil, noteLimit)
	}
}

// handOverAfterRemoval is what a silo does that the others have removed, before it joins again. It records nothing.
func (p *process) handOverAfterRemoval() {
	ctx, cancel := context.WithTimeout(p.life, removedHandoverTimeout)
	defer cancel()

	if p.runs() {
		_ = p.handOver(ctx) // the history has the error
	}
}

func (p *process) handOver(ctx context.Context) error {
	err := p.host.HandOver(ctx)
	p.w.Note("* %v has handed its variables over: %v", p.Run, err)

	return err
}

// recordHandover records the outcome of a handover. An entry of the ledger without effect stands for the record of a success.
func (p *process) recordHandover(ctx context.Context, succeeded bool, limit time.Duration) {
	ctx, cancel := withHalfTimeLeft(ctx, limit)
	defer cancel()

	if p.hasRecordedHandover() {
		return
	}
	if !succeeded || !p.somebodyElse() || p.reachLogs(ctx) != nil {
		p.w.disturbed.Store(true)
		p.w.Count("a handover fails, or is not recorded")
		return
	}

	pos, _ := p.w.ledger.propose(commit.MarkView{Number: 1})
	p.machine.handover.Store(&handover{run: p.Run, pos: pos})
	p.w.Note("* entry %d records the handover of %v", pos, p.Run)
	p.w.Count("a handover is recorded")

	p.w.checkCommits()
	p.w.checkHandover(p)
}

func (p *process) hasRecordedHandover() bool { return p.machine.handedOverAt(p.Run) > 0 }

// hasLeft reports whether the process has ended its membership itself, and knows that.
func (p *process) hasLeft() bool { return p.hasEnded() && !p.leaseLost.Load() }

// isLeaving reports whether the view of the process shows it as leaving.
func (p *process) isLeaving() bool {
	own, _ := p.views.Current().Has(p.Run)

	return own.State == view.Leaving
}

// somebodyElse reports whether the view of the process shows another silo as active.
func (p *process) somebodyElse() bool {
	return slices.ContainsFunc(p.views.Current().Members, func(m view.Member) bool { return m.State == view.Active && m.ID != p.ID })
}

// withTimeShare bounds a step by a share of the time that ctx has left, if it has a deadline.
func withTimeShare(ctx context.Context, share float64) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}

	return context.WithTimeout(ctx, time.Duration(share*float64(time.Until(deadline))))
}

// withHalfTimeLeft bounds a step by a limit, and by half of the time that ctx has left.
func withHalfTimeLeft(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}

	return context.WithTimeout(ctx, limit)
}
