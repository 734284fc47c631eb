package host

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A slot that is sealed for a move (seal.go) serves no calls until its last turn has ended, and cannot be reopened. That is too
// disruptive for a move that only balances load. So such a slot is paused first: new calls wait briefly, and the move is abandoned
// unless all turns end meanwhile.

// pauseTime is how long turns may take to end in a paused slot.
const pauseTime = 250 * time.Millisecond

type kindSlot struct {
	kind string
	slot int
}

// slotPause is a set of slots in which new calls wait.
type slotPause struct {
	slots          map[kindSlot]view.Place
	done           chan struct{} // closed when the pause ends
	pausesAllCalls atomic.Bool   // calls from turns and transactions wait too
}

// slotOf returns the slot of an activation, if that is paused.
func (p *slotPause) slotOf(a *activation) (view.Place, bool) {
	place, ok := p.slots[kindSlot{a.id().Kind(), int(a.slot)}]
	return place, ok && !a.isWorker()
}

// delayCall delays a call while its slot is paused. At first, calls from turns and transactions are not delayed, so that those can
// finish.
func (p *slotPause) delayCall(ctx context.Context, a *activation, r *request) {
	isAwaited := r.callerTurn != nil || len(r.chain) > 0 || r.branch != nil
	if _, paused := p.slotOf(a); paused && (!isAwaited || p.pausesAllCalls.Load()) {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}

// Rest pauses some slots until end is called. It returns the slots in which a turn has not ended within pauseTime, or an iterator
// is being read. It replaces an earlier pause.
//
// At first only external calls wait, so that the turns and transactions in progress can finish. Once each activation has been
// seen without a turn, a waiting call or an open iterator, all calls wait (slotPause.pausesAllCalls), and Rest checks again.
func (h *Host) Rest(ctx context.Context, slots []view.Place) (busy []view.Place, end func()) {
	p := &slotPause{slots: map[kindSlot]view.Place{}, done: make(chan struct{})}
	table := h.Standing().Table()
	for _, place := range slots {
		for _, kind := range table.Kinds(place.Pool) { // the kinds that share this slot
			p.slots[kindSlot{kind, place.Slot}] = place
		}
	}

	h.paused.Store(p)
	ctx, cancel := context.WithTimeout(ctx, pauseTime)
	defer cancel()

	working := p.await(ctx, h.table.all())
	if len(working) == 0 { // other activations may have begun turns meanwhile
		p.pausesAllCalls.Store(true)
		working = p.await(ctx, h.table.all())
	}

	for _, a := range working {
		if place, _ := p.slotOf(a); !slices.Contains(busy, place) {
			busy = append(busy, place)
		}
	}

	return busy, sync.OnceFunc(func() {
		h.paused.CompareAndSwap(p, nil)
		close(p.done)
	})
}

// await waits for the turns of those activations that are in paused slots. It returns the ones that are still busy when
// ctx ends.
func (p *slotPause) await(ctx context.Context, activations []*activation) []*activation {
	working := slices.DeleteFunc(activations, func(a *activation) bool {
		_, paused := p.slotOf(a)
		return !paused
	})

	for len(working) > 0 && backoff.Sleep(ctx, time.Millisecond) {
		working = slices.DeleteFunc(working, func(a *activation) bool { return a.scheduler.isQuiescent() })
	}

	return working
}
