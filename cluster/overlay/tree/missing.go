package tree

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// maxDoublings bounds how the pause between two grafts grows.
const maxDoublings = 5

// Missing is the payloads that were announced and have not arrived. It says when to graft whom. ID names payloads, and N
// neighbours. Limit must be set.
type Missing[ID, N comparable] struct {
	// Wait is the time from the first announcement to the first graft. A short one mends trees sooner, and grafts more links
	// whose payload was only late.
	Wait time.Duration
	// Retry is the time until the next announcer is grafted. It doubles when all have had their turn, up to 32 times this.
	Retry time.Duration
	// Tries is the number of grafts after which a payload is given up. Zero: never while it has an announcer.
	Tries int
	// Limit is the most payloads that are waited for.
	Limit int

	byID  map[ID]*lack[ID, N]
	order []*lack[ID, N] // by first announcement; those without announcers are over
}

// lack is one payload that is waited for.
type lack[ID, N comparable] struct {
	id         ID
	announcers []N
	tries      int
	due        time.Duration
}

// Announced notes that a neighbour has a payload that this node lacks. It is false, and notes nothing, at the Limit.
func (m *Missing[ID, N]) Announced(now time.Duration, id ID, from N) bool {
	l := m.byID[id]
	if l == nil {
		if len(m.byID) >= m.Limit {
			return false
		}

		if m.byID == nil {
			m.byID = map[ID]*lack[ID, N]{}
		}
		if len(m.order) > 2*len(m.byID) {
			m.sweep()
		}

		l = &lack[ID, N]{id: id, due: now + m.Wait}
		m.byID[id], m.order = l, append(m.order, l)
	}

	l.announcers = with(l.announcers, from)
	return true
}

// Has says whether a payload is waited for.
func (m *Missing[ID, N]) Has(id ID) bool { return m.byID[id] != nil }

// Len is the number of payloads that are waited for.
func (m *Missing[ID, N]) Len() int { return len(m.byID) }

// Arrived ends the wait for a payload.
func (m *Missing[ID, N]) Arrived(id ID) {
	if l := m.byID[id]; l != nil {
		l.announcers = nil
		delete(m.byID, id)
	}
}

// Withdraw takes back one announcement. A payload without announcers is given up.
func (m *Missing[ID, N]) Withdraw(id ID, from N) {
	if l := m.byID[id]; l != nil {
		l.announcers = without(l.announcers, from)
		if len(l.announcers) == 0 {
			delete(m.byID, id)
		}
	}
}

// Forget takes back all announcements of a neighbour.
func (m *Missing[ID, N]) Forget(n N) {
	for _, l := range m.order {
		m.Withdraw(l.id, n)
	}
}

// Due calls graft for each payload whose time has come, with the announcer whose turn it is. graft must not call m. The cost
// is a look at each payload that is waited for.
func (m *Missing[ID, N]) Due(now time.Duration, graft func(id ID, from N)) {
	for _, l := range m.order {
		switch n := len(l.announcers); {
		case n == 0 || now < l.due:
		case m.Tries > 0 && l.tries >= m.Tries:
			m.Arrived(l.id)
		default:
			graft(l.id, l.announcers[l.tries%n])
			l.due = now + backoff.Doubled(m.Retry, l.tries/n, m.Retry<<maxDoublings)
			l.tries++
		}
	}

	m.sweep()
}

func (m *Missing[ID, N]) sweep() {
	if len(m.byID) == 0 {
		m.order = nil
	}
	m.order = slices.DeleteFunc(m.order, func(l *lack[ID, N]) bool { return len(l.announcers) == 0 })
}
