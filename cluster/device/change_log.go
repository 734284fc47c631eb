package device

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A pending change is first a draft, and then stays in variable.log until the base contains it. Other components add and remove
// entries through changeLogs, which assigns positions and ordinals, keeps the records and the totals consistent, and notifies queue
// and groupOrder. The exported methods report those totals to the host.
//
// See doc.go for the terms that this file uses.

// changeLogs keeps the pending changes, both in the logs of their variables and in the store. It counts them and their bytes.
type changeLogs struct {
	*env
	groups *groupOrder
	queue  *queue

	drafts   []*entry // changes of this device that are not stored yet, and are in no log
	last     uint64   // the highest store position that a change has had
	ordinals uint64   // the last ordinal that was assigned

	pending           int // entries in logs, plus resubmissions
	applied           int // pending entries that the ledger has applied and that only wait for their base
	undeclaredPending int // pending entries whose kinds this build lacks
	resubmitting      int // variables that have resubmissions

	bytes        int // the size of all log entries and drafts
	appliedBytes int // the size of the entries that only wait for their base
}

// Pending describes the pending changes of one variable.
type Pending struct {
	Variable wire.ID
	// Own counts the changes that were made with this store, and Others counts those from peers and friends.
	Own, Others int
	// Waits is the reason why the silo does not accept them now. It is "" if no silo is connected, or if nothing is wrong.
	Waits string
}

// Pending returns the pending changes, sorted by variable.
func (m *Machine) Pending() (pending []Pending) {
	for _, v := range m.vars.sorted() {
		p := Pending{Variable: v.id, Own: len(v.resubmissions), Others: v.friendChanges, Waits: v.waitReason}
		for _, e := range v.log {
			switch {
			case e.applied:
			case e.own:
				p.Own++
			default:
				p.Others++
			}
		}

		if m.silo.online() && p.Waits == "" {
			p.Waits = m.silo.stalled
		}
		if p.Waits == "" && m.groups.isBlocked(v) {
			p.Waits = "a group of changes makes them wait for " + m.Why()
		}
		if p.Waits == "" && v.friendChanges > 0 {
			p.Waits = m.friends.pusher.waitingReason()
		}
		if p.Own+p.Others > 0 {
			pending = append(pending, p)
		}
	}

	return pending
}

// Count returns the number of pending changes.
func (m *Machine) Count() int { return m.logs.pending - m.logs.applied + m.vars.friendChanges }

// Showing reports whether there is a pending change that this build can show.
func (m *Machine) Showing() bool {
	return m.logs.pending+m.vars.friendChanges > m.logs.undeclaredPending
}

// Waits reports whether a change that was made before a call to [Machine.Hurry] is still pending. ordinal is the result of that
// call. Waits checks one variable, or all variables if id is zero. It ignores changes that the device only relays for its peers:
// see variable.onlyRelayed.
func (m *Machine) Waits(id wire.ID, ordinal uint64) bool {
	if id.IsZero() && m.friends.isRelaying(ordinal) {
		return true
	}

	hasPending := func(v *variable) bool {
		first := 0
		if v != nil && id.IsZero() { // skip applied changes, because their base may take longer to arrive than the application runs
			first = v.indexAfter(v.appliedUpTo)
		}
		return v != nil && (len(v.resubmissions) > 0 || first < len(v.log) && v.log[first].ordinal <= ordinal && !v.onlyRelayed())
	}

	if !id.IsZero() || m.logs.pending == 0 {
		return hasPending(m.vars.byID[id])
	}

	for _, v := range m.vars.byID {
		if hasPending(v) {
			return true
		}
	}

	return false
}

// waitingReason is the part of [Machine.Why] that concerns pushes and fetches.
func (ls *changeLogs) waitingReason() string {
	var first wire.ID
	for id := range ls.vars.waiting {
		if first.IsZero() || compareIDs(id, first) < 0 {
			first = id
		}
	}

	switch {
	case !ls.silo.online():
		return ""
	case ls.silo.stalled != "" && ls.pending > 0:
		return ls.silo.stalled
	case first.IsZero():
		return ""
	}

	return fmt.Sprintf("variable %.300v: %s", first, ls.vars.waiting[first])
}

// checkCapacity returns an error if that many more bytes of changes would exceed Config.MaxPending.
func (ls *changeLogs) checkCapacity(bytes int) error {
	if ls.bytes-ls.appliedBytes+bytes > ls.config.MaxPending {
		return fmt.Errorf("%w: they take %d bytes, and Config.MaxPending is %d", ErrTooMany, ls.bytes, ls.config.MaxPending)
	}
	return nil
}

func (ls *changeLogs) addBytes(n int) { ls.bytes += n }

// nextPosition returns an unused position in the store.
func (ls *changeLogs) nextPosition() uint64 {
	ls.last++
	return ls.last
}

// notePosition records that a loaded record uses a position.
func (ls *changeLogs) notePosition(position uint64) { ls.last = max(ls.last, position) }

func (ls *changeLogs) nextOrdinal() uint64 {
	ls.ordinals++
	return ls.ordinals
}

func (ls *changeLogs) addDraft(e *entry) {
	e.position = ls.nextPosition()
	ls.drafts, ls.bytes = append(ls.drafts, e), ls.bytes+e.Size()
}

// endDrafts forgets the oldest n drafts, which are in their logs now.
func (ls *changeLogs) endDrafts(n int) { ls.drafts = slices.Delete(ls.drafts, 0, n) }

// dropDrafts discards all drafts, and returns them.
func (ls *changeLogs) dropDrafts() []*entry {
	drafts := ls.drafts
	for _, e := range drafts {
		ls.bytes -= e.Size()
	}

	ls.drafts = nil
	return drafts
}

// add appends an entry to the log of a variable. Its bytes are counted already.
func (ls *changeLogs) add(v *variable, e *entry) {
	ls.count(v)
	e.ordinal, v.log = ls.nextOrdinal(), append(v.log, e)
	ls.queue.add(v, e)
	ls.groups.add(e)
}

// count counts one more entry in the log of a variable.
func (ls *changeLogs) count(v *variable) {
	ls.pending++
	if v.lattice == nil {
		ls.undeclaredPending++
	}
}

// load appends an entry that was stored.
func (ls *changeLogs) load(e *entry) {
	v := ls.vars.get(e.Variable)

	// variable.appliedUpTo is the ordinal up to which all loaded entries are applied. Machine.Waits skips those.
	allApplied := v.indexAfter(v.appliedUpTo) == len(v.log)
	ls.add(v, e)
	ls.countApplied(e)

	if e.applied && allApplied {
		v.appliedUpTo = e.ordinal
	}

	ls.bytes += e.Size() - len(e.Reason)
}

// remove deletes an entry from the store. The caller removes it from its log.
func (ls *changeLogs) remove(v *variable, e *entry) {
	ls.pending, ls.bytes, e.done = ls.pending-1, ls.bytes-e.Size()+len(e.Reason), true
	e.removed = true
	if e.applied {
		ls.applied, ls.appliedBytes = ls.applied-1, ls.appliedBytes-e.Size()+len(e.Reason)
	}

	ls.out.store(numberedKey(changePrefix, e.position), nil)
	if e.Grouped() {
		ls.groups.remove(e)
	}

	if v.lattice == nil {
		ls.undeclaredPending--
		if e.Refusal == 0 {
			ls.vars.markUndecodedIncomplete(v)
		}
	}
}

// setOperation replaces the operation of a log entry.
func (ls *changeLogs) setOperation(e *entry, op []byte) {
	if e.applied {
		ls.appliedBytes += len(op) - len(e.Op)
	}
	ls.bytes, e.Op = ls.bytes+len(op)-len(e.Op), op
	ls.out.write(e.record())
}

// storeAnswer stores the answer to a change that stays in its log, so that the device does not push it again after a restart.
func (ls *changeLogs) storeAnswer(e *entry) {
	if !e.done || e.removed || ls.config.faults.forgetsAnswers.On() {
		return
	}

	ls.out.write(e.record())
	ls.out.wake()
	ls.countApplied(e)
}

func (ls *changeLogs) countApplied(e *entry) {
	if e.done && e.Refusal == 0 && !e.applied {
		e.applied = true
		ls.applied, ls.appliedBytes = ls.applied+1, ls.appliedBytes+e.Size()
	}
}

// refuseLater gives the later changes of a sequence the same refusal as the entry refused, which the ledger has not processed. If
// they were pushed, the ledger would find a gap before them, and mistake them for changes from a cloned device.
func (ls *changeLogs) refuseLater(v *variable, refused *entry) {
	for _, e := range v.log {
		if !e.done && e.Sequence() == refused.Sequence() && e.Number > refused.Number {
			e.done, e.Refusal, e.Reason = true, refused.Refusal, refused.Reason
			ls.storeAnswer(e)
		}
	}
}

// moveToEnd moves a log entry to the last position in the store.
func (ls *changeLogs) moveToEnd(e *entry) {
	ls.out.store(numberedKey(changePrefix, e.position), nil)
	e.originalOrder, e.position = e.order(), ls.nextPosition()
	ls.out.write(e.record())
}

// since returns the entries of all logs that are later than an ordinal, in their order.
func (ls *changeLogs) since(after uint64) (entries []*entry) {
	for _, v := range ls.vars.byID {
		entries = append(entries, v.log[v.indexAfter(after):]...)
	}
	sort.Slice(entries, func(i, j int) bool { return entries[i].ordinal < entries[j].ordinal })
	return entries
}

// addResubmission appends an entry to the resubmissions of a variable. If e.done is set, the ledger had acknowledged the change
// before it was rolled back.
func (ls *changeLogs) addResubmission(v *variable, e *entry) {
	if len(v.resubmissions) == 0 {
		ls.queue.park(v)
		ls.resubmitting++
	}

	ls.pending++
	e.ordinal, v.resubmissions = ls.nextOrdinal(), append(v.resubmissions, e)
}

// takeResubmissions removes the resubmissions of a variable, deletes their records, and returns them.
func (ls *changeLogs) takeResubmissions(v *variable) []*entry {
	resubmissions := v.resubmissions
	v.resubmissions = nil
	ls.pending = ls.pending - len(resubmissions)

	if len(resubmissions) > 0 {
		ls.resubmitting--
	}

	for _, e := range resubmissions {
		ls.out.store(numberedKey(resubmissionPrefix, e.position), nil)
	}

	return resubmissions
}

// restoreOrder sorts the entries of all logs into the order in which they were first stored. It calls reportLost for each change
// of an incomplete group. resubmitter.reconcileAll calls it, because resubmissions return to the logs variable by variable, while
// groups need a single order across all logs.
func (ls *changeLogs) restoreOrder(reportLost func(*entry)) {
	entries := ls.since(0)
	ordinals := make([]uint64, len(entries))
	sizes := map[uint64]uint32{}
	for i, e := range entries {
		ordinals[i], ls.vars.byID[e.Variable].log = e.ordinal, nil // reuse the same ordinals, because callers of Waits refer to them
		sizes[e.Group.ID]++
	}

	sort.Slice(entries, func(i, j int) bool {
		return cmp.Or(cmp.Compare(entries[i].order(), entries[j].order()), cmp.Compare(entries[i].ordinal, entries[j].ordinal)) < 0
	})
	ls.groups.reset()

	for i, e := range entries {
		if e.Grouped() && sizes[e.Group.ID] != e.Group.Size {
			ls.bytes -= e.Size()
			reportLost(e)
			ls.bytes += e.Size()
		} else if e.Grouped() {
			ls.out.write(groupRecord(e.Group.ID))
		}

		v := ls.vars.byID[e.Variable]
		e.ordinal, v.log = ordinals[i], append(v.log, e)
		ls.moveToEnd(e)
		ls.groups.add(e)
		v.invalidate()
		ls.out.changed(v)
	}
}
