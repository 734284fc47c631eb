package device

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The changes of a variable that the silo has postponed are parked: they leave the queue, and are handed in from the variable's
// log, in hand-ins of their own. So however many wait, other changes neither pass over them nor stay in memory behind them.

// postpone has a variable tried again later.
func (m *Machine) postpone(v *variable, why string) {
	if m.setWaits(v, cmp.Or(why, "the silo cannot serve it now")); !v.paused {
		v.paused, m.silo.later = true, append(m.silo.later, v)
	}
	if !v.parked {
		v.parked, m.parked = true, append(m.parked, v)
	}
	m.turnToPeers(v)
}

// setWaits notes why the silo does not serve a variable; "" if it does.
func (m *Machine) setWaits(v *variable, why string) {
	if v.waits == why {
		return
	}
	if v.waits, m.waiting[v.id], m.out.Moved = why, why, true; why == "" {
		delete(m.waiting, v.id)
	}
}

// queued says whether an entry of the queue is still to be handed in from there.
func (m *Machine) queued(e *entry) bool { return !e.done && !m.variables[e.Variable].parked }

// unanswered returns the log from its first change that has no answer.
func (v *variable) unanswered() []*entry {
	if i := slices.IndexFunc(v.log, func(e *entry) bool { return !e.done }); i >= 0 {
		return v.log[i:]
	}
	return nil
}

// unpark lets the variables use the queue again that have nothing left to try.
func (m *Machine) unpark() {
	m.parked = slices.DeleteFunc(m.parked, func(v *variable) bool {
		v.parked = v.paused || len(v.back) > 0 || v.unanswered() != nil
		return !v.parked
	})
}

// requeue lets a new session offer the parked changes in their order among the others. A hook may allow a change because of an
// earlier one, and the silo knows only of those which wait that it has postponed in this session.
func (m *Machine) requeue() {
	if len(m.parked) == 0 {
		return
	}
	m.parked, m.queue = slices.DeleteFunc(m.parked, func(v *variable) bool {
		v.parked = len(v.back) > 0
		return !v.parked
	}), nil
	for _, v := range m.variables {
		if !v.parked {
			m.queue = append(m.queue, v.unanswered()...)
		}
	}
	sort.Slice(m.queue, func(i, j int) bool { return m.queue[i].turn < m.queue[j].turn })
}

// fromQueue offers the oldest changes that are not parked, until take has enough.
func (m *Machine) fromQueue(take func(*entry) bool) {
	if len(m.queue) == 0 || !m.mayHandIn(m.queue[0].turn) {
		return
	}
	barrier := m.barrier()
	for _, e := range m.queue {
		if e.turn >= barrier || m.queued(e) && !take(e) {
			return
		}
	}
}

// fromParked offers the changes that are to be tried again. The variables take turns.
func (m *Machine) fromParked(take func(*entry) bool) {
	l := m.silo
	if !l.retry {
		return
	}
	m.unpark()
	l.retry = false
	barrier := m.barrier()
	for i, v := range m.parked {
		if v.paused || len(v.back) > 0 {
			continue
		}
		l.retry = true
		log := v.unanswered()
		if !m.mayHandIn(log[0].turn) {
			continue
		}
		if v.waits != "" && v.lattice != nil { // one tells whether the silo takes them now
			log = log[:1]
		}
		for _, e := range log {
			if e.turn >= barrier {
				break
			}
			if !e.done && !take(e) {
				m.parked = slices.Concat(m.parked[i+1:], m.parked[:i+1])
				return
			}
		}
	}
}

// Why says why the silo does not take a change, or why news of the silo or of a peer is not shown; "" if nothing is wrong.
func (m *Machine) Why() string {
	if m.silo == nil && m.peerAhead() {
		return whyAhead
	}
	return cmp.Or(m.whyWaiting(), m.whyBehind())
}

// whyWaiting is Why for hand-ins and fetches.
func (m *Machine) whyWaiting() string {
	var first wire.ID
	for id := range m.waiting {
		if first.IsZero() || compareIDs(id, first) < 0 {
			first = id
		}
	}
	switch {
	case m.silo == nil:
		return ""
	case m.silo.stalled != "" && m.pending > 0:
		return m.silo.stalled
	case first.IsZero():
		return ""
	}
	return fmt.Sprintf("variable %.300v: %s", first, m.waiting[first])
}

// Lacking says whether the silo has postponed a variable because its build does not have it. Silos of all releases say so in
// the same words. They end with the same words if another silo lacks it, which keeps no copy from coming.
func (m *Machine) Lacking(id wire.ID) bool {
	why := m.waiting[id]
	return strings.Contains(why, wire.ErrNoSuchKind.Error()) && !strings.Contains(why, "in an atomic block yet")
}

// carried says that the changes of a variable wait for the silos, and are none of this device's business: peers have made them,
// and this build does not have the variable.
func (v *variable) carried() bool {
	return v.lattice == nil && v.waits != "" && !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own })
}
