package reminder

import "github.com/martinelli-go/martinelli/grains/wire"

// eventOrder is the delivery state of an event that a transaction has published. The events that one grain stores for one key of
// a stream are delivered sequentially.
type eventOrder uint8

const (
	unordered    eventOrder = iota // not an event, or already published to the stream
	waitingEvent                   // waits for the previous event
	firstEvent                     // the later events wait for this one
)

// releaseEvents queues the first event for each key, among the events that a grain stores. s.mu is held.
func (s *Service) releaseEvents(grain wire.ID) {
	seen := map[wire.ID]bool{}
	for _, e := range s.byOwner[grain] {
		if e.order == unordered || seen[e.receiver()] {
			continue
		}

		seen[e.receiver()] = true
		if e.order == waitingEvent {
			e.order = firstEvent
			s.enqueue(e, e.due)
		}
	}
}

// releaseNextEvent records that later events no longer need to wait for e. s.mu is held.
func (s *Service) releaseNextEvent(e *entry) {
	if e.order == firstEvent {
		e.order = unordered
		s.releaseEvents(e.grain)
	}
}
