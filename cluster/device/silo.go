package device

import (
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file begins and ends sessions with a silo, and passes each field of the silo's messages to the component that it concerns.
//
// See doc.go for the terms that this file uses.

const (
	// MaxChanges bounds the changes of one push, and MaxWants the variables of one fetch.
	MaxChanges, MaxWants = 512, 256
	// batchBytes is the size at which no more changes or digests are added to a message.
	batchBytes = 256 << 10
	// stallTicks is how long a push may take before its changes are sent to peers. retryTicks is the interval at which requests
	// that the silo could not serve are retried.
	stallTicks, retryTicks = 4, 4
)

// Welcome is what a silo sends when a session begins.
type Welcome struct {
	Cluster, Principal string
	Now                int64
	MaxMessage         int
	Past               string // an encoded Past, if the device's first message (its hello) had one
}

// Connect begins a session with a silo. The error is a *Mismatch, unless the welcome is malformed.
func (m *Machine) Connect(w Welcome) error {
	past, err := DecodePast([]byte(w.Past)) // a silo that sends no Past is treated as an earlier release
	if err != nil {
		return err
	}

	epoch, err := m.history.admit(w, past)
	if err != nil {
		return err
	}

	m.expiryState.noteAbsence(w.Now)
	m.leftovers.discardOthers(w.Principal)
	m.leftovers.discard(func(l *Leftover) bool { return w.Now-l.Since > int64(m.config.Keep) })
	m.history.join(w)
	now := m.clock.read()
	m.setClock(w.Now, w.Now-now)
	m.meta.store()
	m.silo.begin(epoch, past.Can, w.Now)
	m.clock.beginSession(now)
	m.resetSession()
	m.queue.retryParked()
	m.queue.requeue()
	m.expiryState.beginSession()

	for _, v := range m.vars.sorted() {
		for _, e := range v.log {
			e.maybeApplied = true // a copy of the store may have been online meanwhile
		}

		if v.denied == ErrDropped.Error() {
			_ = m.holds.holdForRead(v.id) // the silos may declare it again; if the device is at capacity, the next read requests it
		}

		m.fetcher.refresh(v.id)
	}

	for _, p := range m.ranges.all {
		m.ranges.follow(p)
	}

	return nil
}

// Disconnect ends the session with the silo.
func (m *Machine) Disconnect() {
	if !m.silo.online() {
		return
	}

	m.silo.noteAlive()
	m.markSubscribedAuthorized()
	m.clock.endSession(m.silo.aliveAt)
	m.silo.end()
	m.resetSession()

	for _, v := range m.vars.sorted() {
		v.endSession()
		m.vars.setWaitReason(v, "")
		m.peerInput.exchangeWithPeers(v)
	}

	m.peerInput.retryUpdates()
}

// resetSession makes the components forget their per-session state.
func (m *Machine) resetSession() {
	m.fetcher.reset()
	m.cuts.reset()
	m.expiryState.reset()
	m.pusher.reset()
}

// fromSilo handles a message from the silo.
func (m *Machine) fromSilo(message Message) {
	if m.friends != nil {
		m.friends.bases.received(message)
	}

	if message.Now != 0 {
		if offset, valid := m.clock.handleTimeAnswer(message.Now); valid {
			m.setClock(message.Now, offset)
		}
	}

	m.silo.received()
	m.history.recordMarks(Silo, message.Past)
	if cut := message.Cut; cut != nil {
		m.cuts.noteSilo(cut.Position)
		m.bases.noteGrouped(cut.Grouped)
	}

	// Deltas of a fetch that is in flight are stored below, if they are still staged then; see fetch_chunks.go.
	var chunks []commit.Delta
	for _, d := range message.Deltas {
		m.holds.holdAgain(d.Variable)
		if v := m.vars.byID[d.Variable]; v != nil && v.requested {
			// In a cluster with groups, deltas without a Cut belong to a fetch. If v has no fetch in flight, they belong to a
			// fetch from before v was released, and perhaps to a later cut. So fetch v again before they are merged.
			if message.Cut == nil && v.fetch == 0 && m.cuts.siloCut != 0 {
				m.fetcher.refresh(v.id)
			}

			m.bases.stage(v, d.Bytes)
			if v.fetch != 0 && v.complete {
				chunks = append(chunks, d)
			}

			m.bases.mergeStaged(v)
		}
	}

	if message.Handed != nil { // the answer to a push
		m.pusher.handleAnswer(message.Handed, message.Tombstone)
	}
	if message.Failed != "" {
		m.pusher.fail(message.Failed)
	}
	if message.Fetched != nil {
		m.handleFetched(message.Fetched)
	}

	for _, d := range chunks { // most fetches are one message, and are in their bases by now
		if v := m.vars.byID[d.Variable]; v != nil && len(v.staged) > 0 {
			m.vars.storeChunk(v, d.Bytes)
		}
	}

	for _, id := range message.Stale {
		m.holds.holdAgain(id)
		m.fetcher.refresh(id)
	}

	for _, p := range message.Revoked {
		if v := m.vars.byID[p.Variable]; v != nil && v.requested {
			m.holds.handleDenial(v, p.Reason, 0)
		}
	}

	if message.Confirmed {
		m.markSubscribedAuthorized()
	}
	if message.Listed != nil {
		m.ranges.handleListed(message.Listed, true, m.holds.holdForRead)
	}

	m.bases.followCut() // before anything more is requested

	// Permission to read a variable that was created here may have been granted (hold_create.go).
	if message.Confirmed || message.Handed != nil && message.Handed.Pos != 0 {
		m.ranges.retryCreated()
	}
}

// handleFetched handles the end of a fetch.
func (m *Machine) handleFetched(f *Fetched) {
	problems := map[wire.ID]Problem{}
	for _, p := range f.Problems {
		problems[p.Variable] = p
	}

	for _, s := range f.Summaries {
		if v := m.vars.byID[s.Variable]; v != nil && v.fetch == f.Number {
			v.audit.summary = s
		}
	}

	for _, v := range m.fetcher.finish(f.Number) {
		if v.fetch != f.Number { // it was released
			continue
		}

		// A base whose last authorization is older than Config.Keep can be read again after this fetch, even if it has not changed.
		wasUnreadable := v.complete && m.visibleState.unreadable(v) != nil
		v.fetch = 0
		m.out.wake()

		switch p, failed := problems[v.id]; {
		case p.Denied && p.Reason != wire.ErrDeleted.Error() && m.expectsPermission(v, f.Number) && !m.config.faults.earlyDenial.On():
			m.fetcher.awaitPermission(v, f.Number)
		case p.Denied:
			m.holds.handleDenial(v, p.Reason, f.Number)
		case failed:
			v.stale = true
			m.pusher.postpone(v, p.Reason)
		default:
			v.fetchEnded = true
			v.audit.differs = false
			v.created = false
			v.denied = ""
			m.vars.setWaitReason(v, "")
			m.vars.markAuthorized(v, m.clock.now())

			if wasUnreadable {
				m.out.changed(v)
			}

			m.fetcher.enqueue(v)
			m.bases.mergeStaged(v)
			if v.accessDenied {
				m.vars.setAccessDenied(v, false)
				m.peers.askAll(v)
			}
		}
	}
}

// markSubscribedAuthorized records that the silo lets the device read all variables whose deltas it sends (session.isSubscribed).
func (m *Machine) markSubscribedAuthorized() {
	for _, v := range m.vars.sorted() {
		if m.silo.isSubscribed(v) {
			m.vars.markAuthorized(v, m.silo.aliveAt)
		}
	}
}

// Current reports whether the base of a variable has been compared with a silo's replica in this session, and receives that
// replica's deltas.
func (m *Machine) Current(id wire.ID) bool {
	v := m.vars.byID[id]
	return v != nil && (m.silo.isSubscribed(v) && !v.fetchEnded || v.awaitsPermission)
}

// Postponed reports whether the silo could not serve a variable when it was last asked.
func (m *Machine) Postponed(id wire.ID) bool {
	return m.vars.byID[id] != nil && m.cuts.missingReason(m.vars.byID[id]) != ""
}
