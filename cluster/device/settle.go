package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// conclude notes what a receipt says of an entry.
func (m *Machine) conclude(e *entry, r *commit.Receipt) {
	if e.Number > r.Count {
		return
	}
	e.done = true
	s := m.made[e.Sequence()]
	if m.forked[e.Sequence()] || s != nil && r.Count > s.number || e.Number == r.Count && e.Sum != r.Sum {
		e.Refusal = commit.CauseForked
		m.forsake(e)
	} else if why, refused := r.Refused(e.Number); refused {
		e.Refusal, e.Reason = why.Cause, why.Reason
	}
}

// forsake ends the sequence of an entry: the ledger takes no more of it.
func (m *Machine) forsake(e *entry) {
	if m.made[e.Sequence()] != nil {
		m.forked[e.Sequence()] = true
	}
	if e.Opening.Name == m.opening.Name {
		m.reopen(true)
	}
}

// refuseRest gives the later changes of a sequence the refusal of one that the ledger has not counted. It would take them for
// those of a clone, because it lacks that one.
func (m *Machine) refuseRest(v *variable, refused *entry) {
	for _, e := range v.log {
		if !e.done && e.Sequence() == refused.Sequence() && e.Number > refused.Number {
			e.done, e.Refusal, e.Reason = true, refused.Refusal, refused.Reason
			m.storeAnswer(e)
		}
	}
}

// explainGap corrects the answer to a change whose group is refused already. After a refusal that it has not counted, the ledger
// finds a gap in the group, and answers as it does to a clone.
func (m *Machine) explainGap(e *entry, a *commit.Answered) {
	if a.Stop != commit.CauseForked || !e.Grouped() || e.Number <= a.Receipt.Count {
		return
	}
	explain := func(other *commit.Change) {
		if other.Refusal == commit.CauseDenied || other.Refusal == commit.CauseInvalid {
			a.Stop, a.Reason = other.Refusal, other.Reason
		}
	}
	for _, other := range m.groups[e.Group.ID] {
		explain(&other.Change)
	}
	for _, other := range m.refused.ofGroup(e.Group) { // those that have left their logs
		if other != nil {
			explain(&other.Change)
		}
	}
}

// settle moves what the silo has sent into the base, and takes the changes out of the log that the ledger has answered. It
// does nothing while the first may contain changes that are not among the second.
func (m *Machine) settle(v *variable) {
	defer m.tidy(v)
	if v.asked && !m.config.faults.noStaging.On() && (v.stale || v.fetch != 0 || !v.complete && !v.arrived || v.inDoubt(true)) {
		return
	}
	if m.awaitsStatement(v) || m.awaitsCut(v) {
		return
	}
	v.early, v.staged = append(v.early, v.staged...), nil
	m.settleEarly(v)
	m.readInbox(v)
}

// settlePart is settle in the middle of a long log, after a hand-in in which the ledger has counted a change of this store for
// the first time. Copies and peers hand the changes of a store in in their order. So the ledger had none of the later ones
// then, and neither has what the silo had sent before.
func (m *Machine) settlePart(v *variable) {
	if !v.sure || !m.current(v) || v.inDoubt(false) || m.awaitsStatement(v) || m.awaitsCut(v) {
		return
	}
	if m.config.faults.lateDeltas.On() {
		v.early, v.staged = append(v.early, v.staged...), nil
	}
	m.settleEarly(v)
}

func (m *Machine) settleEarly(v *variable) {
	deltas, receipts, whole := v.early, v.answered, v.arrived
	v.early, v.answered, v.arrived, v.sure = nil, nil, false, false
	m.deletePieces(v)
	m.absorb(v, nil, deltas, receipts, whole, func(e *entry) bool { return e.done })
	if m.compare(v); whole {
		m.discardEqual(v)
	}
}

// inDoubt says whether a change without an answer is exposed. Those of this store count only with own.
func (v *variable) inDoubt(own bool) bool {
	for _, e := range slices.Backward(v.log) {
		if e.exposed && !e.done && (own || !e.own) {
			return true
		}
	}
	return false
}

// storeAnswer stores the answer to a change that stays in its log, so that no later opening hands it in again.
func (m *Machine) storeAnswer(e *entry) {
	if !e.done || e.left || m.config.faults.forgetsAnswers.On() {
		return
	}
	m.out.Records, m.out.Moved = append(m.out.Records, e.record()), true
	m.countApplied(e)
}

func (m *Machine) countApplied(e *entry) {
	if e.done && e.Refusal == 0 && !e.applied {
		e.applied = true
		m.applied, m.appliedBytes = m.applied+1, m.appliedBytes+e.Size()
	}
}

// absorb joins deltas and their receipts into the base, and takes the entries out of the log that these contain. It makes one
// write of that. whole says that the base is complete then. from is the peer that has sent them, or nil.
func (m *Machine) absorb(v *variable, from *peer, deltas [][]byte, receipts []Receipt, whole bool, contained func(*entry) bool) {
	var novelty []byte
	news := receipts
	if v.asked {
		novelty, news = m.joinBase(v, deltas...), nil
		for _, r := range receipts {
			if merge(&v.receipts, r) {
				news = append(news, *find(v.receipts, r.Opening))
			}
		}
	}
	var taken []*entry
	v.log = slices.DeleteFunc(v.log, func(e *entry) bool {
		if !e.done && m.forked[e.Sequence()] {
			e.Refusal = commit.CauseForked
		} else if !contained(e) {
			return false
		}
		taken = append(taken, e)
		if m.unlog(v, e); m.friends != nil {
			m.friends.unlogged(v, e)
		}
		m.refuse(e, "")
		return true
	})
	if v.asked {
		receipts = v.receipts
	}
	m.acknowledge(v, taken, receipts)
	if !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own }) { // those may have observed any
		v.receipts = v.receipts[max(0, len(v.receipts)-maxReceipts):]
	}
	completed := whole && v.asked && !v.complete
	if len(novelty)+len(news)+len(taken) == 0 && !completed {
		return
	}
	if v.complete = v.complete || completed; completed || v.asked && len(news) > 0 {
		m.storeHeader(v)
	}
	if v.complete {
		m.advance(v, novelty, taken, len(news) > 0)
	} else {
		v.rebuild()
	}
	m.changed(v)
	m.shareBase(v, from, novelty, news, taken)
}

// joinBase joins deltas into the base, stores what was new, and returns that.
func (m *Machine) joinBase(v *variable, deltas ...[]byte) []byte {
	sum, err := v.sum(deltas)
	var novelty []byte
	if len(sum) > 0 {
		novelty, err = v.baseState().Join(sum)
	}
	if err != nil {
		v.broken = err
		m.changed(v)
	}
	if len(novelty) > 0 {
		if m.storeBase(v, novelty); m.friends != nil {
			m.friends.baseMoved(v, sum)
		}
	}
	return novelty
}
