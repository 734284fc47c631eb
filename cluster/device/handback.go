package device

import (
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A backup has the receipts of its time. So changes are handed back under their old names, and the ledger counts each once,
// whichever copies of the store hand it back. But the ledger gives the dots that it has lost to other elements, so no operation
// may name those. The changes therefore wait in the back of their variable, and hold up its log, until:
//
//  1. inquiries have shown how far the ledger has counted each sequence,
//  2. the base has arrived, if the variable is held, and
//  3. review has moved those that the ledger lacks to the front of the log, under names that mean the same there.

// earlier stands for the cluster of a refusal that is not the store's any more.
const earlier = "earlier"

// owner says whose the changes in the backs are. An earlier release does not know them, and may start over for another user.
func (m *Machine) owner() string { return m.meta.cluster + " " + m.meta.principal }

// putBack appends an entry to the back of a variable. One that is done was acknowledged.
func (m *Machine) putBack(v *variable, e *entry) {
	if len(v.back) == 0 {
		v.parked, m.parked = true, append(m.parked, v)
		m.returning++
	}
	m.turns++
	m.pending++
	m.returnsGroups = m.returnsGroups || e.Grouped()
	e.turn, v.back = m.turns, append(v.back, e)
}

// takeBack empties the back of a variable, and returns what it had.
func (m *Machine) takeBack(v *variable) []*entry {
	back := v.back
	if v.back, m.pending = nil, m.pending-len(back); len(back) > 0 {
		m.returning--
	}
	for _, e := range back {
		m.store(placeKey(returningPrefix, e.place), nil)
	}
	return back
}

// abandonBacks gives up changes that were to be handed back to a cluster, or as a principal, that the store has left.
func (m *Machine) abandonBacks() {
	_, principal, _ := strings.Cut(m.returnsTo, " ")
	for _, v := range m.parked {
		waiting := &variable{id: v.id, back: v.back}
		v.back = nil
		for _, e := range waiting.back { // the earlier release may have used their places
			m.store(placeKey(returningPrefix, e.place), nil)
			m.last++
			e.place = m.last
		}
		m.keepLeftover(m.giveUp(waiting, nil, false), principal)
	}
	m.dateRefusals(earlier)
}

// inquire offers inquiries until take has enough, and reviews the variables that are ready for that.
func (m *Machine) inquire(take func(*entry) bool) {
	together, ready := m.returnsGroups || len(m.groups) > 0, 0
	for i := 0; m.returning > 0 && i < len(m.parked); i++ {
		v := m.parked[i]
		if len(v.back) == 0 || v.paused || v.asked && !m.current(v) {
			continue
		}
		var last crdt.Actor
		for _, e := range v.back {
			if name := e.Opening.Name; name != last && v.inquiries[name] == nil {
				if last = name; !take(e.inquiry()) {
					return
				}
			}
		}
		switch {
		case last != 0 || len(m.drafts) > 0: // the place of a draft cannot be changed
		case together:
			ready++
		default:
			m.review(v)
			m.settle(v)
		}
	}
	if ready > 0 && ready == m.returning {
		m.reviewAll()
	}
}

// inquiry returns a change of the same name that follows no other. A ledger of any release answers it with the receipt, and
// does not count it.
func (e *entry) inquiry() *entry {
	c := voided(e.Change)
	c.Previous = ^c.Previous
	return &entry{Change: c, place: e.place, inquires: true}
}

// inquired takes the answer to an inquiry.
func (v *variable) inquired(e *entry, a *commit.Answered) {
	if v.inquiries == nil {
		v.inquiries = map[crdt.Actor]*commit.Answered{}
	}
	v.inquiries[a.Opening] = a
	merge(&v.answered, Receipt{a.Opening, a.Receipt, e.Number - 1})
	v.stale = v.asked // the base must have what the receipt counts
}

// review decides about each change in the back of a variable.
func (m *Machine) review(v *variable) {
	back := m.takeBack(v)
	translate, next := m.translation(v, back), map[crdt.Actor]uint64{}
	var log, counted []*entry
	for _, e := range back {
		name, acknowledged := e.Opening.Name, e.done
		a := v.inquiries[name]
		m.last++
		e.rank, e.place, e.done, e.exposed = e.order(), m.last, false, true
		switch forgotten := a.Stop == commit.CauseForgotten; {
		case forgotten && acknowledged: // the ledger forgets a young opening only when its device has all answers
		case e.Number <= a.Before:
			m.conclude(e, &a.Receipt)
			m.refuse(e, earlier)
			counted = append(counted, e)
		case !forgotten && e.Number != max(a.Before, next[name])+1: // the store has not kept all that the ledger lacks
			m.lose(e)
		default:
			if op, ok := translate(e); ok && !m.mayHaveBeenAhead(v, e) {
				e.Op = op
			} else {
				m.giveUpLost(e)
			}
			next[name], log = e.Number, append(log, e)
			m.countLogged(v)
			m.bytes += e.Size()
		}
	}
	m.acknowledge(v, counted, slices.Concat(v.answered, v.receipts))
	v.log, v.inquiries, m.silo.retry = append(log, v.log...), nil, true
	for _, e := range v.log {
		m.storeAnew(e)
	}
	v.rebuild()
	m.changed(v)
}

// storeAnew gives an entry of a log the last place.
func (m *Machine) storeAnew(e *entry) {
	m.store(placeKey(changePrefix, e.place), nil)
	m.last++
	e.rank, e.place = e.order(), m.last
	m.out.Records = append(m.out.Records, e.record())
}

// giveUpLost is lose for an entry that keeps its place in its sequence.
func (m *Machine) giveUpLost(e *entry) {
	m.lose(e)
	e.Change, e.own = voided(e.Change), false
}

// lose tells the application of a change that the ledger lacks, and that cannot be handed back.
func (m *Machine) lose(e *entry) {
	lost := *e
	lost.Refusal, lost.Reason = commit.CauseInvalid, ErrLost.Error()
	m.refuse(&lost, earlier)
}

// strange says whether the dots of an actor may mean other elements than before the store has started over. A restored cluster
// has new replicas, and one that went back has the same.
func (m *Machine) strange(a crdt.Actor, otherCluster bool) bool {
	return !m.config.faults.sameDots.On() && (otherCluster && a == commit.Actor || m.meta.wentBack && !a.OnDevice())
}

// translation returns a function that makes an operation observe the same in this ledger; false if it cannot. The dots of the
// store's own changes get back the names of their openings. Any other may be lost, unless the base has it for an element that the
// operation names. An addition does without those, and a removal cannot.
func (m *Machine) translation(v *variable, back []*entry) func(*entry) ([]byte, bool) {
	own, shared := names{}, uint64(0) // both ledgers have the dots up to shared
	for _, e := range back {
		switch last := e.became + e.Last - e.After - 1; {
		case e.became == 0:
		case v.inquiries[e.Opening.Name].Stop == commit.CauseForgotten:
			shared = max(shared, last)
		default:
			own.add(commit.Actor, e.Opening.Name, commit.Fold{After: e.became - 1, Last: last, To: e.After})
		}
	}
	if v.lattice == nil {
		return func(*entry) ([]byte, bool) { return nil, false }
	}
	base := m.joinStaged(v, v.base)
	return func(e *entry) ([]byte, bool) {
		var live []crdt.Run
		op, missing := e.Op, false
		adds := v.lattice.Blind(op)
		byElement := (adds || e.Last == e.After) && v.byValue(op) // a write of a register observes whatever is there
		if byElement {
			prepared, _ := base.Prepare(0, op) // byValue has prepared it
			_, _ = v.renamed(prepared, func(r crdt.Run, _ func(crdt.Run)) { live = append(live, r) })
		}
		renamed, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
			own.of(observed, func(r crdt.Run) {
				if !m.strange(r.Actor, true) {
					each(r)
					return
				}
				known := live
				if r.Actor == commit.Actor {
					known = append([]crdt.Run{{Actor: commit.Actor, From: 1, To: shared}}, live...)
				}
				missing = !within(r, known, each) || missing
			})
		})
		return renamed, err == nil && (!missing || byElement && adds)
	}
}

// within calls each with the parts of a run that are in others, and says whether that is all of it. The others of one actor are
// in the order of their first dots.
func within(r crdt.Run, others []crdt.Run, each func(crdt.Run)) (all bool) {
	all = true
	for _, o := range others {
		if from, to := max(r.From, o.From), min(r.To, o.To); o.Actor == r.Actor && from <= to {
			each(crdt.Run{Actor: r.Actor, From: from, To: to})
			all, r.From = all && from == r.From, to+1
		}
	}
	return all && r.From > r.To
}
