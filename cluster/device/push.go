package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.Take calls send in each step. send lets chooseChanges pick a batch, and puts it into the outbox as a push
// (commit.HandIn). Machine.fromSilo passes the answer (commit.Handed) to handleAnswer, which marks the entries as done, stages
// the deltas, and merges them into the bases. A variable that the silo cannot serve now is postponed, and is retried from tick.
// push_queue.go and group_order.go decide the order of the changes, and push_limiter.go decides when they are sent.
//
// The ledger answers once per sequence (commit.Answered). Before is the sequence's count before this push, and Receipt.Count is
// its count afterwards. The answer contains only the deltas of the changes in between. Stop is the reason why the changes after
// Count were not applied: CauseLater postpones them, and any other cause refuses them, unless they can be reissued (push_reissue.go).
//
// See doc.go for the terms that this file uses.

// pusher sends the pending changes to the silo, and handles the answers. Only one push is in flight at a time. All fields except
// limiter.suspended are reset with each session.
type pusher struct {
	*env
	openings    *openings
	groups      *groupOrder
	queue       *queue
	logs        *changeLogs
	refused     *refusals
	expiryState *expiryState
	fetcher     *fetcher
	history     *history
	bases       *bases
	peerInput   *peerInput
	resubmitter *resubmitter

	inFlight []*entry // the entries of the push in flight
	sentAt   int      // the tick at which the push was sent, or failed
	failed   bool     // the next push waits for the next tick
	device   uint64   // the device id under which the push was sent
	probing  bool     // the push is a probe, which asks what the ledger keeps of a forgotten device; see push_reissue.go

	limiter    pushLimiter
	window     window
	fromParked bool        // the last push consisted of parked changes
	postponed  []*variable // retried within retryTicks
}

// minWindow is the size limit, in bytes, of the first pushes of a session.
const minWindow = 32 << 10

const errOldSilo = "the silo does not support groups of changes. Upgrade it"

// window limits the bytes of a push, because the device has to repeat the push if it stops before the answer arrives. size is an
// eighth of the total that the session has pushed, or at least twice the last push as long as answers arrive promptly.
type window struct{ size, last, total int }

func (w *window) update(prompt bool) {
	w.total += w.last
	w.size = w.total / 8
	if prompt {
		w.size = max(w.size, 2*w.last)
	}
}

func (pu *pusher) reset() {
	pu.inFlight = nil
	pu.sentAt = 0
	pu.failed = false
	pu.device = 0
	pu.probing = false
	pu.window = window{}
	pu.fromParked = false
	pu.postponed = nil
	pu.limiter = pushLimiter{ordinals: pu.logs.ordinals, urgentUpTo: pu.logs.ordinals, suspended: pu.limiter.suspended}
}

// idle reports whether nothing is waiting for a tick.
func (pu *pusher) idle() bool {
	return pu.inFlight == nil && len(pu.postponed) == 0 && pu.limiter.pushes == 0 && pu.limiter.ordinals == pu.logs.ordinals
}

// tick detects a push that takes too long, and retries the postponed variables.
func (pu *pusher) tick() {
	pu.limiter.tick(pu.logs.ordinals)
	if pu.inFlight != nil && pu.clock.ticks-pu.sentAt > stallTicks {
		pu.stall("the silo has not answered yet")
	}

	if pu.clock.ticks%retryTicks != 0 {
		return
	}

	for _, v := range pu.postponed {
		v.paused = false
		pu.fetcher.enqueue(v)
		if nothingToTry := v.unanswered() == nil && len(v.resubmissions) == 0 && !v.stale && v.fetch == 0; nothingToTry {
			pu.vars.setWaitReason(v, "") // a peer has supplied the receipts
		}
	}

	pu.postponed = nil
	pu.queue.retryParked()
}

// send pushes the oldest unanswered changes, unless a push is already in flight.
func (pu *pusher) send() {
	pu.queue.trim()
	pu.groups.barrier() // called to drop the entries that have an answer
	if pu.logs.pending+len(pu.logs.drafts) == 0 {
		pu.openings.noteNothingPending()
	}

	// After a failure, wait for the next tick. Before old changes are moved to a newer opening (expiryState.reissue), wait until no
	// draft is left.
	if !pu.silo.online() || pu.inFlight != nil || pu.failed && pu.sentAt == pu.clock.ticks || pu.expiryState.mustReissue && len(pu.logs.drafts) > 0 {
		return
	}

	if pu.expiryState.mustReissue {
		pu.expiryState.reissue()
	}

	pu.chooseChanges()
	if pu.inFlight == nil {
		return
	}

	// Shared tells the ledger that peers may have seen these changes.
	h := &commit.HandIn{Device: pu.openings.current.Device, Open: min(pu.meta.open, pu.openings.current.Born), Shared: pu.config.Peers}
	h.Changes = make([]commit.Change, len(pu.inFlight))
	for i, e := range pu.inFlight {
		v := pu.vars.byID[e.Variable]
		h.Changes[i] = e.Change
		if e.own && v.lattice == nil {
			h.Changes[i].Refusal = commit.CauseWithdrawn // the change must not wait for a silo that declares the variable
		}
		if pu.friends != nil {
			h.Changes[i].Op = pu.friends.shared.forSilo(v, e.Op)
		}
		if pu.clock.earlyBy(e) > maxTimestampWait/2 { // awaitsTimestamp let it pass, so it was beyond maxTimestampWait a moment ago
			MakeVoid(&h.Changes[i]) // push a no-op in its place, which the silo refuses
		}

		// The deltas that are staged now arrived before this push. Set them apart for bases.tryMergeEarly.
		v.earlyComplete = pu.silo.isSubscribed(v)
		if v.earlyComplete {
			v.early = v.compactDeltas(append(v.early, v.staged...))
			v.staged = nil
		}
	}

	// HandIn.Open tells the ledger from which opening onwards it must remember this device. Lower it to the oldest opening that
	// has a pending change.
	lowerOpen := func(oldest []*entry) { // a peer may have returned changes that a copy of this store made
		if i := slices.IndexFunc(oldest, func(e *entry) bool { return e.Opening.Device == h.Device }); i >= 0 {
			h.Open = min(h.Open, oldest[i].Opening.Born)
		}
	}

	lowerOpen(pu.queue.entries)
	lowerOpen(pu.logs.drafts)

	for _, v := range pu.queue.parked {
		lowerOpen(v.log)
	}

	if device := pu.inFlight[0].Opening.Device; pu.probing && device != h.Device {
		h.Device, h.Open = device, 0 // the answer then contains the tombstone of that device
	}

	pu.sentAt = pu.clock.ticks
	pu.failed = false
	pu.device = h.Device
	pu.limiter.pushes++
	pu.out.send(Silo, Message{HandIn: h, AskTombstone: pu.probing})
}

// chooseChanges chooses the changes for the next push. It alternates between the queue and the parked variables.
func (pu *pusher) chooseChanges() {
	pu.window.last = 0
	pu.probing = false
	limit := min(max(pu.window.size, minWindow), batchBytes, pu.meta.maxMessage)
	var inserts pushInserts

	// add adds e to the push, or returns false if e must wait. Once the first change of a group has been added, the rest of the
	// group always follows.
	add := func(e *entry) bool {
		switch n := len(pu.inFlight); {
		case n > 0 && e.Group.Follows(pu.inFlight[n-1].Group): // its group is already in the push
			// e follows a friend's change (friends_push.go), or has a timestamp in the future (change_timestamps.go).
		case pu.friends.isBlocked(e), pu.awaitsTimestamp(e):
			return false
			// The first change always fits. A probe is sent alone.
		case n == 0:
			pu.probing = pu.expiryState.needsProbe(e)
		case pu.buildsOnOthers(e, inserts) && !pu.config.faults.prematureEdits.On():
			return false
		default:
			if changes, bytes := pu.groups.sizeWith(e); n+changes > MaxChanges || pu.window.last+bytes > limit || pu.probing || pu.expiryState.needsProbe(e) {
				return false
			}
		}

		inserts.add(e.Sequence(), pu.vars.footprints(&e.Change))
		pu.clock.noteAhead(pu.vars.byID[e.Variable], e, 0)
		e.maybeApplied = true
		pu.inFlight, pu.window.last = append(pu.inFlight, e), pu.window.last+e.Size()

		return true
	}

	pu.resubmitter.queryReceipts(add)
	if pu.inFlight != nil {
		return
	}

	for range 2 {
		pu.fromParked = !pu.fromParked
		if pu.fromParked {
			pu.queue.offerParked(pu.isDue, add)
		} else {
			pu.queue.offerQueued(pu.isDue, add)
		}

		if pu.inFlight != nil {
			return
		}
	}

	pu.offerFromBarrier(add)
}

// offerFromBarrier calls add with the first unanswered group and the changes after it, in order. It does so only when no earlier
// change is pending. The silo stops at the first change that has to wait.
func (pu *pusher) offerFromBarrier(add func(*entry) bool) {
	if pu.groups.barrier() == noBarrier || pu.hasUnansweredBefore(pu.groups.ordered[0]) || !pu.isDue(pu.groups.ordered[0].ordinal) {
		return
	}

	first := pu.groups.ordered[0]
	paused := false
	wasPostponed := false
	for _, e := range slices.Clone(pu.groups.byID[first.Group.ID]) {
		if v := pu.vars.byID[e.Variable]; !e.done {
			if !v.paused && pu.silo.capabilities&CanGroup == 0 {
				pu.postpone(v, errOldSilo)
			}
			paused = paused || v.paused
			wasPostponed = wasPostponed || v.waitReason != ""
		}
	}

	if paused {
		return
	}

	for _, e := range pu.groups.ordered {
		if e.done {
			continue
		}

		enough := wasPostponed && e.Group.ID != first.Group.ID            // one group is enough to learn whether the silo accepts them now
		skipped := !e.Grouped() && pu.vars.byID[e.Variable].onlyRelayed() // its log may begin before the barrier
		if enough || skipped || !add(e) {
			return
		}
	}
}

// hasUnansweredBefore reports whether there is an unanswered change that the author of a group may have seen. first is the first
// entry of the group.
func (pu *pusher) hasUnansweredBefore(first *entry) bool {
	if pu.logs.resubmitting > 0 || len(pu.queue.entries) > 0 && pu.queue.entries[0].ordinal < first.ordinal {
		return true
	}

	return !pu.config.faults.prematureGroups.On() && slices.ContainsFunc(pu.queue.parked, func(v *variable) bool {
		log := v.unanswered()
		unseen := first.own && v.onlyRelayed()
		return log != nil && log[0].ordinal < first.ordinal && !unseen
	})
}

// postpone schedules a later attempt for a variable.
func (pu *pusher) postpone(v *variable, reason string) {
	pu.vars.setWaitReason(v, cmp.Or(reason, "the silo cannot serve it now"))
	if !v.paused {
		v.paused, pu.postponed = true, append(pu.postponed, v)
	}

	pu.queue.park(v)
	pu.peerInput.exchangeWithPeers(v)
}

// fail ends a push that has failed without an answer from the ledger.
func (pu *pusher) fail(reason string) {
	pu.inFlight, pu.sentAt, pu.failed = nil, pu.clock.ticks, true
	pu.stall(reason)
}

// stall records that pushes are not being answered, and falls back to exchanging changes with the peers.
func (pu *pusher) stall(reason string) {
	if !pu.silo.stall(reason) {
		return
	}

	pu.out.wake()
	for _, v := range pu.vars.sorted() {
		pu.peerInput.exchangeWithPeers(v)
	}
}

// handleAnswer handles the answer to the push in flight. It records the outcome of each change, stages the deltas, and merges
// them into the bases. Finally it stores the answers for the changes that are still in their logs. If the push was a probe, t is
// what the ledger keeps of the forgotten device (push_reissue.go).
func (pu *pusher) handleAnswer(h *commit.Handed, t *commit.Tombstone) {
	answers := map[commit.Sequence]*commit.Answered{}
	for i, a := range h.Sequences {
		answers[a.Sequence] = &h.Sequences[i]
	}

	pushed := pu.inFlight
	pu.inFlight = nil
	pu.silo.resume()
	pu.history.notePosition(h.Pos)
	pu.window.update(pu.clock.ticks-pu.sentAt <= 1)

	if pu.probing && pushed != nil {
		pu.expiryState.handleProbeAnswer(pu.device, answers[pushed[0].Sequence()], t)
	}

	var touched []*entry // the first entry of each variable
	seen := map[wire.ID]*variable{}
	processed := map[*variable]bool{} // the ledger has processed a change of this store for the first time
	for _, e := range pushed {
		a := answers[e.Sequence()]
		v := pu.vars.byID[e.Variable]
		if v == nil { // a peer supplied its receipt first
			continue
		}

		if seen[v.id] == nil {
			seen[v.id], touched = v, append(touched, e)
			pu.vars.setWaitReason(v, "")
		}

		switch {
		case a == nil && len(answers) > 0: // the push ran out of capacity or time before this change, which keeps its place
		case a == nil:
			pu.postpone(v, "")
		case a.Stop == commit.CauseLater:
			pu.postpone(v, a.Reason)
		case e.isReceiptQuery:
			v.recordReceiptQuery(e, a)
		case a.Stop == commit.CauseForgotten && pu.expiryState.mayReissue(e): // it stays unanswered, and is sent again as a probe
		default:
			pu.recordAnswer(v, e, a)
			processed[v] = processed[v] || e.own && a.Before < e.Number && e.Number <= a.Receipt.Count
		}
	}

	for _, d := range h.Deltas {
		switch v := pu.vars.byID[d.Variable]; {
		case v == nil || !v.requested:
		case len(d.Bytes) == 0: // the silo has withheld the delta, so a fetch is needed
			v.stale = true
		case v.earlyComplete:
			v.early = append(v.early, d.Bytes)
		default:
			pu.bases.stage(v, d.Bytes)
		}
	}

	// The ledger knows a newer opening of this device id, so this store is a copy of another one, and switches to a new id.
	if pu.device == pu.openings.current.Device && h.Newest > pu.openings.current.Born {
		pu.openings.reopen(true)
	}

	pu.meta.store()
	sort.Slice(touched, func(i, j int) bool { return touched[i].position < touched[j].position })

	for _, e := range touched {
		v := seen[e.Variable]
		pu.fetcher.enqueue(v)
		pu.bases.mergeStaged(v)

		if processed[v] {
			pu.bases.tryMergeEarly(v)
		}
		if v.requested && len(v.answered) > 0 {
			pu.vars.storeMetadata(v)
		}
	}

	for _, e := range pushed {
		pu.logs.storeAnswer(e)
	}
}

// recordAnswer records the outcome of one change.
func (pu *pusher) recordAnswer(v *variable, e *entry, a *commit.Answered) {
	if !e.done {
		pu.openings.applyReceipt(e, &a.Receipt)
	}

	pu.explainGap(e, a)

	// A nonzero a.Stop refuses the changes that were not processed. It also refuses those that were processed before this push,
	// because nobody knows at which change a clone's sequence began to differ.
	if a.Stop != 0 && (e.Number > a.Receipt.Count || e.Number <= a.Before) {
		e.done, e.Refusal, e.Reason = true, a.Stop, a.Reason
		if a.Stop != commit.CauseForgotten || e.Opening.Name == pu.openings.current.Name { // the rest of an old opening's sequence may still be reissued
			pu.openings.endSequence(e)
		}
		if a.Stop == commit.CauseDenied || a.Stop == commit.CauseInvalid {
			pu.logs.refuseLater(v, e)
		}
	}

	mergeReceipt(&v.answered, Receipt{e.Opening.Name, a.Receipt, e.Number - 1})
	if v.requested && (e.Number <= a.Before || a.Stop != 0) {
		v.stale = true // what was applied before is not among the deltas
	}
}

// explainGap corrects the answer to a change whose group is refused already. The ledger does not record some refusals. It then
// finds a gap in the group, and answers CauseForked, as it does to a cloned device. explainGap puts the group's real refusal in
// its place.
func (pu *pusher) explainGap(e *entry, a *commit.Answered) {
	if a.Stop != commit.CauseForked || !e.Grouped() || e.Number <= a.Receipt.Count {
		return
	}

	explain := func(other *commit.Change) {
		if other.Refusal == commit.CauseDenied || other.Refusal == commit.CauseInvalid {
			a.Stop = other.Refusal
			a.Reason = other.Reason
		}
	}

	for _, other := range pu.groups.byID[e.Group.ID] {
		explain(&other.Change)
	}

	for _, other := range pu.refused.ofGroup(e.Group) { // the group's changes that were removed from their logs
		if other != nil {
			explain(&other.Change)
		}
	}
}
