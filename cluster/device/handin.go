package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.Take calls send in each step. send has chooseChanges pick a batch, and puts it into the outbox. Machine.fromSilo
// passes the answer to handed, which marks the entries as done, stages the deltas, and has bases settle each variable. A
// variable that the silo cannot serve now is postponed, and is tried again from tick. queue.go and group_order.go decide the
// order, and pace.go the moment.
//
// The ledger answers once for each sequence (commit.Answered). Before is the sequence's count before this hand-in, and
// Receipt.Count its count afterwards. The answer has the deltas of only the changes in between. Stop is why the changes after
// Count were not applied: CauseLater postpones them, and any other cause refuses them, unless age.go can renew them.

// handIns sends the changes that wait to the silo, and takes the answers. One hand-in is under way at a time. All fields but
// pace.givesWay are reset with each session.
type handIns struct {
	*env
	openings  *openings
	groups    *groupOrder
	queue     *queue
	logs      *changeLogs
	refused   *refusals
	ageing    *ageing
	fetcher   *fetcher
	history   *history
	bases     *bases
	peerInput *peerInput
	handBack  *handBack

	handing []*entry // the hand-in that is under way
	sent    int      // the tick at which it was sent, or has failed
	failed  bool     // the next hand-in waits for the next tick
	device  uint64   // in whose name it was sent
	probing bool     // it asks for a tombstone; see age.go

	pace       pace
	window     window
	fromParked bool        // the last hand-in was of parked changes
	later      []*variable // postponed, and tried again within retryTicks
}

// leastWindow is the size of the first hand-ins of a session.
const leastWindow = 32 << 10

const errOldSilo = "the silo takes no groups of changes. Upgrade it"

// window limits the bytes of a hand-in. If the device stops before the answer, it has to send the hand-in again. So size is
// an eighth of all that the session has carried, or at least twice the last hand-in while answers come at once.
type window struct{ size, last, carried int }

func (w *window) answered(atOnce bool) {
	w.carried += w.last
	w.size = w.carried / 8
	if atOnce {
		w.size = max(w.size, 2*w.last)
	}
}

func (hi *handIns) reset() {
	hi.handing = nil
	hi.sent = 0
	hi.failed = false
	hi.device = 0
	hi.probing = false
	hi.window = window{}
	hi.fromParked = false
	hi.later = nil
	hi.pace = pace{turns: hi.logs.turns, hurried: hi.logs.turns, givesWay: hi.pace.givesWay}
}

// idle says that nothing waits for a tick.
func (hi *handIns) idle() bool {
	return hi.handing == nil && len(hi.later) == 0 && hi.pace.used == 0 && hi.pace.turns == hi.logs.turns
}

// tick notices a hand-in that takes too long, and has the postponed variables tried again.
func (hi *handIns) tick() {
	hi.pace.tick(hi.logs.turns)
	if hi.handing != nil && hi.clock.ticks-hi.sent > stallTicks {
		hi.stall("the silo has not answered yet")
	}

	if hi.clock.ticks%retryTicks != 0 {
		return
	}

	for _, v := range hi.later {
		v.paused = false
		hi.fetcher.enqueue(v)
		if nothingToTry := v.unanswered() == nil && len(v.handBacks) == 0 && !v.stale && v.fetch == 0; nothingToTry {
			hi.vars.setWaits(v, "") // a peer has brought the receipts
		}
	}

	hi.later = nil
	hi.queue.retryParked()
}

// send sends the oldest changes that have no answer, unless a hand-in is under way.
func (hi *handIns) send() {
	hi.queue.trim()
	hi.groups.barrier() // called to drop the entries that have an answer
	if hi.logs.pending+len(hi.logs.drafts) == 0 {
		hi.openings.noteNothingWaits()
	}

	// After a failure, wait for the next tick. Before a renewal, wait until no draft is left.
	if !hi.silo.online() || hi.handing != nil || hi.failed && hi.sent == hi.clock.ticks || hi.ageing.renewing && len(hi.logs.drafts) > 0 {
		return
	}

	if hi.ageing.renewing {
		hi.ageing.renew()
	}

	hi.chooseChanges()
	if hi.handing == nil {
		return
	}

	h := &commit.HandIn{Device: hi.openings.current.Device, Open: min(hi.meta.open, hi.openings.current.Born), Shared: hi.config.Peers}
	h.Changes = make([]commit.Change, len(hi.handing))
	for i, e := range hi.handing {
		v := hi.vars.byID[e.Variable]
		h.Changes[i] = e.Change
		if e.own && v.lattice == nil {
			h.Changes[i].Refusal = commit.CauseWithdrawn // it is not to wait for a silo that declares the variable
		}
		if hi.friends != nil {
			h.Changes[i].Op = hi.friends.shared.forSilo(v, e.Op)
		}
		if hi.clock.earlyBy(e) > longestWait/2 { // awaitsDate has let it pass, so it was beyond longestWait a moment ago
			MakeVoid(&h.Changes[i])
		}

		// What is staged now has come before this hand-in. Set it apart for bases.settlePart.
		v.earlyComplete = hi.silo.follows(v)
		if v.earlyComplete {
			v.early = v.compactDeltas(append(v.early, v.staged...))
			v.staged = nil
		}
	}

	// HandIn.Open tells the ledger from which opening on it must remember this device. Lower it to the oldest that has a
	// change waiting.
	needs := func(oldest []*entry) { // a peer may have brought back changes of a copy
		if i := slices.IndexFunc(oldest, func(e *entry) bool { return e.Opening.Device == h.Device }); i >= 0 {
			h.Open = min(h.Open, oldest[i].Opening.Born)
		}
	}

	needs(hi.queue.entries)
	needs(hi.logs.drafts)

	for _, v := range hi.queue.parked {
		needs(v.log)
	}

	if of := hi.handing[0].Opening.Device; hi.probing && of != h.Device {
		h.Device, h.Open = of, 0 // the answer has the tombstone of that one
	}

	hi.sent = hi.clock.ticks
	hi.failed = false
	hi.device = h.Device
	hi.pace.used++
	hi.out.send(Silo, Message{HandIn: h, AskTombstone: hi.probing})
}

// chooseChanges chooses the changes of the next hand-in. It alternates between the queue and the parked variables.
func (hi *handIns) chooseChanges() {
	hi.window.last = 0
	hi.probing = false
	limit := min(max(hi.window.size, leastWindow), batchBytes, hi.meta.maxMessage)
	var inserts handInInserts

	// take adds e to the hand-in, or says false if e must wait. Once the first change of a group is in, the rest always
	// follows.
	take := func(e *entry) bool {
		switch n := len(hi.handing); {
		case n > 0 && e.Group.Follows(hi.handing[n-1].Group): // its group is in already
		// It follows a friend's change (friends_handin.go), or it is dated in the future (dates.go).
		case hi.friends.holdsUp(e), hi.awaitsDate(e):
			return false
		// The first change always fits. A probe goes alone.
		case n == 0:
			hi.probing = hi.ageing.needsProbe(e)
		case hi.buildsOnOthers(e, inserts) && !hi.config.faults.hastyEdits.On():
			return false
		default:
			if changes, bytes := hi.groups.sizeWith(e); n+changes > MaxChanges || hi.window.last+bytes > limit || hi.probing || hi.ageing.needsProbe(e) {
				return false
			}
		}

		inserts.add(e.Sequence(), hi.vars.footprints(&e.Change))
		hi.clock.noteAhead(hi.vars.byID[e.Variable], e, 0)
		e.exposed = true
		hi.handing, hi.window.last = append(hi.handing, e), hi.window.last+e.Size()

		return true
	}

	hi.handBack.inquire(take)
	if hi.handing != nil {
		return
	}

	for range 2 {
		hi.fromParked = !hi.fromParked
		if hi.fromParked {
			hi.queue.offerParked(hi.due, take)
		} else {
			hi.queue.offerQueued(hi.due, take)
		}

		if hi.handing != nil {
			return
		}
	}

	hi.offerFromBarrier(take)
}

// offerFromBarrier passes take the first unanswered group and the changes after it, in order. It does so only when no
// earlier change waits. The silo stops at the first change that has to wait.
func (hi *handIns) offerFromBarrier(take func(*entry) bool) {
	if hi.groups.barrier() == noBarrier || hi.waitsBefore(hi.groups.ordered[0]) || !hi.due(hi.groups.ordered[0].turn) {
		return
	}

	first := hi.groups.ordered[0]
	paused := false
	waited := false
	for _, e := range slices.Clone(hi.groups.byID[first.Group.ID]) {
		if v := hi.vars.byID[e.Variable]; !e.done {
			if !v.paused && hi.silo.can&CanGroup == 0 {
				hi.postpone(v, errOldSilo)
			}
			paused = paused || v.paused
			waited = waited || v.waits != ""
		}
	}

	if paused {
		return
	}

	for _, e := range hi.groups.ordered {
		if e.done {
			continue
		}

		enough := waited && e.Group.ID != first.Group.ID                 // one group tells whether the silo takes them now
		passed := !e.Grouped() && hi.vars.byID[e.Variable].onlyRelayed() // its log may begin before the barrier
		if enough || passed || !take(e) {
			return
		}
	}
}

// waitsBefore says whether a change that the author of a group may have seen has no answer. first is the first entry of the
// group.
func (hi *handIns) waitsBefore(first *entry) bool {
	if hi.logs.handingBack > 0 || len(hi.queue.entries) > 0 && hi.queue.entries[0].turn < first.turn {
		return true
	}

	return !hi.config.faults.hastyGroups.On() && slices.ContainsFunc(hi.queue.parked, func(v *variable) bool {
		log := v.unanswered()
		unseen := first.own && v.onlyRelayed()
		return log != nil && log[0].turn < first.turn && !unseen
	})
}

// postpone has a variable tried again later.
func (hi *handIns) postpone(v *variable, why string) {
	hi.vars.setWaits(v, cmp.Or(why, "the silo cannot serve it now"))
	if !v.paused {
		v.paused, hi.later = true, append(hi.later, v)
	}

	hi.queue.park(v)
	hi.peerInput.exchangeWithPeers(v)
}

// fail ends a hand-in that has no answer.
func (hi *handIns) fail(why string) {
	hi.handing, hi.sent, hi.failed = nil, hi.clock.ticks, true
	hi.stall(why)
}

// stall notes that hand-ins are not answered, and turns to the peers.
func (hi *handIns) stall(why string) {
	if !hi.silo.stall(why) {
		return
	}

	hi.out.wake()
	for _, v := range hi.vars.sorted() {
		hi.peerInput.exchangeWithPeers(v)
	}
}

// handed takes the answer to the hand-in. It notes what became of each change, stages the deltas, and settles the variables.
// Last it stores the answers of the changes that are still in their logs. t is the tombstone if the hand-in was a probe.
func (hi *handIns) handed(h *commit.Handed, t *commit.Tombstone) {
	answers := map[commit.Sequence]*commit.Answered{}
	for i, a := range h.Sequences {
		answers[a.Sequence] = &h.Sequences[i]
	}

	handing := hi.handing
	hi.handing = nil
	hi.silo.resume()
	hi.history.notePosition(h.Pos)
	hi.window.answered(hi.clock.ticks-hi.sent <= 1)

	if hi.probing && handing != nil {
		hi.ageing.probed(hi.device, answers[handing[0].Sequence()], t)
	}

	var touched []*entry // the first of each variable
	seen := map[wire.ID]*variable{}
	counted := map[*variable]bool{} // the ledger has counted a change of this store for the first time
	for _, e := range handing {
		a := answers[e.Sequence()]
		v := hi.vars.byID[e.Variable]
		if v == nil { // a peer had its receipt first
			continue
		}

		if seen[v.id] == nil {
			seen[v.id], touched = v, append(touched, e)
			hi.vars.setWaits(v, "")
		}

		switch {
		case a == nil && len(answers) > 0: // the hand-in had no room or time for it, and it keeps its place
		case a == nil:
			hi.postpone(v, "")
		case a.Stop == commit.CauseLater:
			hi.postpone(v, a.Reason)
		case e.inquires:
			v.inquired(e, a)
		case a.Stop == commit.CauseForgotten && hi.ageing.mayRenew(e): // it stays unanswered, and is sent again as a probe
		default:
			hi.answer(v, e, a)
			counted[v] = counted[v] || e.own && a.Before < e.Number && e.Number <= a.Receipt.Count
		}
	}

	for _, d := range h.Deltas {
		switch v := hi.vars.byID[d.Variable]; {
		case v == nil || !v.asked:
		case len(d.Bytes) == 0: // the silo has withheld the delta, so a fetch has to tell
			v.stale = true
		case v.earlyComplete:
			v.early = append(v.early, d.Bytes)
		default:
			hi.bases.stage(v, d.Bytes)
		}
	}

	// The ledger knows a newer opening of this device id, so this store is a copy, and takes another id.
	if hi.device == hi.openings.current.Device && h.Newest > hi.openings.current.Born {
		hi.openings.reopen(true)
	}

	hi.meta.store()
	sort.Slice(touched, func(i, j int) bool { return touched[i].position < touched[j].position })

	for _, e := range touched {
		v := seen[e.Variable]
		hi.fetcher.enqueue(v)
		hi.bases.settle(v)

		if counted[v] {
			hi.bases.settlePart(v)
		}
		if v.asked && len(v.answered) > 0 {
			hi.vars.storeHeader(v)
		}
	}

	for _, e := range handing {
		hi.logs.storeAnswer(e)
	}
}

// answer notes what became of one change.
func (hi *handIns) answer(v *variable, e *entry, a *commit.Answered) {
	if !e.done {
		hi.openings.conclude(e, &a.Receipt)
	}

	hi.explainGap(e, a)

	// A stop refuses the changes that were not counted. It also refuses those that were counted before this hand-in: nobody
	// knows at which change a clone's sequence began to differ.
	if a.Stop != 0 && (e.Number > a.Receipt.Count || e.Number <= a.Before) {
		e.done, e.Refusal, e.Reason = true, a.Stop, a.Reason
		if a.Stop != commit.CauseForgotten || e.Opening.Name == hi.openings.current.Name { // the rest of an old one may get new names
			hi.openings.endSequence(e)
		}
		if a.Stop == commit.CauseDenied || a.Stop == commit.CauseInvalid {
			hi.logs.refuseRest(v, e)
		}
	}

	merge(&v.answered, Receipt{e.Opening.Name, a.Receipt, e.Number - 1})
	if v.asked && (e.Number <= a.Before || a.Stop != 0) {
		v.stale = true // what was applied before is not among the deltas
	}
}

// explainGap corrects the answer to a change whose group is refused already. The ledger does not count some refusals. It
// then finds a gap in the group, and answers CauseForked, as it does to a cloned device. explainGap puts the group's real
// refusal in its place.
func (hi *handIns) explainGap(e *entry, a *commit.Answered) {
	if a.Stop != commit.CauseForked || !e.Grouped() || e.Number <= a.Receipt.Count {
		return
	}

	explain := func(other *commit.Change) {
		if other.Refusal == commit.CauseDenied || other.Refusal == commit.CauseInvalid {
			a.Stop = other.Refusal
			a.Reason = other.Reason
		}
	}

	for _, other := range hi.groups.byID[e.Group.ID] {
		explain(&other.Change)
	}

	for _, other := range hi.refused.ofGroup(e.Group) { // those that have left their logs
		if other != nil {
			explain(&other.Change)
		}
	}
}
