package device

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A change waits first as a draft, and then in variable.log until the base has it. Other parts add and remove entries
// through changeLogs, which gives out positions and turns, keeps the records and the totals in step, and tells queue and
// groupOrder. The exported methods report those totals to the host.

// changeLogs keeps the changes that wait, in the logs of their variables and in the store. It counts them and their bytes.
type changeLogs struct {
	*env
	groups *groupOrder
	queue  *queue

	drafts []*entry // changes of this device that wait for the store, and are in no log yet
	last   uint64   // the greatest position in the store that a change has had
	turns  uint64   // the last turn that was given

	pending     int // entries in logs, and hand-backs
	applied     int // of pending, those that the ledger has applied and that only wait for their base
	unshown     int // of pending, those whose kinds this build lacks
	handingBack int // variables that have hand-backs

	bytes        int // of entries in logs, and of drafts
	appliedBytes int // of those that only wait for their base
}

// Pending is the changes of one variable that wait.
type Pending struct {
	Variable wire.ID
	// Own were made with this store, and Others by peers and friends.
	Own, Others int
	// Waits is why the silo does not take them now; "" if there is no silo, or nothing is wrong.
	Waits string
}

// Pending returns what waits, sorted by variable.
func (m *Machine) Pending() (all []Pending) {
	for _, v := range m.vars.sorted() {
		p := Pending{Variable: v.id, Own: len(v.handBacks), Others: v.ofFriends, Waits: v.waits}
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
		if p.Waits == "" && m.groups.holdsUp(v) {
			p.Waits = "a group of changes keeps them behind " + m.Why()
		}
		if p.Waits == "" && v.ofFriends > 0 {
			p.Waits = m.friends.handIns.whyWaiting()
		}
		if p.Own+p.Others > 0 {
			all = append(all, p)
		}
	}

	return all
}

// Count returns how many changes wait.
func (m *Machine) Count() int { return m.logs.pending - m.logs.applied + m.vars.ofFriends }

// Showing says whether a change waits that this build can show.
func (m *Machine) Showing() bool { return m.logs.pending+m.vars.ofFriends > m.logs.unshown }

// Waits says whether a change from before a call of Hurry still waits. mark is the turn that Hurry has returned. It looks at
// one variable, or at all if id is zero. Changes that the device only relays for its peers do not count: see
// variable.onlyRelayed.
func (m *Machine) Waits(id wire.ID, mark uint64) bool {
	if id.IsZero() && m.friends.carries(mark) {
		return true
	}

	waits := func(v *variable) bool {
		first := 0
		if v != nil && id.IsZero() { // applied changes do not count: their base may take longer to come than the application runs
			first = v.after(v.flushed)
		}
		return v != nil && (len(v.handBacks) > 0 || first < len(v.log) && v.log[first].turn <= mark && !v.onlyRelayed())
	}

	if !id.IsZero() || m.logs.pending == 0 {
		return waits(m.vars.byID[id])
	}

	for _, v := range m.vars.byID {
		if waits(v) {
			return true
		}
	}

	return false
}

// whyWaiting is [Machine.Why] for hand-ins and fetches.
func (ls *changeLogs) whyWaiting() string {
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

// roomFor says why some more bytes of changes do not fit.
func (ls *changeLogs) roomFor(bytes int) error {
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

// notePosition notes that a record which was loaded has a position.
func (ls *changeLogs) notePosition(position uint64) { ls.last = max(ls.last, position) }

func (ls *changeLogs) nextTurn() uint64 {
	ls.turns++
	return ls.turns
}

func (ls *changeLogs) addDraft(e *entry) {
	e.position = ls.nextPosition()
	ls.drafts, ls.bytes = append(ls.drafts, e), ls.bytes+e.Size()
}

// endDrafts forgets the oldest n drafts, which are in their logs now.
func (ls *changeLogs) endDrafts(n int) { ls.drafts = slices.Delete(ls.drafts, 0, n) }

// dropDrafts gives up all drafts, and returns them.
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
	e.turn, v.log = ls.nextTurn(), append(v.log, e)
	ls.queue.add(v, e)
	ls.groups.add(e)
}

// count counts one more entry in the log of a variable.
func (ls *changeLogs) count(v *variable) {
	ls.pending++
	if v.lattice == nil {
		ls.unshown++
	}
}

// load appends an entry that was stored.
func (ls *changeLogs) load(e *entry) {
	v := ls.vars.get(e.Variable)

	// variable.flushed is the turn up to which all loaded entries are applied. Machine.Waits skips those.
	flushed := v.after(v.flushed) == len(v.log)
	ls.add(v, e)
	ls.countApplied(e)

	if e.applied && flushed {
		v.flushed = e.turn
	}

	ls.bytes += e.Size() - len(e.Reason)
}

// remove takes an entry out of the store. The caller takes it out of its log.
func (ls *changeLogs) remove(v *variable, e *entry) {
	ls.pending, ls.bytes, e.done = ls.pending-1, ls.bytes-e.Size()+len(e.Reason), true
	e.left = true
	if e.applied {
		ls.applied, ls.appliedBytes = ls.applied-1, ls.appliedBytes-e.Size()+len(e.Reason)
	}

	ls.out.store(numberedKey(changePrefix, e.position), nil)
	if e.Grouped() {
		ls.groups.remove(e)
	}

	if v.lattice == nil {
		ls.unshown--
		if e.Refusal == 0 {
			ls.vars.outdateUnread(v)
		}
	}
}

// setOperation gives an entry of a log another operation.
func (ls *changeLogs) setOperation(e *entry, op []byte) {
	if e.applied {
		ls.appliedBytes += len(op) - len(e.Op)
	}
	ls.bytes, e.Op = ls.bytes+len(op)-len(e.Op), op
	ls.out.write(e.record())
}

// storeAnswer stores the answer to a change that stays in its log, so that the device does not hand it in again after a restart.
func (ls *changeLogs) storeAnswer(e *entry) {
	if !e.done || e.left || ls.config.faults.forgetsAnswers.On() {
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

// refuseRest gives the later changes of a sequence the same refusal as refused, which the ledger has not counted. If they
// were handed in, the ledger would find a gap before them, and take them for changes of a cloned device.
func (ls *changeLogs) refuseRest(v *variable, refused *entry) {
	for _, e := range v.log {
		if !e.done && e.Sequence() == refused.Sequence() && e.Number > refused.Number {
			e.done, e.Refusal, e.Reason = true, refused.Refusal, refused.Reason
			ls.storeAnswer(e)
		}
	}
}

// storeAnew moves an entry of a log to the last position in the store.
func (ls *changeLogs) storeAnew(e *entry) {
	ls.out.store(numberedKey(changePrefix, e.position), nil)
	e.rank, e.position = e.order(), ls.nextPosition()
	ls.out.write(e.record())
}

// since returns the entries of all logs that are later than a turn, in their order.
func (ls *changeLogs) since(after uint64) (all []*entry) {
	for _, v := range ls.vars.byID {
		all = append(all, v.log[v.after(after):]...)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].turn < all[j].turn })
	return all
}

// addHandBack appends an entry to the hand-backs of a variable. An entry that is done was acknowledged.
func (ls *changeLogs) addHandBack(v *variable, e *entry) {
	if len(v.handBacks) == 0 {
		ls.queue.park(v)
		ls.handingBack++
	}

	ls.pending++
	e.turn, v.handBacks = ls.nextTurn(), append(v.handBacks, e)
}

// takeHandBacks takes the hand-backs of a variable out of the store, and returns them.
func (ls *changeLogs) takeHandBacks(v *variable) []*entry {
	handBacks := v.handBacks
	v.handBacks = nil
	ls.pending = ls.pending - len(handBacks)

	if len(handBacks) > 0 {
		ls.handingBack--
	}

	for _, e := range handBacks {
		ls.out.store(numberedKey(handBackPrefix, e.position), nil)
	}

	return handBacks
}

// restoreOrder sorts the entries of all logs into the order in which they were first stored. It calls giveUp with each
// change of a group that is not whole. handBack.reviewAll calls it: hand-backs return variable by variable, and groups need
// one order of all.
func (ls *changeLogs) restoreOrder(giveUp func(*entry)) {
	all := ls.since(0)
	turns := make([]uint64, len(all))
	sizes := map[uint64]uint32{}
	for i, e := range all {
		turns[i], ls.vars.byID[e.Variable].log = e.turn, nil // reuse the same turns, because Flush waits for a turn
		sizes[e.Group.ID]++
	}

	sort.Slice(all, func(i, j int) bool {
		return cmp.Or(cmp.Compare(all[i].order(), all[j].order()), cmp.Compare(all[i].turn, all[j].turn)) < 0
	})
	ls.groups.reset()

	for i, e := range all {
		if e.Grouped() && sizes[e.Group.ID] != e.Group.Size {
			ls.bytes -= e.Size()
			giveUp(e)
			ls.bytes += e.Size()
		} else if e.Grouped() {
			ls.out.write(groupRecord(e.Group.ID))
		}

		v := ls.vars.byID[e.Variable]
		e.turn, v.log = turns[i], append(v.log, e)
		ls.storeAnew(e)
		ls.groups.add(e)
		v.rebuild()
		ls.out.changed(v)
	}
}
