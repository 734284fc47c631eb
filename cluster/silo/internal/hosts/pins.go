package hosts

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Background work can be stored in one slot and run in another: an event belongs to a part of its stream, and a durable
// call to the grain that made it. If the first slot moved during the call, its next silo would make the call again. So such
// work pins that slot, and a move waits for the pins as it does for turns.

// pin is work that delays the move of its slot.
type pin struct {
	kind  string
	slot  int
	leave func()      // tells the work to begin nothing new; may be nil, and may be called again
	busy  func() bool // whether a call is under way; nil stands for yes
	done  chan struct{}
}

// pins are those of this silo. The zero value has none.
type pins struct {
	mu  sync.Mutex
	all map[*pin]struct{}
}

// add pins a slot until release is called. The caller checks afterwards that the slot is not moving.
func (p *pins) add(g view.Grant, leave func(), busy func() bool) (release func()) {
	one := &pin{g.Kind, g.Slot, leave, busy, make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.all == nil {
		p.all = map[*pin]struct{}{}
	}

	p.all[one] = struct{}{}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.all, one)
		close(one.done)
	}
}

func (p *pins) byPlace(table *view.Table) map[view.Place][]*pin {
	p.mu.Lock()
	defer p.mu.Unlock()

	at := map[view.Place][]*pin{}
	for one := range p.all {
		if row, ok := table.OfSlot(one.kind, one.slot); ok {
			at[row.Place] = append(at[row.Place], one)
		}
	}

	return at
}

// isHeld reports whether the pin has not been released yet.
func (p *pin) isHeld() bool { return !lifetime.IsClosed(p.done) }

// leavePins tells the work of some pins to end.
func leavePins(pinned []*pin) {
	for _, p := range pinned {
		if p.leave != nil {
			p.leave()
		}
	}
}

// awaitPins tells the work of some pins to end, and waits until they are released or ctx ends.
func awaitPins(ctx context.Context, pinned []*pin) {
	leavePins(pinned)
	for _, p := range pinned {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}

// sealPins calls drained for the rows without pins before it returns. It reports each other row when its pins are released,
// or when grace ends.
func (s *Hosts) sealPins(grace context.Context, rows []view.Row, drained func([]view.Row)) {
	at := s.pins.byPlace(s.Membership.Standing().Table())
	var free []view.Row
	for _, r := range rows {
		pinned := at[r.Place]
		if len(pinned) == 0 {
			free = append(free, r)
			continue
		}

		s.Life.Go(func() {
			awaitPins(grace, pinned)
			if s.Life.Err() == nil {
				drained([]view.Row{r})
			}
		})
	}

	drained(free)
}
