package device

import (
	"cmp"
	"slices"
	"sort"
)

// A group takes effect after all that its maker had seen. The silos have the bases, so that is about the logs of all variables.
// A group is therefore a barrier: no change passes it in either direction, on the way to a silo or to a peer. Later changes
// wait too, because a hook may allow them only for the group's sake.

const errOldSilo = "the silo takes no groups of changes. Upgrade it"

// barrier returns the turn of the first group that has no answer, or one after all.
func (m *Machine) barrier() uint64 {
	for len(m.ordered) > 0 && (m.ordered[0].done || !m.ordered[0].Grouped()) {
		m.ordered[0], m.ordered = nil, m.ordered[1:]
	}
	if len(m.ordered) == 0 {
		return m.turns + 1
	}
	return m.ordered[0].turn
}

// behindGroup says whether a change of a variable may have to wait for another variable, because of a group.
func (m *Machine) behindGroup(v *variable) bool {
	return len(m.waiting) > 0 && len(v.log) > 0 && v.log[len(v.log)-1].turn >= m.barrier()
}

// waitsBefore says whether a change that the maker of a group may have seen has no answer.
func (m *Machine) waitsBefore(first *entry) bool {
	if m.returning > 0 || len(m.queue) > 0 && m.queue[0].turn < first.turn {
		return true
	}
	return !m.config.faults.hastyGroups.On() && slices.ContainsFunc(m.parked, func(v *variable) bool {
		log, unseen := v.unanswered(), first.own && v.carried()
		return log != nil && log[0].turn < first.turn && !unseen
	})
}

// fromBarrier offers the first group and what follows it, in their order. The silo stops at the first that has to wait.
func (m *Machine) fromBarrier(take func(*entry) bool) {
	if m.barrier() > m.turns || m.waitsBefore(m.ordered[0]) || !m.mayHandIn(m.ordered[0].turn) {
		return
	}
	first, paused, waited := m.ordered[0], false, false
	for _, e := range slices.Clone(m.groups[first.Group.ID]) {
		if v := m.variables[e.Variable]; !e.done {
			if !v.paused && m.silo.can&CanGroup == 0 {
				m.postpone(v, errOldSilo)
			}
			paused, waited = paused || v.paused, waited || v.waits != ""
		}
	}
	if paused {
		return
	}
	for _, e := range m.ordered {
		if e.done {
			continue
		}
		enough := waited && e.Group.ID != first.Group.ID            // one group tells whether the silo takes them now
		passed := !e.Grouped() && m.variables[e.Variable].carried() // its log may begin before the barrier
		if enough || passed || !take(e) {
			return
		}
	}
}

// unit returns how many changes and bytes go into a hand-in with an entry.
func (m *Machine) unit(e *entry) (changes, bytes int) {
	if !e.Grouped() {
		return 1, e.Size()
	}
	for _, member := range m.groups[e.Group.ID] {
		changes, bytes = changes+1, bytes+member.Size()
	}
	return changes, bytes
}

// order returns a number that grows with the changes of a store, and that HandBack keeps.
func (e *entry) order() uint64 { return cmp.Or(e.rank, e.place) }

// logged returns the entries of all logs that are later than a turn, in their order.
func (m *Machine) logged(after uint64) (all []*entry) {
	for _, v := range m.variables {
		all = append(all, v.log[v.after(after):]...)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].turn < all[j].turn })
	return all
}

// reviewAll is review of all variables at once. A group is handed back whole and in its old order, or it is lost.
func (m *Machine) reviewAll() {
	reviewed := slices.DeleteFunc(slices.Clone(m.parked), func(v *variable) bool { return len(v.back) == 0 })
	for _, v := range reviewed {
		m.review(v)
	}
	all := m.logged(0)
	turns, sizes := make([]uint64, len(all)), map[uint64]uint32{}
	for i, e := range all {
		turns[i], m.variables[e.Variable].log = e.turn, nil // they swap their turns, because Flush waits for those
		sizes[e.Group.ID]++
	}
	sort.Slice(all, func(i, j int) bool {
		return cmp.Or(cmp.Compare(all[i].order(), all[j].order()), cmp.Compare(all[i].turn, all[j].turn)) < 0
	})
	clear(m.groups)
	m.ordered, m.returnsGroups = nil, false
	for i, e := range all {
		if e.Grouped() && sizes[e.Group.ID] != e.Group.Size {
			m.bytes -= e.Size()
			m.giveUpLost(e)
			m.bytes += e.Size()
		} else if e.Grouped() {
			m.out.Records = append(m.out.Records, groupRecord(e.Group.ID))
		}
		v := m.variables[e.Variable]
		e.turn, v.log = turns[i], append(v.log, e)
		m.storeAnew(e)
		m.noteOrder(e)
		v.rebuild()
		m.changed(v)
	}
	for _, p := range m.peers {
		clear(p.looked)
	}
	m.requeue()
	for _, v := range reviewed {
		m.settle(v)
	}
}

// offerGroups sends a peer the groups that it lacks, each after all changes before it. It says whether later changes may follow.
func (m *Machine) offerGroups(p *peer) bool {
	if len(m.groups) == 0 || p.passed >= m.lastGrouped {
		return true
	}
	if p.can&CanGroup == 0 || m.returning > 0 || m.carries(m.lastGrouped) { // the peer may lack the changes of friends
		return false
	}
	for all := m.logged(p.passed); len(all) > 0 && all[0].turn <= m.lastGrouped; {
		n := 1
		for n < len(all) && all[n].travelsWith(all[n-1]) {
			n++
		}
		switch run := all[:n]; {
		case !run[0].Grouped() && !m.config.faults.loneGroups.On():
			m.sendChanges(p, run)
		case run[0].Grouped() && slices.ContainsFunc(run, p.lacks):
			if isRest(run) { // the peer gets it with the bases
				p.rest = run[0].Group.ID
				return false
			}
			g := &Grouped{Refused: run[0].hidden}
			for _, e := range run {
				g.Changes = append(g.Changes, m.expose(p, e))
			}
			g.Dates = datesOf(run)
			m.send(p.id, Message{Group: g})
		}
		all = all[n:]
	}
	p.passed = m.lastGrouped
	return true
}

// travelsWith says whether an entry can be in one message with the one before it.
func (e *entry) travelsWith(before *entry) bool {
	return e.Group.Follows(before.Group) || !e.Grouped() && !before.Grouped() && e.Variable == before.Variable
}

// offerAfterRest goes on with the offers that have stopped at the rest of a group, when that has left too.
func (m *Machine) offerAfterRest() {
	for _, p := range m.peers {
		if PeersLinked && p.rest != 0 && m.groups[p.rest] == nil {
			p.rest = 0
			for _, v := range m.sorted() {
				m.offer(p, v)
			}
		}
	}
}

// hearGroup checks a peer's group, and puts it in line.
func (m *Machine) hearGroup(p *peer, g *Grouped, inBatch bool) error {
	bytes, ignored := 0, len(p.heavy) > 0 || m.returning > 0 // it may depend on what the device lacks
	for i, c := range g.Changes {
		if !c.Grouped() || i > 0 && !c.Group.Follows(g.Changes[i-1].Group) || c.Refusal != 0 || c.Reason != "" || nameBytes(c.Variable) > maxName {
			return errElsewhere
		}
		p.has[c.Sequence()] = max(p.has[c.Sequence()], c.Number)
		bytes += c.Size()
		ignored = ignored || weighShare(m.lattice(c.Variable), &Share{Changes: g.Changes[i : i+1]}) != nil
	}
	if ignored || bytes > batchBytes {
		for _, c := range g.Changes {
			p.heavy[c.Variable] = true
		}
		return nil
	}
	return m.arrive(p, arrival{group: g, bytes: bytes}, inBatch)
}

// takeGroup adds the changes of a peer's group to their logs, all or none.
func (m *Machine) takeGroup(p *peer, g *Grouped, bytes int) {
	touched := m.those(func(v *variable) bool { return len(v.inbox) > 0 })
	for _, v := range touched {
		m.readInbox(v)
	}
	for _, v := range append(touched, m.adoptGroup(p, g, bytes)...) {
		m.shareLog(v)
		m.tidy(v)
	}
}

// adoptGroup returns the variables whose logs have grown.
func (m *Machine) adoptGroup(p *peer, g *Grouped, bytes int) (grown []*variable) {
	var lacking []int
	refused := g.Refused
	for i, c := range g.Changes {
		v := m.variable(c.Variable)
		if !m.has(v, c) {
			lacking = append(lacking, i)
		} else if !refused {
			_, refused = m.fate(v, &c)
		}
		m.tidy(v)
	}
	if lacking == nil || !m.hasRoom(p, bytes) {
		return nil
	}
	dates := datesByIndex(g.Dates)
	for _, i := range lacking {
		v := m.variable(g.Changes[i].Variable)
		m.logShared(v, p, g.Changes[i], dates[i])
		grown = append(grown, v)
	}
	id := g.Changes[lacking[0]].Group.ID
	if m.out.Records = append(m.out.Records, groupRecord(id)); refused || m.groups[id][0].hidden {
		m.hideGroup(id)
	}
	return grown
}
