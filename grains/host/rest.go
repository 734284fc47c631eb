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

// A sealed slot serves nobody until its last turn has ended, and cannot be opened again. That is too much for a move that nobody
// needs. So such a slot first rests: new calls wait for a moment, and the move is given up unless all turns end meanwhile.

// restTime is how long turns may take to end in a slot that rests.
const pauseTime = 250 * time.Millisecond

type kindSlot struct {
	kind string
	slot int
}

// rest is some slots in which calls wait.
type pause struct {
	places map[kindSlot]view.Place
	over   chan struct{}
	whole  atomic.Bool // all calls wait
}

func (r *pause) placeOf(a *activation) (view.Place, bool) {
	at, ok := r.places[kindSlot{a.id().Kind(), int(a.slot)}]
	return at, ok && !a.isWorker()
}

// awaitRest holds a call back while its slot rests. What a turn or a block calls goes on at first, so that those can end.
func (a *activation) awaitPause(ctx context.Context, call *request) {
	r := a.host.paused.Load()
	if r == nil {
		return
	}
	isAwaited := call.from != nil || len(call.chain) > 0 || call.in != nil
	if _, rests := r.placeOf(a); rests && (!isAwaited || r.whole.Load()) {
		select {
		case <-r.over:
		case <-ctx.Done():
		}
	}
}

// Rest holds back new calls in some slots until end is called. It returns those in which a turn has not ended within restTime,
// or somebody reads an iterator. It takes the place of an earlier rest.
func (h *Host) Rest(ctx context.Context, places []view.Place) (busy []view.Place, end func()) {
	r, table := &pause{places: map[kindSlot]view.Place{}, over: make(chan struct{})}, h.Standing().Table()
	for _, at := range places {
		for _, kind := range table.Kinds(at.Pool) {
			r.places[kindSlot{kind, at.Slot}] = at
		}
	}
	h.paused.Store(r)
	ctx, cancel := context.WithTimeout(ctx, pauseTime)
	defer cancel()
	working := r.await(ctx, h)
	if len(working) == 0 { // others may have begun turns meanwhile
		r.whole.Store(true)
		working = r.await(ctx, h)
	}
	for _, a := range working {
		if at, _ := r.placeOf(a); !slices.Contains(busy, at) {
			busy = append(busy, at)
		}
	}
	return busy, sync.OnceFunc(func() {
		h.paused.CompareAndSwap(r, nil)
		close(r.over)
	})
}

// await returns the activations whose turns have not ended when ctx does.
func (r *pause) await(ctx context.Context, h *Host) []*activation {
	working := slices.DeleteFunc(h.activations(), func(a *activation) bool { _, rests := r.placeOf(a); return !rests })
	for len(working) > 0 && backoff.Sleep(ctx, time.Millisecond) {
		working = slices.DeleteFunc(working, (*activation).isQuiet)
	}
	return working
}

func (a *activation) isQuiet() bool {
	a.lock()
	defer a.unlock()
	return len(a.turns) == 0 && a.turnstile.Queued() == 0 && !a.streaming()
}
