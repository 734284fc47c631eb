package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// This file is the reliable stream of novelties to and from each neighbour, over messages that may be lost or reordered. The
// sender numbers its frames and keeps them in a window (push), sends and repeats them (pump), and drops them when they are
// acknowledged (onAck). The receiver joins frames in order (onBatch), and acknowledges them only when the host has logged
// them (releaseAcks). A window that overflows is dropped, and its variables are repaired instead (collapse).

// maxFlight is the number of messages of a stream, and of questions, that may be without an answer. While
// a stream has so many, novelties gather and go out together: this is what makes batches under load.
const maxFlight = 4

// A message that was overtaken counts as lost after Config.Retry/reorderPart.
const reorderPart = 20

// maxBackoff is the longest wait for a silent neighbour, in units of Config.Retry.
const maxBackoff = 16

// peer is a neighbour. All fields but id, up and touched belong to one incarnation of it, and begin resets them.
type peer struct {
	id          machine.NodeID
	incarnation machine.Incarnation
	up          bool
	touched     bool

	tag       uint64 // of its incarnation
	trees     bool   // its build knows trees, as its messages say
	note      note   // what the next Tick sends it
	announced uint64 // the announcements of Machine.held below this number are in its stream already

	reach reach  // how far it has said that it is in the common log
	told  uint64 // the position in that log that this node has last told it

	// The stream to it: window holds the frames base to next-1, of which those below sent have been sent.
	stream           uint64
	window           fifo[frame]
	base, sent, next uint64
	bytes            int
	urgent           uint64        // frames below this are sent at once
	gathers          time.Duration // until when the other frames, which are spare, wait
	flight           fifo[uint64]  // the end of each message that was sent and not acknowledged
	waitingSince     time.Duration // when it last acknowledged something, or was first sent something
	wait             time.Duration // before sending again
	given            recentFrames  // the last frames that it has acknowledged
	lastResent       uint64        // the last number that was sent again because it was missing
	lagSince         time.Duration // when the window ceased to be empty, or the last acknowledgement after that

	// The stream from it: everything below expected has been joined.
	inStream, expected uint64
	gaps               []earlyBatch  // what came too early
	gapSince           time.Duration // when expected was first overtaken
	gapTold            bool          // an acknowledgement has named the missing frames
	taken              recentFrames  // the last frames that were joined
	owed               point         // its answers have left out the frames before this point, so Synced waits for them
	gapBytes           int
	awaited            fifo[awaited]
	acks               fifo[ackWait]
	durable            uint64 // the frames below it are logged here, and may be acknowledged
	ackDue             bool

	repair
	pass     pass
	passes   uint64 // passes begun so far
	differed bool   // a busy variable differed in the last complete pass; see postponed
}

// earlyBatch is a message that arrived before one that precedes it.
type earlyBatch struct {
	*batch
	size int // of the message, which its frames alias
}

// ackWait is an acknowledgement that waits for the log.
type ackWait struct{ next, ticket uint64 }

// begin starts a session with a new incarnation: nothing of what was agreed with the one before holds.
func (m *Machine) begin(p *peer, incarnation machine.Incarnation) {
	if m.hooks.trustOld.On() && p.incarnation != 0 {
		p.incarnation = incarnation
		p.up = true
		return
	}

	m.stopAwaiting(p)
	m.trees.Forget(p.id)
	m.streams++
	*p = peer{
		id: p.id, incarnation: incarnation, up: true, touched: p.touched, tag: tag(p.id, incarnation),
		stream: m.streams, base: 1, sent: 1, next: 1, wait: m.cfg.Retry,
		repair: newRepair(),
		pass:   pass{wanted: true, at: m.now},
	}

	if m.cfg.Self > p.id { // the other one begins; this one goes first only if nothing comes
		p.pass.at = m.now + passGrace*m.cfg.Retry
	}
	if m.hooks.trustOld.On() {
		p.pass = pass{complete: true}
	}
}

// resendAll repeats at once all that has no answer, since the neighbour can be reached again.
func (m *Machine) resendAll(p *peer) {
	p.sent = p.base
	p.wait = m.cfg.Retry
	p.flight.clear()

	for _, q := range p.asked {
		q.sentAt = m.now - m.cfg.Retry
		q.wait = m.cfg.Retry
	}

	if p.pass.request != 0 {
		p.pass.sentAt = m.now - m.cfg.Retry
		p.pass.wait = m.cfg.Retry
	}
}

// stalled says whether the stream to p has timed out, and nothing was acknowledged since.
func (m *Machine) stalled(p *peer) bool { return p.wait > m.cfg.Retry && p.window.len() > 0 }

// push puts a novelty into the stream to p. What overflows the window goes to repair.
func (m *Machine) push(p *peer, e *entry, f frame, spare bool) {
	if p.dirty.has(e) {
		return // the repair that is due will bring it
	}
	if !m.fits(p, e.key, len(f.delta)) {
		return
	}

	if p.bytes+f.size() > m.cfg.Window && !m.hooks.noCollapse.On() {
		m.collapse(p)
		if !m.hooks.forget.On() {
			m.markDirty(p, e)
		}
		return
	}

	// append makes all frames urgent. A spare frame may wait for others, so that is undone.
	urgent := p.urgent
	m.append(p, f)
	if spare {
		p.urgent = urgent
	}
}

// fits says whether a delta of that size may go into a message. If not, it asks the host to send the variable in pieces
// (Large).
func (m *Machine) fits(p *peer, key wire.ID, size int) bool {
	if size <= m.cfg.MaxDeltaTo(p.id) {
		return true
	}

	if !p.bringing[key] {
		p.bringing[key] = true
		m.effect(Large{key, p.id})
	}

	return false
}

func (m *Machine) append(p *peer, f frame) {
	if p.window.len() == 0 {
		p.lagSince = m.now
	}

	p.window.push(f)
	p.bytes += f.size()
	p.next++
	p.urgent = p.next
	m.touch(p)
}

// collapse drops the window, and has its variables repaired instead. The base of the next message tells the receiver not to
// wait for the dropped numbers. If nothing else is sent, that message is the mark at the end of the repair.
func (m *Machine) collapse(p *peer) {
	for p.window.len() > 0 {
		f := p.window.pop()
		if e := m.known(f.key, p.id); e != nil && !m.hooks.forget.On() {
			m.markDirty(p, e)
		}
	}

	p.window.clear()
	p.flight.clear()
	p.bytes = 0
	p.base = p.next
	p.sent = p.next
	p.collapsed = true
	m.touch(p)
}

// pump sends p all that is due: an acknowledgement, repetitions, new frames, and the questions of passes and repairs.
func (m *Machine) pump(p *peer) {
	if !p.up {
		return
	}

	p.given.expire(m.now - m.cfg.Retry)
	p.taken.expire(m.now - m.cfg.Retry)

	// Frames count as lost once later ones have waited for them a while. The acknowledgement then names them.
	lost := len(p.gaps) > 0 && m.now-p.gapSince >= m.cfg.Retry/reorderPart
	if p.ackDue || lost && !p.gapTold {
		a := &ack{stream: p.inStream, next: p.durable}
		if p.told != m.reach.pos {
			a.reach, p.told = m.reach, m.reach.pos
		}

		p.gapTold = lost
		if lost {
			a.missing, a.until = p.expected, p.gaps[0].first
			for _, g := range p.gaps {
				a.until = min(a.until, g.first)
			}
		}

		m.send(p, message{ack: a})
		p.ackDue = false
	}

	// No acknowledgement has come in time. The first timeouts only probe. Later ones send the whole window again.
	if p.flight.len() > 0 && m.now-p.waitingSince >= p.wait {
		p.lastResent = 0
		p.waitingSince = m.now
		if p.wait <= 4*m.cfg.Retry {
			// Perhaps only the acknowledgement was lost. A message without frames has the neighbour say what it lacks.
			m.sendFrames(p, p.sent, p.sent)
		} else {
			p.sent = p.base
			p.flight.clear()
		}

		p.wait = backoff.Next(p.wait, maxBackoff*m.cfg.Retry)
	}

	if m.now >= p.gathers || p.bytes >= m.cfg.MaxMessage {
		p.urgent = p.next
	}

	for p.sent < p.urgent && p.flight.len() < maxFlight {
		p.gathers = m.now + tuning.Get().SpareTime
		if p.flight.len() == 0 {
			p.waitingSince = m.now
		}

		p.sent = m.sendFrames(p, p.sent, p.next)
		p.flight.push(p.sent)
	}

	m.pumpPass(p)
	m.pumpRepair(p)
}

// sendFrames sends one message of frames from number first on, all below end, and returns the number after
// its last.
func (m *Machine) sendFrames(p *peer, first, end uint64) uint64 {
	b := &batch{stream: p.stream, base: p.base, first: first}
	size := 0
	at := first
	for ; at < end; at++ {
		f := p.window.at(int(at - p.base))
		size += f.sentSize()
		if size > m.cfg.MaxMessage && len(b.frames) > 0 {
			break
		}

		b.frames = append(b.frames, *f)
		if f.mark() {
			at++
			break
		}
	}

	m.send(p, message{batch: b})
	return at
}

func (m *Machine) onAck(p *peer, a *ack) {
	// Acknowledgements may be reordered, and have a reach only when that has changed.
	if a.pos > p.reach.pos {
		p.reach = a.reach
	}

	if a.stream != p.stream {
		return
	}

	if a.next > p.next { // one of the two has lost count: neither can be believed
		m.failed(wire.ID{}, p.id, &MessageError{From: p.id, Why: "it acknowledges what was never sent; the exchange begins anew"})
		m.begin(p, p.incarnation)
		m.touch(p)
		return
	}

	if a.next > p.base {
		for p.base < a.next {
			f := p.window.pop()
			if f.news != nil {
				m.acknowledged(f.news)
			}

			p.given.add(recentFrame{frame: f, at: point{p.stream, p.base}, when: m.now})
			p.bytes -= f.size()
			p.base++
		}

		p.sent = max(p.sent, p.base)
		for p.flight.len() > 0 && *p.flight.first() <= p.base {
			p.flight.pop()
		}

		p.waitingSince = m.now
		p.wait = m.cfg.Retry
		p.lagSince = m.now
	}

	// Send the frames that the neighbour misses, but not again for each acknowledgement that names the same gap.
	if n := a.missing; n >= p.base && n < min(a.until, p.sent) && n != p.lastResent {
		p.lastResent = n
		m.emptyCrossed(p, n, min(a.until, p.sent))
		m.sendFrames(p, n, min(a.until, p.sent))
	}
}

// onBatch joins the frames that follow those it has, keeps what came too early, and acknowledges.
func (m *Machine) onBatch(p *peer, b *batch, size int) {
	if b.stream < p.inStream {
		return
	}

	// The neighbour has begun a new stream. Nothing below its base will come.
	if b.stream > p.inStream {
		p.inStream = b.stream
		p.expected = b.base
		p.durable = b.base
		p.gaps = nil
		p.gapBytes = 0
		p.acks.clear()
		m.stopAwaiting(p)
	}

	p.ackDue = true
	if b.base > p.expected { // the sender left them to repair
		p.expected = b.base
	}
	if p.awaited.len() > 0 && b.base > p.awaited.first().number { // likewise, with its whole window
		m.stopAwaiting(p)
	}

	if b.first > p.expected {
		if len(p.gaps) == 0 {
			p.gapSince = m.now
			p.gapTold = false
		}

		known := slices.ContainsFunc(p.gaps, func(g earlyBatch) bool { return g.first == b.first && len(g.frames) >= len(b.frames) })
		if !known && p.gapBytes+size <= m.cfg.Window {
			p.gaps = append(p.gaps, earlyBatch{b, size})
			p.gapBytes += size
		}

		return
	}

	if m.take(p, b) {
		p.gapSince = m.now
		p.gapTold = false
	}

	// Take the early batches that now follow without a gap. They are in no order, so repeat until none fits.
	for progress := true; progress; {
		progress = false
		rest := p.gaps[:0]
		for _, g := range p.gaps {
			if g.first > p.expected {
				rest = append(rest, g)
				continue
			}

			p.gapBytes -= g.size
			progress = m.take(p, g.batch) || progress
		}

		clear(p.gaps[len(rest):])
		p.gaps = rest
	}

	m.queueAck(p)
	m.releaseAcks(p)
}

// queueAck plans to acknowledge the frames that are joined, once they are durable. It stops before an announcement whose
// payload has not come.
func (m *Machine) queueAck(p *peer) {
	a := ackWait{p.expected, m.ticket} // whatever of these frames was not new may still be on its way to the log
	if p.awaited.len() > 0 {
		a.next = p.awaited.first().number
	}
	if m.hooks.ackEarly.On() {
		a.ticket = 0
	}

	p.acks.push(a)
}

// take joins the frames of b that are new and says whether there were any.
func (m *Machine) take(p *peer, b *batch) bool {
	if end := b.first + uint64(len(b.frames)); end <= p.expected {
		return false
	}

	for _, f := range b.frames[p.expected-b.first:] {
		if f.mark() {
			m.onMark(p)
			p.expected++
			continue
		}

		if f.lazy {
			if !m.await(p, f.news.id) {
				return false
			}
			p.expected++
			continue
		}

		before := m.ticket
		if e := m.sharedEntry(f.key, p); e != nil {
			novelty := m.join(p, e, f, false)
			p.taken.add(recentFrame{frame{key: e.key, delta: novelty}, point{p.inStream, p.expected}, m.now, xxh3.Hash(f.delta)})
		}

		if m.hooks.noopsStall.On() && m.ticket == before {
			return true
		}

		p.expected++ // also for what brought nothing, or did not decode: the sender must not wait for it
	}

	return true
}

// releaseAcks acknowledges what is durable.
func (m *Machine) releaseAcks(p *peer) {
	if m.dropArrived(p) {
		m.queueAck(p)
	}

	for p.acks.len() > 0 && p.acks.first().ticket <= m.logged {
		p.durable = max(p.durable, p.acks.pop().next)
		p.ackDue = true
	}

	if p.ackDue {
		m.touch(p)
	}
}
