package device

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// StartOver gives up all changes and bases, and forgets cluster and principal. The changes of this store that wait become
// refusals, and all else that the silos may lack becomes leftovers, until a silo names another principal. What was asked for is
// still asked for. There must be no session, no peer and no record of Make that waits.
func (m *Machine) StartOver() {
	other := m.mismatch != nil && m.metAs != m.meta.principal
	if m.startOver(false); other {
		m.discardOthers(m.metAs)
	}
	m.meta.former, m.meta.cluster, m.meta.principal = cmp.Or(m.meta.cluster, m.meta.former), "", ""
	m.reopen(true)
}

// HandBack is StartOver for the cluster of the last Mismatch, which is to get the changes of this store that it lacks. It does
// nothing without a mismatch. The error is a *Mismatch if that silo has named another principal.
func (m *Machine) HandBack() error {
	if m.mismatch == nil {
		return nil
	}
	if m.metAs != m.meta.principal {
		return &Mismatch{What: "principal", Stored: m.meta.principal, Found: m.metAs}
	}
	cluster := m.mismatch.Found
	m.startOver(true)
	m.meta.cluster, m.meta.marks = cluster, nil
	for _, v := range m.sorted() {
		back := v.back
		v.back = nil
		for _, e := range back {
			m.last++
			e.rank, e.place = max(1, e.order()), m.last
			m.putBack(v, e)
			m.store(placeKey(returningPrefix, e.place), e.encode(m.owner()))
		}
	}
	m.reopen(true)
	return nil
}

// startOver empties all variables. With handBack it leaves in the back of each what is to be handed back, which is not counted
// or stored yet.
func (m *Machine) startOver(handBack bool) {
	if m.friends != nil {
		defer m.friends.startedOver()
	}
	if m.meta.cluster != "" {
		m.meta.spareFrom = m.lastLeftover + 1
	}
	acknowledged := map[wire.ID][]*entry{}
	for _, b := range m.kept.batches {
		all, _ := decodeBatch(b.value) // it was checked when it was loaded
		acknowledged[b.variable] = append(acknowledged[b.variable], all...)
		m.variable(b.variable)
	}
	m.trimAcknowledged(0)
	for _, v := range m.sorted() {
		m.keepLeftover(m.giveUp(v, acknowledged[v.id], handBack), m.meta.principal)
		v.log, v.inbox, v.denied, v.broken, v.parked, v.inquiries = nil, nil, "", nil, false, nil
		m.bar(v, false)
		m.discard(v)
		if m.dropBase(v); v.asked {
			m.storeHeader(v)
		}
		m.tidy(v)
	}
	m.dateRefusals(m.meta.cluster)
	m.doubtPrefixes()
	m.meta.ahead, m.ordered, m.returnsGroups = false, nil, false
	m.meta.cut, m.meta.reach, m.meta.grouped = 0, 0, ""
	clear(m.made)
	clear(m.forked)
	m.queue, m.parked, m.meta.pos, m.mismatch, m.startedOver, m.out.Moved = nil, nil, 0, nil, true, true
}

// dateRefusals notes in which cluster the refused changes were made.
func (m *Machine) dateRefusals(cluster string) {
	for _, r := range m.refused.sorted() {
		if r.cluster == "" {
			r.cluster = cluster
			m.storeRefusal(r)
		}
	}
}

// giveUp takes all changes of a variable out of the store. Each goes to its back, to the refusals, or into the leftover that it
// returns.
func (m *Machine) giveUp(v *variable, acknowledged []*entry, handBack bool) *Share {
	left, based := m.leftover(v)
	waited := m.takeBack(v)
	left.More = slices.ContainsFunc(waited, func(e *entry) bool { return !e.void() }) // another ledger has acknowledged those
	sort := func(e *entry, inBase bool) {
		switch {
		case e.done && e.Refusal != 0 && e.Refusal <= commit.CauseTooOld && handBack && (e.own || e.void()):
			filler := *e
			filler.Change, filler.own, filler.hidden = voided(e.Change), false, false
			v.back = append(v.back, &filler)
			m.refuse(e, "")
		case e.done && e.Refusal != 0:
			m.refuse(e, "")
		case handBack && (e.own || e.void()):
			v.back = append(v.back, &entry{Change: e.Change, rank: e.order(), own: e.own, done: e.done, ahead: e.ahead, became: e.became, answeredAt: e.answeredAt})
			if e.own && e.done && !inBase && e.Opening.Born < m.Now()-oldTime { // the ledger may forget it without having it
				left.Changes = append(left.Changes, e.Change)
			}
		case e.own && !e.done:
			e.Refusal = commit.CauseWithdrawn
			m.refuse(e, "")
		case !e.void() && !inBase:
			left.Changes, left.More = append(left.Changes, e.Change), left.More || !e.done
		}
	}
	for _, e := range waited {
		e.became = 0 // that was in yet another ledger
		sort(e, false)
	}
	for _, e := range acknowledged {
		sort(e, based)
	}
	for _, e := range v.log {
		done := e.done
		m.unlog(v, e)
		if e.done, e.became, e.answeredAt = done, e.firstDot(v.answered), 0; done {
			e.answeredAt = m.Now()
		}
		sort(e, false)
	}
	return left
}
