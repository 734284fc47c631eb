package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file repairs single variables that may differ from a neighbour's. An anti-entropy pass marks them as dirty. So does an
// overflow of the window, the unacknowledged part of the ordered stream of deltas to that neighbour.
//
//  1. sendDue calls advanceRepair, which sends their digests in a request.
//  2. The neighbour answers each with the delta that this node lacks, and with its own digest (onDigests).
//  3. This node joins that delta, and puts what the neighbour lacks into its stream (onAnswer).
//
// Both sides leave out the deltas that the streams carry anyway (collectInFlight, missingDelta). So requests and answers include
// their sender's stream positions, and announceAll first moves waiting announcements (ids of deltas: see broadcast.go) into the
// stream. An answer that has omitted something has answers.omitsInFlight set. A delta that is too large for a message is left to
// the host: see Large.

const (
	// maxDirty bounds the dirty variables of a neighbour. Beyond it the set is dropped, and a pass over everything begins.
	maxDirty = 1 << 16
	// passPauseThreshold is the number of dirty variables beyond which a pass waits for their repair.
	passPauseThreshold = 1 << 12
)

// repair is the state of the repairs with one neighbour.
type repair struct {
	dirty        dirtySet
	openRequests []*digestRequest // at most maxInFlight
	unrepaired   map[wire.ID]bool // variables that cannot be repaired, or that the neighbour's host has yet to send

	transferring map[wire.ID]bool // variables that this node's host is sending: after Large, and before Brought reports the transfer as done
	inTransit    fifo[recheck]    // variables that the neighbour's host is sending

	windowDropped bool // the stream's window overflowed and was dropped, and the repair of its variables is in progress

	caughtUpTicket uint64 // the sequence number (Log.Ticket) of the last delta that the last complete pass fetched
}

func newRepair() repair {
	return repair{dirty: dirtySet{in: map[*entry]bool{}}, unrepaired: map[wire.ID]bool{}, transferring: map[wire.ID]bool{}}
}

// recheck is a variable that is checked again at a given time.
type recheck struct {
	entry *entry
	at    time.Duration
}

// dirtySet is a queue without duplicates.
type dirtySet struct {
	queue fifo[*entry]
	in    map[*entry]bool
}

func (d *dirtySet) len() int          { return d.queue.len() }
func (d *dirtySet) has(e *entry) bool { return d.in[e] }
func (d *dirtySet) pop() *entry {
	e := d.queue.pop()
	delete(d.in, e)
	return e
}
func (d *dirtySet) clear() {
	d.queue.clear()
	clear(d.in)
}
func (d *dirtySet) add(e *entry) {
	if !d.in[e] {
		d.in[e] = true
		d.queue.push(e)
	}
}

// digestRequest is a digests message that has not been answered yet.
type digestRequest struct {
	id        uint64
	variables []*entry
	sentAt    time.Duration
	wait      time.Duration
}

// markDirty records that a variable differs from the neighbour's, or may differ.
func (m *Machine) markDirty(p *peer, e *entry) {
	m.touch(p)
	if p.dirty.len() >= maxDirty && !p.dirty.has(e) {
		p.dirty.clear()
		p.pass = pass{wanted: true, at: m.now}
		return
	}

	p.dirty.add(e)
}

// advanceRepair repeats requests that have waited for too long and sends new ones, as long as the window has capacity for the deltas
// that the answers will add.
func (m *Machine) advanceRepair(p *peer) {
	for p.inTransit.len() > 0 && p.inTransit.first().at <= m.now {
		m.markDirty(p, p.inTransit.pop().entry)
	}

	p.openRequests = slices.DeleteFunc(p.openRequests, func(q *digestRequest) bool {
		if m.now-q.sentAt >= q.wait {
			q.sentAt, q.wait = m.now, backoff.Next(q.wait, maxBackoff*m.cfg.Retry)
			m.ask(p, q)
		}
		return len(q.variables) == 0
	})

	for len(p.openRequests) < maxInFlight && p.dirty.len() > 0 && p.bytes <= m.cfg.Window/2 {
		m.requests++
		q := &digestRequest{id: m.requests, sentAt: m.now, wait: m.cfg.Retry}
		m.ask(p, q)

		if len(q.variables) > 0 {
			p.openRequests = append(p.openRequests, q)
		}
	}

	if p.dirty.len() > 0 || len(p.openRequests) > 0 {
		return
	}

	// The variables of a dropped window are repaired. An end marker, which is an empty frame, tells the neighbour so.
	if p.windowDropped {
		p.windowDropped = false
		m.append(p, frame{})
	}

	m.finishPass(p)
}

// ask sends a request. A repeated request names its variables again, and a new one takes dirty variables. Those that cannot be
// asked about are left out of q.variables.
func (m *Machine) ask(p *peer, q *digestRequest) {
	d := &digests{id: q.id, at: p.streamPositions()}
	size := 0
	cannotAsk := func(e *entry) bool {
		if e.evicted || !m.shares(e, p) {
			return true
		}

		digest := e.object.Digest()
		if len(digest) > m.cfg.MaxDelta {
			m.reportFailure(e.key, p.id, &TooLargeError{Key: e.key, Peer: p.id, Size: len(digest), Limit: m.cfg.MaxDelta})
			p.unrepaired[e.key] = true
			return true
		}

		d.items = append(d.items, keyDigest{e.key, digest})
		size += len(digest) + len(e.key.Key()) + 16
		return false
	}

	if len(q.variables) > 0 {
		q.variables = slices.DeleteFunc(q.variables, cannotAsk)
	} else {
		for p.dirty.len() > 0 && size < m.cfg.MaxMessage/2 {
			if e := p.dirty.pop(); !cannotAsk(e) {
				q.variables = append(q.variables, e)
			}
		}
	}

	if len(d.items) > 0 {
		m.send(p, message{digests: d})
	}
}

// onDigests answers a request, for as many digests as fit into a message.
func (m *Machine) onDigests(p *peer, d *digests) {
	m.yieldToPeerPass(p)
	m.announceAll(p)
	a, inFlight := &answers{id: d.id, at: p.streamPositions()}, m.collectInFlight(p, d.at)
	size := 0
	for _, item := range d.items {
		reply, bytes := m.answer(p, item, inFlight)
		size += bytes
		if size > m.cfg.MaxMessage && len(a.items) > 0 {
			break
		}

		a.items = append(a.items, reply)
		a.omitsInFlight = a.omitsInFlight || len(inFlight[item.key]) > 0
	}

	m.send(p, message{answers: a})
}

// answer returns the answer to one digest, and its approximate size in bytes.
func (m *Machine) answer(p *peer, item keyDigest, inFlight inFlightDeltas) (answer, int) {
	reply := answer{key: item.key}
	size := len(item.key.Key()) + 16
	e := m.existingEntry(item.key, p.id)
	switch {
	case e == nil:
		reply.refused = !m.cfg.Shares(item.key, p.id)
		return reply, size // this side does not have the variable
	case !m.shares(e, p):
		reply.refused = true
		return reply, size
	}

	var delta []byte
	var err error
	reply.inTransit = p.transferring[e.key]
	if !reply.inTransit {
		delta, err = m.missingDelta(e, item.digest, inFlight)
	}

	if err != nil {
		m.reportFailure(e.key, p.id, &ObjectError{Key: e.key, Peer: p.id, Op: "since", Err: err})
		reply.refused = true
		return reply, size
	}

	reply.digest = e.object.Digest()
	if len(reply.digest) > m.cfg.MaxDelta {
		m.reportFailure(e.key, p.id, &TooLargeError{Key: e.key, Peer: p.id, Size: len(reply.digest), Limit: m.cfg.MaxDelta})
		reply.digest = nil
		reply.refused = true
		return reply, size
	}

	if m.fitsInMessage(p, e.key, len(delta)) {
		reply.delta = delta
	} else {
		reply.inTransit = true
	}

	return reply, size + len(reply.delta) + len(reply.digest)
}

// onAnswers joins what this side lacked, and puts into the stream what the other side lacks.
func (m *Machine) onAnswers(p *peer, a *answers) {
	i := slices.IndexFunc(p.openRequests, func(q *digestRequest) bool { return q.id == a.id })
	if i < 0 {
		return
	}

	q := p.openRequests[i]
	unanswered := make(map[wire.ID]*entry, len(q.variables))
	for _, e := range q.variables {
		unanswered[e.key] = e
	}

	m.announceAll(p)
	askedCount, inFlight := len(unanswered), m.collectInFlight(p, a.at)

	// The neighbour has omitted deltas that its stream carries. Synced must wait for that stream up to this position.
	if a.omitsInFlight && !p.pass.complete && (a.at.outbound.stream != p.syncPoint.stream || a.at.outbound.number > p.syncPoint.number) {
		p.syncPoint = a.at.outbound
	}

	for _, item := range a.items {
		if e := unanswered[item.key]; e != nil {
			delete(unanswered, item.key)
			if !e.evicted {
				m.onAnswer(p, e, item, inFlight)
			}
		}
	}

	// unanswered now holds the variables without an answer. If some variables were answered, the others did not fit, and become
	// dirty again.
	if len(unanswered) == askedCount {
		return // asked again when the wait is over
	}

	p.openRequests = slices.Delete(p.openRequests, i, i+1)
	for _, e := range q.variables {
		if unanswered[e.key] != nil {
			m.markDirty(p, e)
		}
	}
}

// onAnswer handles the answer about one variable. item.inTransit means that the neighbour's host sends the delta in chunks: the
// variable counts as unrepaired until a later request finds it equal. item.tooLarge comes from builds that cannot send chunks.
// item.refused means that the neighbour cannot compare the variable, so its digest is meaningless.
func (m *Machine) onAnswer(p *peer, e *entry, item answer, inFlight inFlightDeltas) {
	delete(p.unrepaired, e.key)
	if item.tooLarge > 0 {
		m.reportFailure(e.key, p.id, &TooLargeError{Key: e.key, Peer: m.cfg.Self, Size: int(min(item.tooLarge, 1<<40)), Limit: m.cfg.MaxDelta})
		p.unrepaired[e.key] = true
	}

	if item.inTransit {
		p.unrepaired[e.key] = true
		p.inTransit.push(recheck{e, m.now + maxBackoff*m.cfg.Retry})
	}

	if item.refused {
		return
	}

	if len(item.delta) > 0 {
		m.join(p, e, frame{key: e.key, delta: item.delta}, false)
	}

	delta, err := m.missingDelta(e, item.digest, inFlight)
	if err != nil {
		m.reportFailure(e.key, p.id, &ObjectError{Key: e.key, Peer: p.id, Op: "since", Err: err})
		p.unrepaired[e.key] = true
		return
	}

	if len(delta) == 0 {
		return
	}

	// If the delta is too large, fitsInMessage asks the host to send it.
	if !m.fitsInMessage(p, e.key, len(delta)) {
		return
	}

	f := frame{key: e.key, delta: delta}
	if p.bytes > 0 && p.bytes+f.size() > m.cfg.Window {
		m.markDirty(p, e) // asked again when the window has drained
		return
	}

	m.append(p, f)
}
