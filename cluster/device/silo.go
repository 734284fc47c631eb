package device

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// MaxChanges bounds the changes of one hand-in, and MaxWants the variables of one fetch.
	MaxChanges, MaxWants = 512, 256
	// batchBytes is the size at which a message takes no more changes or digests.
	batchBytes = 256 << 10
	// leastWindow is that size for the first hand-ins of a session.
	leastWindow = 32 << 10
	// stallTicks is how long a hand-in may take before peers get its changes. retryTicks is how often something is tried
	// again that the silo could not do.
	stallTicks, retryTicks = 4, 4
	// maxStaged is how many deltas are staged before they are joined into one.
	maxStaged = 256
	// sleepTime is the pause between two ticks that means that the device has slept. Hidden tabs tick once a minute.
	sleepTime = int64(5 * time.Minute)
)

// link is one session with a silo. Nothing of it is resumed.
type link struct {
	handing []*entry // the hand-in that is under way
	sent    int      // the tick at which it was sent, or has failed
	failed  bool     // the next hand-in waits for the next tick
	device  uint64   // in whose name it was sent
	pace    pace
	window  window
	timing  timing
	era     uint64 // of the Welcome
	can     Abilities
	awake   int64  // when the session was last known to live
	stalled string // why hand-ins are not answered; "" while they are

	cut     uint64    // the position of the last Cut
	laggard *variable // the last that has kept the bases from moving there

	wanted  []*variable // wait to be fetched
	fetches map[uint64][]*variable
	later   []*variable // wait to be tried again

	dormant    []*variable // wait for the right that a hand-in may bring; see create.go
	answeredAt uint64      // the number of the last fetch before they were asked for again

	retry      bool // a parked variable may have changes to be tried
	fromParked bool // the last hand-in was of such changes

	ageing
}

// window is how large hand-ins are. One that the end of a run cuts off is sent again. So a hand-in is an eighth of what its
// session has carried, unless answers come at once.
type window struct{ size, last, carried int }

func (w *window) answered(atOnce bool) {
	w.carried += w.last
	if w.size = w.carried / 8; atOnce {
		w.size = max(w.size, 2*w.last)
	}
}

// Welcome is what a silo says when a session begins.
type Welcome struct {
	Cluster, Principal string
	Now                int64
	MaxMessage         int
	Past               string // an encoded Past, if the hello had one
}

// Connect begins a session with a silo. The error is a *Mismatch, unless the welcome is malformed.
func (m *Machine) Connect(w Welcome) error {
	past, err := DecodePast([]byte(w.Past)) // without it, the silo counts as one of an earlier release
	if err != nil {
		return err
	}
	era, err := m.admit(w, past)
	if err != nil {
		return err
	}
	if m.meta.contact != 0 && m.meta.contact < w.Now-oldTime {
		m.meta.away = m.last
	}
	m.discardOthers(w.Principal)
	m.Discard(func(l *Leftover) bool { return w.Now-l.Since > int64(m.config.Keep) })
	m.meta.cluster, m.meta.principal, m.meta.maxMessage = w.Cluster, w.Principal, w.MaxMessage
	now := m.readClock()
	m.setClock(w.Now, w.Now-now)
	m.storeMeta()
	m.silo, m.out.Moved = &link{
		fetches: map[uint64][]*variable{}, awake: w.Now, retry: true, pace: pace{turns: m.turns, hurried: m.turns},
		timing: timing{asked: now}, era: era, can: past.Can, ageing: ageing{horizons: map[uint64]int64{}},
	}, true
	m.requeue()
	m.prepareOld()
	for _, v := range m.sorted() {
		for _, e := range v.log {
			e.exposed = true // a copy of the store may have been online meanwhile
		}
		if v.denied == ErrDropped.Error() {
			_ = m.Borrow(v.id) // the silos may declare it again. Without room, the next read asks
		}
		m.Refresh(v.id)
	}
	for _, p := range m.prefixes {
		m.follow(p)
	}
	return nil
}

// Disconnect ends the session with the silo.
func (m *Machine) Disconnect() {
	if m.silo == nil {
		return
	}
	m.stayAwake()
	m.confirm()
	m.meta.contact = m.silo.awake
	m.storeMeta()
	m.silo, m.out.Moved = nil, true
	for _, v := range m.sorted() {
		v.stale = v.stale || v.fetch != 0 // a part of it may be staged
		v.fetch, v.queued, v.paused, v.dormant = 0, false, false, false
		m.setWaits(v, "")
		m.turnToPeers(v)
	}
	m.retryArrivals()
}

// stayAwake notes that the session has lasted until now. A device that has slept does not know that until the silo speaks.
func (m *Machine) stayAwake() {
	if now := m.Now(); now-m.silo.awake < sleepTime {
		m.silo.awake = now
	}
}

// calm says whether the silo is about to answer for the changes of a variable.
func (m *Machine) calm(v *variable) bool {
	return m.silo != nil && m.silo.stalled == "" && v.waits == "" && !m.behindGroup(v)
}

// stall notes that hand-ins are not answered.
func (m *Machine) stall(why string) {
	before := m.silo.stalled
	if m.silo.stalled = why; before != "" {
		return
	}
	m.out.Moved = true
	for _, v := range m.sorted() {
		m.turnToPeers(v)
	}
}

// handIn sends the oldest changes that have no answer.
func (m *Machine) handIn() {
	for len(m.queue) > 0 && !m.queued(m.queue[0]) {
		m.queue[0], m.queue = nil, m.queue[1:]
	}
	m.barrier() // it lets go of what has an answer
	if m.pending+len(m.drafts) == 0 && m.meta.open != m.opening.Born {
		m.meta.open, m.meta.openings = m.opening.Born, 1
		m.storeMeta()
	}
	l := m.silo
	if l == nil || l.handing != nil || l.failed && l.sent == m.ticks || l.renewing && len(m.drafts) > 0 {
		return
	}
	if l.renewing {
		m.renew()
	}
	if m.gather(); l.handing == nil {
		return
	}
	h := &commit.HandIn{Device: m.opening.Device, Open: min(m.meta.open, m.opening.Born), Shared: m.config.Peers}
	h.Changes = make([]commit.Change, len(l.handing))
	for i, e := range l.handing {
		v := m.variables[e.Variable]
		if h.Changes[i] = e.Change; e.own && v.lattice == nil {
			h.Changes[i].Refusal = commit.CauseWithdrawn // it is not to wait for a silo that declares the variable
		}
		if m.friends != nil {
			h.Changes[i].Op = m.friends.forSilo(v, e.Op)
		}
		if m.earlyBy(e) > longestWait {
			MakeVoid(&h.Changes[i])
		}
		if v.sure = m.current(v); v.sure {
			v.early, v.staged = v.fewer(append(v.early, v.staged...)), nil
		}
	}
	needs := func(oldest []*entry) { // a peer may have brought back changes of a copy
		if i := slices.IndexFunc(oldest, func(e *entry) bool { return e.Opening.Device == h.Device }); i >= 0 {
			h.Open = min(h.Open, oldest[i].Opening.Born)
		}
	}
	needs(m.queue)
	needs(m.drafts)
	for _, v := range m.parked {
		needs(v.log)
	}
	if of := l.handing[0].Opening.Device; l.probing && of != h.Device {
		h.Device, h.Open = of, 0 // the answer has the tombstone of that one
	}
	l.sent, l.failed, l.device = m.ticks, false, h.Device
	l.pace.used++
	m.send(Silo, Message{HandIn: h, AskTombstone: l.probing})
}

// gather chooses the changes of the next hand-in. The queue and the parked variables take turns.
func (m *Machine) gather() {
	l := m.silo
	l.window.last, l.probing = 0, false
	limit := min(max(l.window.size, leastWindow), batchBytes, m.meta.maxMessage)
	var inserts inserting
	take := func(e *entry) bool {
		switch n := len(l.handing); {
		case n > 0 && e.Group.Follows(l.handing[n-1].Group):
		case m.heldUp(e), m.awaitsDate(e):
			return false
		case n == 0:
			l.probing = l.doubts(e)
		case m.buildsOnOthers(e, inserts) && !m.config.faults.hastyEdits.On():
			return false
		default:
			if changes, bytes := m.unit(e); n+changes > MaxChanges || l.window.last+bytes > limit || l.probing || l.doubts(e) {
				return false
			}
		}
		inserts.add(e.Sequence(), m.footprints(&e.Change))
		m.noteAhead(e, 0)
		e.exposed = true
		l.handing, l.window.last = append(l.handing, e), l.window.last+e.Size()
		return true
	}
	if m.inquire(take); l.handing != nil {
		return
	}
	for range 2 {
		if l.fromParked = !l.fromParked; l.fromParked {
			m.fromParked(take)
		} else {
			m.fromQueue(take)
		}
		if l.handing != nil {
			return
		}
	}
	m.fromBarrier(take)
}

func (m *Machine) wantFetch(v *variable) {
	if m.silo != nil && v.stale && !v.queued && !v.paused && v.fetch == 0 {
		v.queued, m.silo.wanted = true, append(m.silo.wanted, v)
	}
}

// fetch asks for the variables that are stale.
func (m *Machine) fetch() {
	for l := m.silo; l != nil && len(l.wanted) > 0 && len(l.fetches) < MaxFetches; {
		m.fetches++
		f := &Fetch{Number: m.fetches, After: max(m.meta.pos, m.meta.cut)}
		for size := 0; len(l.wanted) > 0 && len(f.Wants) < MaxWants && size < batchBytes; l.wanted = l.wanted[1:] {
			v := l.wanted[0]
			if v.queued = false; !v.stale {
				continue
			}
			v.stale, v.sure, v.fetch = false, false, f.Number
			v.created, v.dormant = v.unborn(), false
			f.Wants, l.fetches[f.Number] = append(f.Wants, m.siloWant(v)), append(l.fetches[f.Number], v)
			size += len(f.Wants[len(f.Wants)-1].Digest)
		}
		if len(f.Wants) > 0 {
			m.send(Silo, Message{Fetch: f})
		}
	}
}

// want asks for what a state lacks, which may be nil.
func (v *variable) want(state wire.Copyable) Want {
	if state == nil || state.Hash() == 0 {
		return Want{Variable: v.id}
	}
	return Want{Variable: v.id, Hash: state.Hash(), Digest: state.FineDigest()}
}

// fromSilo takes a message of the silo.
func (m *Machine) fromSilo(message Message) {
	if m.friends != nil {
		m.friends.heard(message)
	}
	l := m.silo
	if message.Now != 0 {
		m.told(message.Now)
	}
	l.awake = m.Now()
	m.takeMarks(Silo, message.Past)
	if cut := message.Cut; cut != nil {
		l.cut = cut.Position
		m.noteGrouped(cut.Grouped)
	}
	var pieces []commit.Delta
	for _, d := range message.Deltas {
		m.regain(d.Variable)
		if v := m.variables[d.Variable]; v != nil && v.asked {
			if message.Cut == nil && v.fetch == 0 && l.cut != 0 { // of a fetch from before a release, and perhaps of a later cut
				m.Refresh(v.id)
			}
			if m.stage(v, d.Bytes); v.fetch != 0 && v.complete {
				pieces = append(pieces, d)
			}
			m.settle(v)
		}
	}
	if message.Handed != nil {
		m.handed(message.Handed, message.Tombstone)
	}
	if message.Failed != "" {
		l.handing, l.sent, l.failed = nil, m.ticks, true
		m.stall(message.Failed)
	}
	if message.Fetched != nil {
		m.fetched(message.Fetched)
	}
	for _, d := range pieces { // most fetches are one message, and are in their bases by now
		if v := m.variables[d.Variable]; v != nil && len(v.staged) > 0 {
			m.storePiece(v, d.Bytes)
		}
	}
	for _, id := range message.Stale {
		m.regain(id)
		m.Refresh(id)
	}
	for _, p := range message.Revoked {
		if v := m.variables[p.Variable]; v != nil && v.asked {
			m.release(v, cmp.Or(p.Reason, "the silo has refused it"))
		}
	}
	if message.Confirmed {
		m.confirm()
	}
	if message.Listed != nil {
		m.listed(message.Listed, true)
	}
	m.followCut() // before more is asked for
	if message.Confirmed || message.Handed != nil && message.Handed.Pos != 0 {
		m.askForNew()
	}
}

// stage keeps a delta of the silo until it may be shown. A base that has not arrived shows nothing, and takes it at once: a
// transfer that is cut off continues.
func (m *Machine) stage(v *variable, delta []byte) {
	if !v.complete && !v.arrived {
		m.joinBase(v, delta)
		v.rebuild()
		return
	}
	v.staged = v.fewer(append(v.staged, delta))
}

// fewer joins staged deltas into one, if they are many.
func (v *variable) fewer(deltas [][]byte) [][]byte {
	if len(deltas) <= maxStaged || v.fetch != 0 {
		return deltas
	}
	sum, err := v.sum(deltas)
	v.broken = cmp.Or(err, v.broken)
	return [][]byte{sum}
}

func (m *Machine) fetched(f *Fetched) {
	problems := map[wire.ID]Problem{}
	for _, p := range f.Problems {
		problems[p.Variable] = p
	}
	for _, s := range f.Summaries {
		if v := m.variables[s.Variable]; v != nil && v.fetch == f.Number {
			v.audit.theirs = s
		}
	}
	all := m.silo.fetches[f.Number]
	delete(m.silo.fetches, f.Number)
	for _, v := range all {
		if v.fetch != f.Number { // it was released
			continue
		}
		hidden := v.complete && m.unreadable(v) != nil
		v.fetch, m.out.Moved = 0, true
		switch p, failed := problems[v.id]; {
		case p.Denied && p.Reason != wire.ErrDeleted.Error() && m.expectsRight(v, f.Number) && !m.config.faults.earlyDenial.On():
			m.awaitRight(v, f.Number)
		case p.Denied:
			m.release(v, cmp.Or(p.Reason, "the silo has refused it"))
		case failed:
			v.stale = true
			m.postpone(v, p.Reason)
		default:
			v.arrived, v.audit.differs, v.created = true, false, false
			m.setWaits(v, "")
			if m.confirmOne(v, m.Now()); hidden {
				m.changed(v)
			}
			m.wantFetch(v)
			if m.settle(v); v.barred {
				m.bar(v, false)
				m.askPeers(v)
			}
		}
	}
}

// confirm notes that the silo lets the device read all that it follows.
func (m *Machine) confirm() {
	for _, v := range m.sorted() {
		if m.current(v) {
			m.confirmOne(v, m.silo.awake)
		}
	}
}

// confirmOne stores the time only when it has moved by a hundredth of Keep.
func (m *Machine) confirmOne(v *variable, at int64) {
	v.confirmed = at
	if moved := at - v.stored.confirmed; max(moved, -moved) > int64(m.config.Keep)/100 {
		m.storeHeader(v)
	}
}

// handed takes the answer to the hand-in.
func (m *Machine) handed(h *commit.Handed, t *commit.Tombstone) {
	l := m.silo
	answers := map[commit.Sequence]*commit.Answered{}
	for i, a := range h.Sequences {
		answers[a.Sequence] = &h.Sequences[i]
	}
	handing := l.handing
	l.handing, l.stalled, m.meta.pos = nil, "", max(m.meta.pos, h.Pos)
	l.window.answered(m.ticks-l.sent <= 1)
	if l.probing && handing != nil {
		l.probed(answers[handing[0].Sequence()], t)
	}
	var touched []*entry // the first of each variable
	seen := map[wire.ID]*variable{}
	counted := map[*variable]bool{} // the ledger has counted a change of this store for the first time
	for _, e := range handing {
		a, v := answers[e.Sequence()], m.variables[e.Variable]
		if v == nil { // a peer had its receipt first
			continue
		}
		if seen[v.id] == nil {
			seen[v.id], touched = v, append(touched, e)
			m.setWaits(v, "")
		}
		switch {
		case a == nil && len(answers) > 0: // the hand-in had no room or time for it, and it keeps its place
		case a == nil:
			m.postpone(v, "")
		case a.Stop == commit.CauseLater:
			m.postpone(v, a.Reason)
		case e.inquires:
			v.inquired(e, a)
		case a.Stop == commit.CauseForgotten && l.mayRenew(e):
		default:
			m.answer(v, e, a)
			counted[v] = counted[v] || e.own && a.Before < e.Number && e.Number <= a.Receipt.Count
		}
	}
	for _, d := range h.Deltas {
		switch v := m.variables[d.Variable]; {
		case v == nil || !v.asked:
		case len(d.Bytes) == 0:
			v.stale = true
		case v.sure:
			v.early = append(v.early, d.Bytes)
		default:
			m.stage(v, d.Bytes)
		}
	}
	if l.device == m.opening.Device && h.Newest > m.opening.Born {
		m.reopen(true)
	}
	m.storeMeta()
	sort.Slice(touched, func(i, j int) bool { return touched[i].place < touched[j].place })
	for _, e := range touched {
		v := seen[e.Variable]
		m.wantFetch(v)
		if m.settle(v); counted[v] {
			m.settlePart(v)
		}
		if v.asked && len(v.answered) > 0 {
			m.storeHeader(v)
		}
	}
	for _, e := range handing {
		m.storeAnswer(e)
	}
}

// answer notes what became of one change.
func (m *Machine) answer(v *variable, e *entry, a *commit.Answered) {
	if !e.done {
		m.conclude(e, &a.Receipt)
	}
	m.explainGap(e, a)
	if a.Stop != 0 && (e.Number > a.Receipt.Count || e.Number <= a.Before) {
		e.done, e.Refusal, e.Reason = true, a.Stop, a.Reason                     // it is not known where two sequences of one name have parted
		if a.Stop != commit.CauseForgotten || e.Opening.Name == m.opening.Name { // the rest of an old one may get new names
			m.forsake(e)
		}
		if a.Stop == commit.CauseDenied || a.Stop == commit.CauseInvalid {
			m.refuseRest(v, e)
		}
	}
	merge(&v.answered, Receipt{e.Opening.Name, a.Receipt, e.Number - 1})
	if v.asked && (e.Number <= a.Before || a.Stop != 0) {
		v.stale = true // what was applied before is not among the deltas
	}
}
