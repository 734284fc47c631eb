package reminder

import "github.com/martinelli-go/martinelli/grains/wire"

// order is the state of an event that an atomic block has published. The events that one grain stores for one key of a
// stream go out one after the other.
type order uint8

const (
	unordered order = iota // it is no event, or it is in the stream
	waiting                // for the event before it
	first                  // the others wait for it
)

// releaseEvents lets the first event for each key go out, of those that a grain keeps. s.mu is held.
func (s *Service) releaseEvents(grain wire.ID) {
	taken := map[wire.ID]bool{}
	for _, e := range s.held[grain] {
		if e.order == unordered || taken[e.to()] {
			continue
		}

		taken[e.to()] = true
		if e.order == waiting {
			e.order = first
			s.plan(e, e.due)
		}
	}
}

// passed says that later events need not wait for e any more. s.mu is held.
func (s *Service) passed(e *entry) {
	if e.order == first {
		e.order = unordered
		s.releaseEvents(e.grain)
	}
}
