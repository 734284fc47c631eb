package hosts

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Background work can be stored in one slot and run in another: an event belongs to a partition of its stream, and a durable call
// belongs to the grain that made it. If the storing slot moved during the call, its next holder would repeat the call. So such
// work pins the storing slot, and a move waits for pins just as it waits for turns. A view.Place identifies a slot, a view.Row is
// its entry in the membership table, and a view.Grant is this silo's ownership of it.

// pin is work that delays the move of its slot.
type pin struct {
	kind string
	slot int
	stop func()      // tells the work to start nothing new; may be nil, and may be called repeatedly
	busy func() bool // reports whether a call is in progress; nil means always busy
	done chan struct{}
}

// pins is the set of this silo's pins. The zero value is empty.
type pins struct {
	mu  sync.Mutex
	all map[*pin]struct{}
}

// add pins a slot until release is called. The caller must check afterwards that the slot is not moving.
func (p *pins) add(g view.Grant, stop func(), busy func() bool) (release func()) {
	added := &pin{g.Kind, g.Slot, stop, busy, make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.all == nil {
		p.all = map[*pin]struct{}{}
	}

	p.all[added] = struct{}{}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.all, added)
		close(added.done)
	}
}

func (p *pins) bySlot(table *view.Table) map[view.Place][]*pin {
	p.mu.Lock()
	defer p.mu.Unlock()

	grouped := map[view.Place][]*pin{}
	for held := range p.all {
		if row, ok := table.OfSlot(held.kind, held.slot); ok {
			grouped[row.Place] = append(grouped[row.Place], held)
		}
	}

	return grouped
}

// isHeld reports whether the pin has not been released yet.
func (p *pin) isHeld() bool { return !lifetime.IsClosed(p.done) }

// stopPins tells the work behind the given pins to end.
func stopPins(pinned []*pin) {
	for _, p := range pinned {
		if p.stop != nil {
			p.stop()
		}
	}
}

// awaitPins tells the work behind the given pins to end, and waits until the pins are released or ctx ends.
func awaitPins(ctx context.Context, pinned []*pin) {
	stopPins(pinned)
	for _, p := range pinned {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}

// sealPins waits for the pins of slots that are moving away. It calls drained for the slots without pins before it returns. It
// calls drained for each remaining slot once that slot's pins are released, or when grace ends.
func (s *Hosts) sealPins(grace context.Context, rows []view.Row, drained func([]view.Row)) {
	pinsBySlot := s.pins.bySlot(s.Membership.Standing().Table())
	var unpinned []view.Row
	for _, r := range rows {
		pinned := pinsBySlot[r.Place]
		if len(pinned) == 0 {
			unpinned = append(unpinned, r)
			continue
		}

		s.Life.Go(func() {
			awaitPins(grace, pinned)
			if s.Life.Err() == nil {
				drained([]view.Row{r})
			}
		})
	}

	drained(unpinned)
}
