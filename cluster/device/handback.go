package device

import (
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.HandBack (startover.go) creates the hand-backs and calls begin. From then on, handIns calls inquire whenever it
// chooses the changes of a hand-in. An inquiry is a dummy change whose only purpose is to get the receipt of a sequence.

// handBack gives the changes of this store to a cluster that has gone back in time, and lacks them.
//
// A backup has the receipts of its time. So changes are handed back under their old names, and the ledger counts each once,
// whichever copies of the store hand it back. But the restored ledger uses its lost dots again, for other elements, so no
// operation may name those dots. The changes therefore wait in variable.handBacks, and hold up the variable's log, until:
//
//  1. inquiries have shown how far the ledger has counted each sequence,
//  2. the base has arrived, if the variable is held, and
//  3. review has moved the changes that the ledger lacks to the front of the log, with their dots renamed for this ledger.
type handBack struct {
	*env
	openings  *openings
	groups    *groupOrder
	queue     *queue
	logs      *changeLogs
	refused   *refusals
	kept      *acknowledged
	leftovers *leftoverList
	history   *history
	peers     *peerSet
	bases     *bases

	loadedOwner string // of the hand-backs that were loaded; see metaRecord.owner
	hasGroups   bool   // a hand-back is a change of a group
}

// earlierCluster is the refusal.cluster of a change that was made in a cluster which the store has left.
const earlierCluster = "earlier"

// add appends an entry to the hand-backs of a variable.
func (hb *handBack) add(v *variable, e *entry) {
	hb.hasGroups = hb.hasGroups || e.Grouped()
	hb.logs.addHandBack(v, e)
}

func (hb *handBack) load(e *entry, owner string) {
	hb.loadedOwner = owner
	hb.add(hb.vars.get(e.Variable), e)
}

// begin counts and stores the hand-backs that giveUp has left.
func (hb *handBack) begin() {
	for _, v := range hb.vars.sorted() {
		all := v.handBacks
		v.handBacks = nil

		for _, e := range all {
			e.rank, e.position = max(1, e.order()), hb.logs.nextPosition()
			hb.add(v, e)
			hb.out.store(numberedKey(handBackPrefix, e.position), e.encode(hb.meta.owner()))
		}
	}
}

func (hb *handBack) startOver() { hb.hasGroups = false }

// abandonForeign gives up the loaded hand-backs if they are for a cluster, or of a principal, that the store has left.
func (hb *handBack) abandonForeign() {
	if hb.logs.handingBack == 0 || hb.loadedOwner == hb.meta.owner() {
		return
	}

	_, principal, _ := strings.Cut(hb.loadedOwner, " ")
	for _, v := range hb.queue.parked {
		waiting := &variable{id: v.id, handBacks: v.handBacks}
		v.handBacks = nil

		for _, e := range waiting.handBacks { // the earlier release may have used their positions
			hb.out.store(numberedKey(handBackPrefix, e.position), nil)
			e.position = hb.logs.nextPosition()
		}

		hb.leftovers.keep(hb.giveUp(waiting, nil, false), principal)
	}

	hb.refused.noteCluster(earlierCluster)
}

// inquire passes take an inquiry for each sequence of hand-backs whose receipt is unknown, until take says false. It reviews
// each variable that has all its receipts. If there are groups, it waits until all variables are ready, and reviews them
// together.
func (hb *handBack) inquire(take func(*entry) bool) {
	together := hb.hasGroups || len(hb.groups.byID) > 0
	ready := 0
	for i := 0; hb.logs.handingBack > 0 && i < len(hb.queue.parked); i++ {
		v := hb.queue.parked[i]
		if len(v.handBacks) == 0 || v.paused || v.asked && !hb.silo.follows(v) {
			continue
		}

		var last crdt.Actor
		for _, e := range v.handBacks {
			if name := e.Opening.Name; name != last && v.inquiries[name] == nil {
				last = name
				if !take(e.inquiry()) {
					return
				}
			}
		}

		switch {
		// An inquiry of v is in this hand-in, or a draft waits. review gives the log new positions, and that of a draft
		// cannot be changed.
		case last != 0 || len(hb.logs.drafts) > 0:
		case together:
			ready++
		default:
			hb.review(v)
			hb.bases.settle(v)
		}
	}

	if ready > 0 && ready == hb.logs.handingBack {
		hb.reviewAll()
	}
}

// inquiry returns a void change with the name of e and a wrong Previous, so that it follows no other change. A ledger of any
// release answers it with the receipt, and does not count it.
func (e *entry) inquiry() *entry {
	c := voided(e.Change)
	c.Previous = ^c.Previous
	return &entry{Change: c, position: e.position, inquires: true}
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

// review decides about each hand-back of a variable: the ledger has it, it joins the log, or it is lost. The answer to the
// inquiry has Before, the number of changes of the sequence that this ledger has counted. A hand-back that is done was
// acknowledged by the earlier ledger. next has the last number of each sequence that has joined the log.
func (hb *handBack) review(v *variable) {
	handBacks := hb.logs.takeHandBacks(v)
	translate := hb.translation(v, handBacks)
	next := map[crdt.Actor]uint64{}
	var log, counted []*entry
	for _, e := range handBacks {
		name := e.Opening.Name
		acknowledged := e.done
		a := v.inquiries[name]
		e.rank, e.position, e.done, e.exposed = e.order(), hb.logs.nextPosition(), false, true

		switch forgotten := a.Stop == commit.CauseForgotten; {
		case forgotten && acknowledged: // the ledger forgets a young opening only when its device has all answers
		case e.Number <= a.Before: // the ledger has counted it
			hb.openings.conclude(e, &a.Receipt)
			hb.refused.refuse(e, earlierCluster)
			counted = append(counted, e)
		case !forgotten && e.Number != max(a.Before, next[name])+1: // the store has not kept all that the ledger lacks
			hb.refused.lose(e)
		default:
			if op, ok := translate(e); ok && !hb.clock.mayHaveBeenAhead(v, e) {
				e.Op = op
			} else {
				hb.giveUpLost(e)
			}

			next[name], log = e.Number, append(log, e)
			hb.logs.count(v)
			hb.logs.addBytes(e.Size())
		}
	}

	hb.kept.keep(v, counted, slices.Concat(v.answered, v.receipts))
	v.log = append(log, v.log...)
	v.inquiries = nil
	hb.queue.retryParked()

	for _, e := range v.log {
		hb.logs.storeAnew(e)
	}

	v.rebuild()
	hb.out.changed(v)
}

// reviewAll is review of all variables at once. A group is handed back whole and in its old order, or it is lost.
func (hb *handBack) reviewAll() {
	reviewed := slices.DeleteFunc(slices.Clone(hb.queue.parked), func(v *variable) bool { return len(v.handBacks) == 0 })
	for _, v := range reviewed {
		hb.review(v)
	}

	hb.hasGroups = false
	hb.logs.restoreOrder(hb.giveUpLost)
	hb.peers.offerAgain()
	hb.queue.requeue()

	for _, v := range reviewed {
		hb.bases.settle(v)
	}
}

// giveUpLost tells the application that a change is lost. An empty change keeps the numbers of its sequence consecutive.
func (hb *handBack) giveUpLost(e *entry) {
	hb.refused.lose(e)
	e.Change = voided(e.Change)
	e.own = false
}

// translation returns a function that rewrites the operation of a hand-back, so that it observes the same elements in the
// restored ledger. The function returns false if that is not possible.
//
// Dots of this store's own changes get back the names of their openings. The ledger may have lost any other dot, unless the
// base has that dot for an element that the operation names. An addition can leave such doubtful dots out. A removal cannot.
func (hb *handBack) translation(v *variable, handBacks []*entry) func(*entry) ([]byte, bool) {
	// own maps the earlier ledger's dots back to this store's openings; entry.became is the first such dot of a change. An
	// opening that this ledger has forgotten was applied before the backup. So both ledgers have the dots up to shared.
	own := names{}
	shared := uint64(0)
	for _, e := range handBacks {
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

	base := hb.vars.joinStaged(v, v.base)
	return func(e *entry) ([]byte, bool) {
		var live []crdt.Run // the dots that the base has for the elements of the operation
		op := e.Op
		missing := false
		adds := v.lattice.Blind(op)
		byElement := (adds || e.Last == e.After) && v.byValue(op) // a write of a register observes whatever is there
		if byElement {
			prepared, _ := base.Prepare(0, op) // byValue has prepared it
			_, _ = v.renamed(prepared, func(r crdt.Run, _ func(crdt.Run)) { live = append(live, r) })
		}

		renamed, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
			own.of(observed, func(r crdt.Run) {
				if !hb.history.mayDiffer(r.Actor, true) {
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

// within calls each with the parts of r that are in others, and says whether they cover all of r. In others, the runs of one
// actor are sorted by their first dots.
func within(r crdt.Run, others []crdt.Run, each func(crdt.Run)) (all bool) {
	all = true
	for _, o := range others {
		if from, to := max(r.From, o.From), min(r.To, o.To); o.Actor == r.Actor && from <= to {
			each(crdt.Run{Actor: r.Actor, From: from, To: to})
			all = all && from == r.From
			r.From = to + 1
		}
	}

	return all && r.From > r.To
}
