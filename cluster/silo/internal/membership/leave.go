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

// Package silo calls Leave when the silo stops or is drained. The state machines do the work: they hand over each slot, and then
// leave the view. Leave only waits for that, and recognises the three cases in which it cannot happen:
//   - No other silo is active, so none can take the slots. Leave returns once the others know that, or after jointLeaveTimeout.
//   - The silo has had no lease for longer than Times.Wait, after which the leader may remove it. So it is cut off, and the
//     handover is pointless.
//   - Its replica of the membership log has failed, so it would never see the progress of its handover.

// Leave hands over all slots. It returns when the silo has left the view, when no other silo could take the slots, when the silo
// is cut off, when logFailed is closed, or when ctx ends.
func (m *Membership) Leave(ctx context.Context, logFailed <-chan struct{}) {
	m.step(view.Stop{})
	tick := time.NewTicker(m.tickInterval())
	defer tick.Stop()

	var aloneSince time.Time // when this silo first found no other active silo

	for ticksWithoutLease := 0; ; {
		switch {
		case m.SomebodyElse():
			aloneSince = time.Time{}
		case aloneSince.IsZero():
			aloneSince = time.Now()
			fallthrough
		default:
			if time.Since(aloneSince) > jointLeaveTimeout || m.allKnowLeaving(ctx) {
				return
			}
		}

		if m.Standing().Leased(m.now()) {
			ticksWithoutLease = 0
		} else {
			ticksWithoutLease++
			if time.Duration(ticksWithoutLease)*m.tickInterval() > m.times.Wait() {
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

// jointLeaveTimeout is the longest time that a silo waits for the other leaving silos to learn that no active silo remains.
const jointLeaveTimeout = 2 * time.Second

// allKnowLeaving handles the case in which all live silos are leaving. It reports whether the others know that this silo is
// leaving too. If this silo exited before that, its vote would be lost, and the others would wait for it until their leases
// expire.
func (m *Membership) allKnowLeaving(ctx context.Context) bool {
	t := m.views.Current()
	others := slices.DeleteFunc(t.Living(), func(o view.Member) bool { return o.ID == m.self.ID })
	if len(others) == 0 {
		return true
	}

	// First this silo's own view must show that it is leaving. Then each other silo must have a view that is at least as new.
	if own, ok := t.Has(m.self); ok && own.State != view.Leaving {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, jointLeaveTimeout/4)
	defer cancel()

	var requests sync.WaitGroup
	var behind atomic.Bool
	for _, o := range others {
		requests.Go(func() {
			b, err := m.node.Request(ctx, o.Addr, link.ServiceView, nil)
			if errors.Is(err, actor.ErrNotExecuted) && ctx.Err() == nil {
				return // that silo has exited
			}

			if peerTable, decodeErr := view.DecodeTable(b); err != nil || decodeErr != nil || peerTable.Number < t.Number {
				faults.Probe("membership/all-leave-and-one-lags")
				behind.Store(true)
			}
		})
	}

	requests.Wait()
	return !behind.Load()
}

// HasLeft reports whether the silo has left the view gracefully.
func (m *Membership) HasLeft() bool { return lifetime.IsClosed(m.left) }

// WasRemoved reports whether the others have removed this incarnation.
func (m *Membership) WasRemoved() bool { return lifetime.IsClosed(m.removed) }

// SomebodyElse reports whether another silo is active.
func (m *Membership) SomebodyElse() bool {
	return slices.ContainsFunc(m.views.Current().Members, func(o view.Member) bool { return o.State == view.Active && o.ID != m.self.ID })
}
