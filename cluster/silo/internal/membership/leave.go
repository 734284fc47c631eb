package membership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Package silo calls Leave when the silo stops or is drained. The machines do the work: they hand each slot over, and then
// leave the view. Leave only waits for that, and recognises the three cases in which it cannot happen:
//
//  - No other silo is active, so nobody can take the slots. Leave returns when the others know that, or after togetherTime.
//  - The silo has had no lease for longer than Times.Wait. It is cut off, and the others may remove it anyway.
//  - Its replica of the membership log has failed, so it would never see the progress of its handover.

// Leave gives everything away, and returns when the silo has left the view, when there is nobody who could
// take anything, when the silo is cut off, when logFailed is closed, or with ctx.
func (m *Membership) Leave(ctx context.Context, logFailed <-chan struct{}) {
	m.step(view.Stop{})
	tick := time.NewTicker(m.tickEvery())
	defer tick.Stop()

	var together time.Time // since when no other silo has been active

	// cutOff counts the ticks in a row without a lease.
	for cutOff := 0; ; {
		switch {
		case m.SomebodyElse():
			together = time.Time{}
		case together.IsZero():
			together = time.Now()
			fallthrough
		default:
			if time.Since(together) > togetherTime || m.allKnow(ctx) {
				return
			}
		}

		if m.Standing().Leased(m.now()) {
			cutOff = 0
		} else {
			cutOff++
			if time.Duration(cutOff)*m.tickEvery() > m.times.Wait() {
				faults.Probe("membership/leaves-while-cut-off")
				return
			}
		}

		select {
		case <-tick.C:
		case <-m.left:
			return
		case <-logFailed:
			return
		case <-m.removed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// togetherTime is how long a silo stays, at most, until the others that leave know that nobody is left.
const togetherTime = 2 * time.Second

// allKnow is for the case that all living silos leave. It says whether the others know that this one leaves too. If it went
// before that, it would take its vote along, and they would wait for it until their leases have run out.
func (m *Membership) allKnow(ctx context.Context) bool {
	t := m.views.Current()
	others := slices.DeleteFunc(t.Living(), func(o view.Member) bool { return o.ID == m.self.ID })
	if len(others) == 0 {
		return true
	}

	// First this silo's own view must show that it leaves. Then each other silo must have a view that is at least as new.
	if own, ok := t.Has(m.self); ok && own.State != view.Leaving {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, togetherTime/4)
	defer cancel()

	var asked sync.WaitGroup
	var behind atomic.Bool
	for _, o := range others {
		asked.Go(func() {
			b, err := m.node.Request(ctx, o.Addr, link.ServiceView, nil)
			if errors.Is(err, actor.ErrNotExecuted) && ctx.Err() == nil {
				return // it has gone
			}

			if theirs, bad := view.DecodeTable(b); err != nil || bad != nil || theirs.Number < t.Number {
				faults.Probe("membership/all-leave-and-one-lags")
				behind.Store(true)
			}
		})
	}

	asked.Wait()
	return !behind.Load()
}

// HasLeft says that the silo has left the view as it wanted to.
func (m *Membership) HasLeft() bool { return lifetime.IsClosed(m.left) }

// WasRemoved says that the others have removed this incarnation.
func (m *Membership) WasRemoved() bool { return lifetime.IsClosed(m.removed) }

// SomebodyElse says whether another silo is active.
func (m *Membership) SomebodyElse() bool {
	return slices.ContainsFunc(m.views.Current().Members, func(o view.Member) bool { return o.State == view.Active && o.ID != m.self.ID })
}
