package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A store belongs to one cluster and one principal. After a Mismatch, the application makes the store start over, which discards
// its copies and pending changes. Whatever the silos may lack then becomes a resubmission, a refusal or a leftover (a state that is
// set aside for the application to read).
//
// See doc.go for the terms that this file uses.

// StartOver discards all changes and bases, and forgets the cluster and the principal. The pending changes of this store become
// refusals. Everything else that the silos may lack becomes leftovers, which are kept until a silo names another principal. The
// variables that were requested stay requested. There must be no session, no peer, and no record from Make that is still being
// written.
func (m *Machine) StartOver() {
	otherPrincipal := m.history.mismatch != nil && m.history.lastPrincipal != m.meta.principal
	m.startOver(false)
	if otherPrincipal {
		m.leftovers.discardOthers(m.history.lastPrincipal)
	}

	m.history.leaveCluster()
	m.openings.reopen(true)
}

// HandBack starts over in the cluster of the last Mismatch, and resubmits the changes of this store that this cluster lacks. It
// does nothing if there is no mismatch. The error is a *Mismatch if that silo has named another principal.
func (m *Machine) HandBack() error {
	if m.history.mismatch == nil {
		return nil
	}
	if m.history.lastPrincipal != m.meta.principal {
		return &Mismatch{What: "principal", Stored: m.meta.principal, Found: m.history.lastPrincipal}
	}

	cluster := m.history.mismatch.Found
	m.startOver(true)
	m.history.enterCluster(cluster)
	m.resubmitter.begin()
	m.openings.reopen(true)

	return nil
}

// startOver empties all variables. If resubmit is set, it leaves the changes to resubmit in variable.resubmissions, for
// resubmitter.begin.
func (m *Machine) startOver(resubmit bool) {
	if m.friends != nil {
		defer m.friends.lifecycle.startedOver()
	}
	if m.meta.cluster != "" {
		m.leftovers.noteStartOver()
	}

	acknowledged := map[wire.ID][]*entry{}
	for _, b := range m.acked.batches {
		entries, _ := decodeBatch(b.value) // the batch was validated when it was loaded
		acknowledged[b.variable] = append(acknowledged[b.variable], entries...)
		m.vars.get(b.variable)
	}

	m.acked.trim(0)
	for _, v := range m.vars.sorted() {
		m.leftovers.keep(m.resubmitter.drainChanges(v, acknowledged[v.id], resubmit), m.meta.principal)
		v.log = nil
		v.inbox = nil
		v.denied = ""
		v.decodeErr = nil
		v.parked = false
		v.receiptQueries = nil
		m.vars.setAccessDenied(v, false)
		m.vars.deleteUndecoded(v)
		m.bases.drop(v)

		if v.requested {
			m.vars.storeMetadata(v)
		}

		m.vars.forgetIfUnused(v)
	}

	m.refused.noteCluster(m.meta.cluster)
	m.ranges.resetAll()
	m.history.startOver()
	m.openings.startOver()
	m.groups.reset()
	m.queue.startOver()
	m.cuts.startOver()
	m.resubmitter.startOver()
	m.out.wake()
}

// drainChanges removes all changes of a variable from the store. Each change goes to the variable's resubmissions, to the
// refusals, or into the leftover that drainChanges returns.
func (rs *resubmitter) drainChanges(v *variable, acknowledged []*entry, resubmit bool) *Share {
	leftover, hasBase := rs.leftovers.begin(v)
	resubmissions := rs.logs.takeResubmissions(v)
	leftover.More = slices.ContainsFunc(resubmissions, func(e *entry) bool { return !e.isNoOp() }) // another ledger has acknowledged these changes

	// classify decides where one change goes. inBase means that the base of the leftover contains it. A refusal that the ledger
	// has recorded is resubmitted as a no-op change, to keep the numbers consecutive.
	classify := func(e *entry, inBase bool) {
		switch {
		// The ledger records the refusals whose cause has a value up to CauseTooOld, and no others.
		case e.done && e.Refusal != 0 && e.Refusal <= commit.CauseTooOld && resubmit && (e.own || e.isNoOp()):
			placeholder := *e
			placeholder.Change, placeholder.own, placeholder.hidden = noOpFor(e.Change), false, false
			v.resubmissions = append(v.resubmissions, &placeholder)
			rs.refused.refuse(e, "")
		case e.done && e.Refusal != 0:
			rs.refused.refuse(e, "")
		case resubmit && (e.own || e.isNoOp()):
			v.resubmissions = append(v.resubmissions, &entry{
				Change:        e.Change,
				originalOrder: e.order(),
				own:           e.own,
				done:          e.done,
				ahead:         e.ahead,
				ledgerDot:     e.ledgerDot,
				answeredAt:    e.answeredAt,
			})

			if e.own && e.done && !inBase && e.Opening.Born < rs.clock.now()-oldAge { // the ledger may have forgotten the opening without having the change
				leftover.Changes = append(leftover.Changes, e.Change)
			}
			// Without resubmission, an unanswered change of this store becomes a refusal, which the application can redo.
		case e.own && !e.done:
			e.Refusal = commit.CauseWithdrawn
			rs.refused.refuse(e, "")
			// What remains is a peer's change, or an applied change of this store. The leftover keeps it.
		case !e.isNoOp() && !inBase:
			leftover.Changes = append(leftover.Changes, e.Change)
			leftover.More = leftover.More || !e.done
		}
	}

	for _, e := range resubmissions {
		e.ledgerDot = 0 // that dot belonged to yet another ledger
		classify(e, false)
	}

	for _, e := range acknowledged {
		classify(e, hasBase)
	}

	for _, e := range v.log {
		// remove sets done, so keep the ledger's real answer.
		done := e.done
		rs.logs.remove(v, e)
		e.done, e.ledgerDot, e.answeredAt = done, e.firstDot(v.answered), 0
		if done {
			e.answeredAt = rs.clock.now()
		}

		classify(e, false)
	}

	return leftover
}
