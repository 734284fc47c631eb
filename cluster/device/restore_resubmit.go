package device

import (
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.HandBack (restore_start_over.go) creates the resubmissions and calls begin. From then on, the pusher calls
// queryReceipts whenever it chooses the changes for a push. A receipt query is a dummy change whose only purpose is to get the
// receipt of a sequence.
//
// See doc.go for the terms that this file uses.

// resubmitter resubmits the changes of this store to a cluster that has been rolled back and lacks them.
//
// A backup contains the receipts as of the time when it was taken. So changes are resubmitted under their old names, and the
// ledger processes each change once, no matter which copies of the store resubmit it. But the restored ledger reuses its lost
// dots for other elements, so no operation may refer to those dots. The changes therefore wait in variable.resubmissions, and
// block the variable's log, until:
//
//  1. receipt queries have shown how far the ledger has processed each sequence,
//  2. the base has arrived, if the variable is held, and
//  3. reconcile has moved the changes that the ledger lacks to the front of the log, with their dots renamed for this ledger.
type resubmitter struct {
	*env
	openings  *openings
	groups    *groupOrder
	queue     *queue
	logs      *changeLogs
	refused   *refusals
	acked     *acknowledged
	leftovers *leftoverList
	history   *history
	peers     *peerSet
	bases     *bases

	loadedOwner string // the owner of the loaded resubmissions; see metaRecord.owner
	hasGroups   bool   // some resubmission belongs to a group
}

// earlierCluster is the refusal.cluster of a change that was made in a cluster which the store has left.
const earlierCluster = "earlier"

// add appends an entry to the resubmissions of a variable.
func (rs *resubmitter) add(v *variable, e *entry) {
	rs.hasGroups = rs.hasGroups || e.Grouped()
	rs.logs.addResubmission(v, e)
}

func (rs *resubmitter) load(e *entry, owner string) {
	rs.loadedOwner = owner
	rs.add(rs.vars.get(e.Variable), e)
}

// begin counts and stores the resubmissions that drainChanges has created.
func (rs *resubmitter) begin() {
	for _, v := range rs.vars.sorted() {
		entries := v.resubmissions
		v.resubmissions = nil

		for _, e := range entries {
			e.originalOrder, e.position = max(1, e.order()), rs.logs.nextPosition()
			rs.add(v, e)
			rs.out.store(numberedKey(resubmissionPrefix, e.position), e.encode(rs.meta.owner()))
		}
	}
}

func (rs *resubmitter) startOver() { rs.hasGroups = false }

// abandonForeign abandons the loaded resubmissions if they belong to a cluster or a principal that the store has left.
func (rs *resubmitter) abandonForeign() {
	if rs.logs.resubmitting == 0 || rs.loadedOwner == rs.meta.owner() {
		return
	}

	_, principal, _ := strings.Cut(rs.loadedOwner, " ")
	for _, v := range rs.queue.parked {
		waiting := &variable{id: v.id, resubmissions: v.resubmissions}
		v.resubmissions = nil

		for _, e := range waiting.resubmissions { // the earlier release may have reused their positions
			rs.out.store(numberedKey(resubmissionPrefix, e.position), nil)
			e.position = rs.logs.nextPosition()
		}

		rs.leftovers.keep(rs.drainChanges(waiting, nil, false), principal)
	}

	rs.refused.noteCluster(earlierCluster)
}

// queryReceipts calls add with a query for each sequence of resubmissions whose receipt is unknown, until add returns false. It
// reconciles each variable that has all its receipts. If there are groups, it waits until all variables are ready, and reconciles
// them together.
func (rs *resubmitter) queryReceipts(add func(*entry) bool) {
	together := rs.hasGroups || len(rs.groups.byID) > 0
	ready := 0
	for i := 0; rs.logs.resubmitting > 0 && i < len(rs.queue.parked); i++ {
		v := rs.queue.parked[i]
		if len(v.resubmissions) == 0 || v.paused || v.requested && !rs.silo.isSubscribed(v) {
			continue
		}

		var last crdt.Actor
		for _, e := range v.resubmissions {
			if name := e.Opening.Name; name != last && v.receiptQueries[name] == nil {
				last = name
				if !add(e.receiptQuery()) {
					return
				}
			}
		}

		switch {
		// A receipt query for v is in this push, or there is a draft. reconcile assigns new positions to the log, and the position of a
		// draft cannot be changed.
		case last != 0 || len(rs.logs.drafts) > 0:
		case together:
			ready++
		default:
			rs.reconcile(v)
			rs.bases.mergeStaged(v)
		}
	}

	if ready > 0 && ready == rs.logs.resubmitting {
		rs.reconcileAll()
	}
}

// receiptQuery returns a no-op change with the name of e and a wrong Previous, so that it follows no other change. A ledger of any
// release answers it with the receipt, and does not process it.
func (e *entry) receiptQuery() *entry {
	c := noOpFor(e.Change)
	c.Previous = ^c.Previous
	return &entry{Change: c, position: e.position, isReceiptQuery: true}
}

// recordReceiptQuery records the answer to a receipt query.
func (v *variable) recordReceiptQuery(e *entry, a *commit.Answered) {
	if v.receiptQueries == nil {
		v.receiptQueries = map[crdt.Actor]*commit.Answered{}
	}

	v.receiptQueries[a.Opening] = a
	mergeReceipt(&v.answered, Receipt{a.Opening, a.Receipt, e.Number - 1})
	v.stale = v.requested // the base must contain what the receipt covers
}

// reconcile decides the outcome of each resubmission of a variable: either the ledger has it, or it is added to the log, or it is
// lost. In the answer to the receipt query, Before is the number of changes of the sequence that this ledger has processed. A
// resubmission that is done was acknowledged by the earlier ledger. lastNumber records, for each sequence, the last number that
// was added to the log.
func (rs *resubmitter) reconcile(v *variable) {
	resubmissions := rs.logs.takeResubmissions(v)
	translate := rs.translation(v, resubmissions)
	lastNumber := map[crdt.Actor]uint64{}
	var log, processed []*entry
	for _, e := range resubmissions {
		name := e.Opening.Name
		acknowledged := e.done
		a := v.receiptQueries[name]
		e.originalOrder, e.position, e.done, e.maybeApplied = e.order(), rs.logs.nextPosition(), false, true

		switch forgotten := a.Stop == commit.CauseForgotten; {
		case forgotten && acknowledged: // the ledger forgets a recent opening only when its device has received all answers
		case e.Number <= a.Before: // the ledger has processed it
			rs.openings.applyReceipt(e, &a.Receipt)
			rs.refused.refuse(e, earlierCluster)
			processed = append(processed, e)
		case !forgotten && e.Number != max(a.Before, lastNumber[name])+1: // the store has not kept all that the ledger lacks
			rs.refused.addLost(e)
		default:
			if op, ok := translate(e); ok && !rs.clock.mayHaveBeenAhead(v, e) {
				e.Op = op
			} else {
				rs.reportLost(e)
			}

			lastNumber[name], log = e.Number, append(log, e)
			rs.logs.count(v)
			rs.logs.addBytes(e.Size())
		}
	}

	rs.acked.keep(v, processed, slices.Concat(v.answered, v.receipts))
	v.log = append(log, v.log...)
	v.receiptQueries = nil
	rs.queue.retryParked()

	for _, e := range v.log {
		rs.logs.moveToEnd(e)
	}

	v.invalidate()
	rs.out.changed(v)
}

// reconcileAll reconciles all variables at once. A group is either resubmitted completely and in its old order, or it is lost.
func (rs *resubmitter) reconcileAll() {
	reconciled := slices.DeleteFunc(slices.Clone(rs.queue.parked), func(v *variable) bool { return len(v.resubmissions) == 0 })
	for _, v := range reconciled {
		rs.reconcile(v)
	}

	rs.hasGroups = false
	rs.logs.restoreOrder(rs.reportLost)
	rs.peers.offerAgain()
	rs.queue.requeue()

	for _, v := range reconciled {
		rs.bases.mergeStaged(v)
	}
}

// reportLost tells the application that a change is lost. It replaces the change with a no-op, which keeps the numbers of its
// sequence consecutive.
func (rs *resubmitter) reportLost(e *entry) {
	rs.refused.addLost(e)
	e.Change = noOpFor(e.Change)
	e.own = false
}

// translation returns a function that rewrites the operation of a resubmission, so that it observes the same elements in the
// restored ledger. The function returns false if that is not possible.
//
// Dots of this store's own changes get back the names of their openings. The ledger may have lost any other dot, unless the base
// has that dot for an element that the operation names. An addition can omit such uncertain dots. A removal cannot.
func (rs *resubmitter) translation(v *variable, resubmissions []*entry) func(*entry) ([]byte, bool) {
	// own maps the earlier ledger's dots back to this store's openings; entry.ledgerDot is the first such dot of a change. An
	// opening that this ledger has forgotten was applied before the backup. So both ledgers have the dots up to lastCommonDot.
	own := dotMap{}
	lastCommonDot := uint64(0)
	for _, e := range resubmissions {
		switch last := e.ledgerDot + e.Last - e.After - 1; {
		case e.ledgerDot == 0:
		case v.receiptQueries[e.Opening.Name].Stop == commit.CauseForgotten:
			lastCommonDot = max(lastCommonDot, last)
		default:
			own.add(commit.Actor, e.Opening.Name, commit.Fold{After: e.ledgerDot - 1, Last: last, To: e.After})
		}
	}

	if v.lattice == nil {
		return func(*entry) ([]byte, bool) { return nil, false }
	}

	base := rs.vars.joinStaged(v, v.base)
	return func(e *entry) ([]byte, bool) {
		var live []crdt.Run // the dots that the base has for the elements of the operation
		op := e.Op
		missing := false
		adds := v.lattice.Blind(op)                                         // a blind operation, such as an addition, does not depend on the state
		byElement := (adds || e.Last == e.After) && v.identifiesByValue(op) // a write to a register observes whatever is there
		if byElement {
			prepared, _ := base.Prepare(0, op) // cannot fail: identifiesByValue has prepared op
			_, _ = v.renamed(prepared, func(r crdt.Run, _ func(crdt.Run)) { live = append(live, r) })
		}

		renamed, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
			own.resolve(observed, func(r crdt.Run) {
				if !rs.history.mayDiffer(r.Actor, true) {
					each(r)
					return
				}

				known := live
				if r.Actor == commit.Actor {
					known = append([]crdt.Run{{Actor: commit.Actor, From: 1, To: lastCommonDot}}, live...)
				}

				missing = !intersect(r, known, each) || missing
			})
		})

		return renamed, err == nil && (!missing || byElement && adds)
	}
}

// intersect calls each with the parts of r that are in others, and reports whether they cover all of r. In others, the runs of
// one actor are sorted by their first dots.
func intersect(r crdt.Run, others []crdt.Run, each func(crdt.Run)) (covered bool) {
	covered = true
	for _, o := range others {
		if from, to := max(r.From, o.From), min(r.To, o.To); o.Actor == r.Actor && from <= to {
			each(crdt.Run{Actor: r.Actor, From: from, To: to})
			covered = covered && from == r.From
			r.From = to + 1
		}
	}

	return covered && r.From > r.To
}
