package tree

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// In an epidemic broadcast tree (Plumtree), a neighbour sends either a payload or only an announcement of its id. To graft a
// neighbour is to ask it for the payload, and for all later ones.

// maxDoublings limits the exponential backoff between two grafts.
const maxDoublings = 5

// Missing tracks the payloads that were announced and have not arrived, and decides when to graft which neighbour. ID identifies
// payloads, and N identifies neighbours. Limit must be set.
type Missing[ID, N comparable] struct {
	// Wait is the time from the first announcement to the first graft. A short time repairs trees sooner, but grafts more links
	// whose payload was only late.
	Wait time.Duration
	// Retry is the time until the next announcer is grafted. It doubles after each round through all announcers, up to 32 times
	// its initial value.
	Retry time.Duration
	// Tries is the number of grafts after which the node gives up on a payload. Zero means that it keeps trying while the payload
	// has an announcer.
	Tries int
	// Limit is the maximum number of missing payloads that are tracked.
	Limit int

	byID  map[ID]*missingPayload[ID, N]
	order []*missingPayload[ID, N] // ordered by first announcement; entries without announcers are finished
}

// missingPayload is one payload that the node is waiting for.
type missingPayload[ID, N comparable] struct {
	id         ID
	announcers []N
	attempts   int
	due        time.Duration
}

// Announced records that a neighbour has a payload that this node lacks. If a new payload would exceed Limit, it records nothing
// and returns false.
func (m *Missing[ID, N]) Announced(now time.Duration, id ID, from N) bool {
	l := m.byID[id]
	if l == nil {
		if len(m.byID) >= m.Limit {
			return false
		}

		if m.byID == nil {
			m.byID = map[ID]*missingPayload[ID, N]{}
		}
		if len(m.order) > 2*len(m.byID) {
			m.sweep()
		}

		l = &missingPayload[ID, N]{id: id, due: now + m.Wait}
		m.byID[id], m.order = l, append(m.order, l)
	}

	l.announcers = with(l.announcers, from)
	return true
}

// Has reports whether the node is waiting for a payload.
func (m *Missing[ID, N]) Has(id ID) bool { return m.byID[id] != nil }

// Len returns the number of payloads that the node is waiting for.
func (m *Missing[ID, N]) Len() int { return len(m.byID) }

// Arrived ends the wait for a payload.
func (m *Missing[ID, N]) Arrived(id ID) {
	if l := m.byID[id]; l != nil {
		l.announcers = nil
		delete(m.byID, id)
	}
}

// Withdraw removes one announcement. The node gives up on a payload that has no announcers left.
func (m *Missing[ID, N]) Withdraw(id ID, from N) {
	if l := m.byID[id]; l != nil {
		l.announcers = without(l.announcers, from)
		if len(l.announcers) == 0 {
			delete(m.byID, id)
		}
	}
}

// Forget removes all announcements of a neighbour.
func (m *Missing[ID, N]) Forget(n N) {
	for _, l := range m.order {
		m.Withdraw(l.id, n)
	}
}

// Due calls graft for each payload that is due, with the next announcer in round-robin order. graft must not call m. The cost is
// linear in the number of missing payloads.
func (m *Missing[ID, N]) Due(now time.Duration, graft func(id ID, from N)) {
	for _, l := range m.order {
		switch n := len(l.announcers); {
		case n == 0 || now < l.due:
		case m.Tries > 0 && l.attempts >= m.Tries:
			m.Arrived(l.id)
		default:
			graft(l.id, l.announcers[l.attempts%n])
			l.due = now + backoff.Doubled(m.Retry, l.attempts/n, m.Retry<<maxDoublings)
			l.attempts++
		}
	}

	m.sweep()
}

func (m *Missing[ID, N]) sweep() {
	if len(m.byID) == 0 {
		m.order = nil
	}
	m.order = slices.DeleteFunc(m.order, func(l *missingPayload[ID, N]) bool { return len(l.announcers) == 0 })
}
