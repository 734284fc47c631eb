package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A store belongs to one cluster and one principal. After a Mismatch, the application has it start over. What the silos may lack
// then becomes a hand-back, a refusal or a leftover.

// StartOver gives up all changes and bases, and forgets cluster and principal. The changes of this store that wait become
// refusals, and all else that the silos may lack becomes leftovers, until a silo names another principal. What was asked for is
// still asked for. There must be no session, no peer and no record of Make that waits.
func (m *Machine) StartOver() {
	other := m.history.mismatch != nil && m.history.metAs != m.meta.principal
	m.startOver(false)
	if other {
		m.leftovers.discardOthers(m.history.metAs)
	}

	m.history.leaveCluster()
	m.openings.reopen(true)
}

// HandBack is StartOver for the cluster of the last Mismatch, which is to get the changes of this store that it lacks. It does
// nothing without a mismatch. The error is a *Mismatch if that silo has named another principal.
func (m *Machine) HandBack() error {
	if m.history.mismatch == nil {
		return nil
	}
	if m.history.metAs != m.meta.principal {
		return &Mismatch{What: "principal", Stored: m.meta.principal, Found: m.history.metAs}
	}

	cluster := m.history.mismatch.Found
	m.startOver(true)
	m.history.enterCluster(cluster)
	m.handBack.begin()
	m.openings.reopen(true)

	return nil
}

// startOver empties all variables. With handBack it leaves what is to be handed back in variable.handBacks, for handBack.begin.
func (m *Machine) startOver(handBack bool) {
	if m.friends != nil {
		defer m.friends.life.startedOver()
	}
	if m.meta.cluster != "" {
		m.leftovers.noteStartOver()
	}

	acknowledged := map[wire.ID][]*entry{}
	for _, b := range m.kept.batches {
		all, _ := decodeBatch(b.value) // it was checked when it was loaded
		acknowledged[b.variable] = append(acknowledged[b.variable], all...)
		m.vars.get(b.variable)
	}

	m.kept.trim(0)
	for _, v := range m.vars.sorted() {
		m.leftovers.keep(m.handBack.giveUp(v, acknowledged[v.id], handBack), m.meta.principal)
		v.log = nil
		v.inbox = nil
		v.denied = ""
		v.broken = nil
		v.parked = false
		v.inquiries = nil
		m.vars.bar(v, false)
		m.vars.deleteUnread(v)
		m.bases.drop(v)

		if v.asked {
			m.vars.storeHeader(v)
		}

		m.vars.forgetIfUnused(v)
	}

	m.refused.noteCluster(m.meta.cluster)
	m.ranges.doubtAll()
	m.history.startOver()
	m.openings.startOver()
	m.groups.reset()
	m.queue.startOver()
	m.cuts.startOver()
	m.handBack.startOver()
	m.out.wake()
}

// giveUp takes all changes of a variable out of the store. Each goes to the variable's hand-backs, to the refusals, or into the
// leftover that giveUp returns.
func (hb *handBack) giveUp(v *variable, acknowledged []*entry, handBack bool) *Share {
	left, based := hb.leftovers.begin(v)
	waited := hb.logs.takeHandBacks(v)
	left.More = slices.ContainsFunc(waited, func(e *entry) bool { return !e.void() }) // another ledger has acknowledged those

	// sort decides where one change goes. inBase says that the base of the leftover has it. A refusal that the ledger has
	// counted is handed back as a void change, to keep the numbers consecutive.
	sort := func(e *entry, inBase bool) {
		switch {
		// The ledger counts the causes up to CauseTooOld, and no others.
		case e.done && e.Refusal != 0 && e.Refusal <= commit.CauseTooOld && handBack && (e.own || e.void()):
			filler := *e
			filler.Change, filler.own, filler.hidden = voided(e.Change), false, false
			v.handBacks = append(v.handBacks, &filler)
			hb.refused.refuse(e, "")
		case e.done && e.Refusal != 0:
			hb.refused.refuse(e, "")
		case handBack && (e.own || e.void()):
			v.handBacks = append(v.handBacks, &entry{
				Change:     e.Change,
				rank:       e.order(),
				own:        e.own,
				done:       e.done,
				ahead:      e.ahead,
				became:     e.became,
				answeredAt: e.answeredAt,
			})

			if e.own && e.done && !inBase && e.Opening.Born < hb.clock.now()-oldTime { // the ledger may forget it without having it
				left.Changes = append(left.Changes, e.Change)
			}
		// No hand-back: an unanswered own change becomes a refusal, which the application can make again.
		case e.own && !e.done:
			e.Refusal = commit.CauseWithdrawn
			hb.refused.refuse(e, "")
		// What is left is a peer's change, or an applied own one. The leftover keeps it.
		case !e.void() && !inBase:
			left.Changes = append(left.Changes, e.Change)
			left.More = left.More || !e.done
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
		// remove sets done, so keep the ledger's real answer.
		done := e.done
		hb.logs.remove(v, e)
		e.done, e.became, e.answeredAt = done, e.firstDot(v.answered), 0
		if done {
			e.answeredAt = hb.clock.now()
		}

		sort(e, false)
	}

	return left
}
