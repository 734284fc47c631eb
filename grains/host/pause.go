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

// A sealed slot serves nobody until its last turn has ended, and cannot be opened again. That is too much for a move
// that only balances load. So such a slot is paused first: new calls wait for a moment, and the move is given up unless
// all turns end meanwhile.

// pauseTime is how long turns may take to end in a paused slot.
const pauseTime = 250 * time.Millisecond

type kindSlot struct {
	kind string
	slot int
}

// pause is some slots in which new calls wait.
type pause struct {
	places map[kindSlot]view.Place
	over   chan struct{} // closed when the pause ends
	whole  atomic.Bool   // the calls of turns and blocks wait too
}

// slotOf returns the slot of an activation, if that is paused.
func (p *pause) slotOf(a *activation) (view.Place, bool) {
	at, ok := p.places[kindSlot{a.id().Kind(), int(a.slot)}]
	return at, ok && !a.isWorker()
}

// holdBack holds a call back while its slot is paused. What a turn or a block calls goes on at first, so that those can
// end.
func (p *pause) holdBack(ctx context.Context, a *activation, r *request) {
	isAwaited := r.from != nil || len(r.chain) > 0 || r.in != nil
	if _, paused := p.slotOf(a); paused && (!isAwaited || p.whole.Load()) {
		select {
		case <-p.over:
		case <-ctx.Done():
		}
	}
}

// Rest pauses some slots until end is called. It returns those in which a turn has not ended within pauseTime, or somebody
// reads an iterator. It replaces an earlier pause.
// At first only calls from outside wait, so that the turns and blocks under way can end. Once each activation has been
// quiet, all calls wait (pause.whole), and Rest looks again.
func (h *Host) Rest(ctx context.Context, places []view.Place) (busy []view.Place, end func()) {
	p := &pause{places: map[kindSlot]view.Place{}, over: make(chan struct{})}
	table := h.Standing().Table()
	for _, at := range places {
		for _, kind := range table.Kinds(at.Pool) {
			p.places[kindSlot{kind, at.Slot}] = at
		}
	}

	h.paused.Store(p)
	ctx, cancel := context.WithTimeout(ctx, pauseTime)
	defer cancel()

	working := p.await(ctx, h.table.all())
	if len(working) == 0 { // others may have begun turns meanwhile
		p.whole.Store(true)
		working = p.await(ctx, h.table.all())
	}

	for _, a := range working {
		if at, _ := p.slotOf(a); !slices.Contains(busy, at) {
			busy = append(busy, at)
		}
	}

	return busy, sync.OnceFunc(func() {
		h.paused.CompareAndSwap(p, nil)
		close(p.over)
	})
}

// await waits for the turns of those activations that are in paused slots. It returns the ones that are still busy when
// ctx ends.
func (p *pause) await(ctx context.Context, all []*activation) []*activation {
	working := slices.DeleteFunc(all, func(a *activation) bool {
		_, paused := p.slotOf(a)
		return !paused
	})

	for len(working) > 0 && backoff.Sleep(ctx, time.Millisecond) {
		working = slices.DeleteFunc(working, func(a *activation) bool { return a.gate.isQuiet() })
	}

	return working
}
