package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file repairs single variables that may differ from a neighbour's. A pass or an overflowing window marks them as
// dirty.
//
//  1. pump calls pumpRepair, which sends their digests in a question.
//  2. The neighbour answers each with the delta that this node lacks, and with its own digest (onDigests).
//  3. This node joins that delta, and puts what the neighbour lacks into its stream (onAnswer).
//
// Both sides leave out the deltas that the streams carry anyway (underWay, lacking). So questions and answers have their
// sender's standing, and announceAll first moves waiting announcements into the stream. An answer that has left something
// out says so by owes. A delta that is too large for a message is left to the host: see Large.

const (
	// maxDirty bounds the dirty variables of a neighbour. Beyond it the set is dropped, and a pass over everything begins.
	maxDirty = 1 << 16
	// passPause is the number of dirty variables beyond which a pass waits for their repair.
	passPause = 1 << 12
)

// repair is the state of the repairs with one neighbour.
type repair struct {
	dirty dirtySet
	asked []*question      // at most maxFlight
	stuck map[wire.ID]bool // variables that cannot be repaired, or that the neighbour's host has yet to send

	bringing map[wire.ID]bool // variables that this node's host is sending: after Large, and before Brought
	coming   fifo[recheck]    // variables that the neighbour's host is sending

	collapsed bool // a window was given up, and its repair is under way

	caughtUp uint64 // the ticket of the last novelty that the last complete pass brought
}

func newRepair() repair {
	return repair{dirty: dirtySet{in: map[*entry]bool{}}, stuck: map[wire.ID]bool{}, bringing: map[wire.ID]bool{}}
}

// recheck is a variable that is looked at again at a time.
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

// question is a digests message without its answer.
type question struct {
	id     uint64
	about  []*entry
	sentAt time.Duration
	wait   time.Duration
}

// markDirty notes that a variable differs from the neighbour's, or may.
func (m *Machine) markDirty(p *peer, e *entry) {
	m.touch(p)
	if p.dirty.len() >= maxDirty && !p.dirty.has(e) {
		p.dirty.clear()
		p.pass = pass{wanted: true, at: m.now}
		return
	}

	p.dirty.add(e)
}

// pumpRepair repeats questions that have waited for too long and asks new ones, as long as the window has
// room for what the answers will put into it.
func (m *Machine) pumpRepair(p *peer) {
	for p.coming.len() > 0 && p.coming.first().at <= m.now {
		m.markDirty(p, p.coming.pop().entry)
	}

	p.asked = slices.DeleteFunc(p.asked, func(q *question) bool {
		if m.now-q.sentAt >= q.wait {
			q.sentAt, q.wait = m.now, backoff.Next(q.wait, maxBackoff*m.cfg.Retry)
			m.ask(p, q)
		}
		return len(q.about) == 0
	})

	for len(p.asked) < maxFlight && p.dirty.len() > 0 && p.bytes <= m.cfg.Window/2 {
		m.requests++
		q := &question{id: m.requests, sentAt: m.now, wait: m.cfg.Retry}
		m.ask(p, q)

		if len(q.about) > 0 {
			p.asked = append(p.asked, q)
		}
	}

	if p.dirty.len() > 0 || len(p.asked) > 0 {
		return
	}

	// The variables of a dropped window are repaired. A mark tells the neighbour so.
	if p.collapsed {
		p.collapsed = false
		m.append(p, frame{})
	}

	m.finishPass(p)
}

// ask sends a question. A repeated question names its variables again, and a new one takes dirty variables. Those that
// cannot be asked about are left out of q.about.
func (m *Machine) ask(p *peer, q *question) {
	d := &digests{id: q.id, at: p.standing()}
	size := 0
	impossible := func(e *entry) bool {
		if e.gone || !m.shares(e, p) {
			return true
		}

		digest := e.object.Digest()
		if len(digest) > m.cfg.MaxDelta {
			m.failed(e.key, p.id, &TooLargeError{Key: e.key, Peer: p.id, Size: len(digest), Limit: m.cfg.MaxDelta})
			p.stuck[e.key] = true
			return true
		}

		d.items = append(d.items, keyDigest{e.key, digest})
		size += len(digest) + len(e.key.Key()) + 16
		return false
	}

	if len(q.about) > 0 {
		q.about = slices.DeleteFunc(q.about, impossible)
	} else {
		for p.dirty.len() > 0 && size < m.cfg.MaxMessage/2 {
			if e := p.dirty.pop(); !impossible(e) {
				q.about = append(q.about, e)
			}
		}
	}

	if len(d.items) > 0 {
		m.send(p, message{digests: d})
	}
}

// onDigests answers a question, as far as a message takes it.
func (m *Machine) onDigests(p *peer, d *digests) {
	m.serving(p)
	m.announceAll(p)
	a, u := &answers{id: d.id, at: p.standing()}, m.underWay(p, d.at)
	size := 0
	for _, item := range d.items {
		one, bytes := m.answer(p, item, u)
		size += bytes
		if size > m.cfg.MaxMessage && len(a.items) > 0 {
			break
		}

		a.items = append(a.items, one)
		a.owes = a.owes || len(u[item.key]) > 0
	}

	m.send(p, message{answers: a})
}

// answer returns the answer to one digest, and about its size in bytes.
func (m *Machine) answer(p *peer, item keyDigest, u underWay) (answer, int) {
	one := answer{key: item.key}
	size := len(item.key.Key()) + 16
	e := m.known(item.key, p.id)
	switch {
	case e == nil:
		one.refused = !m.cfg.Shares(item.key, p.id)
		return one, size // this side has nothing and knows nothing
	case !m.shares(e, p):
		one.refused = true
		return one, size
	}

	var delta []byte
	var err error
	one.coming = p.bringing[e.key]
	if !one.coming {
		delta, err = m.lacking(e, item.digest, u)
	}

	if err != nil {
		m.failed(e.key, p.id, &ObjectError{Key: e.key, Peer: p.id, Op: "since", Err: err})
		one.refused = true
		return one, size
	}

	one.digest = e.object.Digest()
	if len(one.digest) > m.cfg.MaxDelta {
		m.failed(e.key, p.id, &TooLargeError{Key: e.key, Peer: p.id, Size: len(one.digest), Limit: m.cfg.MaxDelta})
		one.digest = nil
		one.refused = true
		return one, size
	}

	if m.fits(p, e.key, len(delta)) {
		one.delta = delta
	} else {
		one.coming = true
	}

	return one, size + len(one.delta) + len(one.digest)
}

// onAnswers joins what this side lacked, and puts into the stream what the other side lacks.
func (m *Machine) onAnswers(p *peer, a *answers) {
	at := slices.IndexFunc(p.asked, func(q *question) bool { return q.id == a.id })
	if at < 0 {
		return
	}

	q := p.asked[at]
	open := make(map[wire.ID]*entry, len(q.about))
	for _, e := range q.about {
		open[e.key] = e
	}

	m.announceAll(p)
	before, u := len(open), m.underWay(p, a.at)

	// The neighbour has left out what its stream brings. Synced must wait for that stream up to this point.
	if a.owes && !p.pass.complete && (a.at.gives.stream != p.owed.stream || a.at.gives.number > p.owed.number) {
		p.owed = a.at.gives
	}

	for _, item := range a.items {
		if e := open[item.key]; e != nil {
			delete(open, item.key)
			if !e.gone {
				m.onAnswer(p, e, item, u)
			}
		}
	}

	// open now has the variables without an answer. If some had one, the others did not fit, and become dirty again.
	if len(open) == before {
		return // asked again when the wait is over
	}

	p.asked = slices.Delete(p.asked, at, at+1)
	for _, e := range q.about {
		if open[e.key] != nil {
			m.markDirty(p, e)
		}
	}
}

// onAnswer takes the answer about one variable. item.coming says that the neighbour's host sends the delta in pieces: the
// variable is stuck until a later question finds it equal. item.tooLarge comes from builds that send no pieces. item.refused
// says that the neighbour cannot compare the variable, so its digest means nothing.
func (m *Machine) onAnswer(p *peer, e *entry, item answer, u underWay) {
	delete(p.stuck, e.key)
	if item.tooLarge > 0 {
		m.failed(e.key, p.id, &TooLargeError{Key: e.key, Peer: m.cfg.Self, Size: int(min(item.tooLarge, 1<<40)), Limit: m.cfg.MaxDelta})
		p.stuck[e.key] = true
	}

	if item.coming {
		p.stuck[e.key] = true
		p.coming.push(recheck{e, m.now + maxBackoff*m.cfg.Retry})
	}

	if item.refused {
		return
	}

	if len(item.delta) > 0 {
		m.join(p, e, frame{key: e.key, delta: item.delta}, false)
	}

	lacking, err := m.lacking(e, item.digest, u)
	if err != nil {
		m.failed(e.key, p.id, &ObjectError{Key: e.key, Peer: p.id, Op: "since", Err: err})
		p.stuck[e.key] = true
		return
	}

	if len(lacking) == 0 {
		return
	}

	// If the delta is too large, fits asks the host to send it.
	if !m.fits(p, e.key, len(lacking)) {
		return
	}

	f := frame{key: e.key, delta: lacking}
	if p.bytes > 0 && p.bytes+f.size() > m.cfg.Window {
		m.markDirty(p, e) // asked again when the window has drained
		return
	}

	m.append(p, f)
}
