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
// sender numbers its frames and keeps them in a window (push), sends and retransmits them (sendDue), and drops them when they are
// acknowledged (onAck). The receiver joins frames in order (onBatch), and acknowledges them only when the host has logged them
// (releaseAcks). A window that overflows is dropped, and its variables are repaired instead (dropWindow).
//
// A novelty is the part of a delta that was new to a state. It is redundant if the neighbour usually gets it another way too. A
// frame is a novelty, an announcement of a novelty's id (broadcast.go), or an end marker, which signals the end of a pass or a
// repair. A pass is one anti-entropy comparison of all variables that this node shares with a neighbour. A ticket is the sequence
// number of a Log effect. m.hooks inject faults in tests, and are off otherwise.

// maxInFlight is the number of messages of a stream, and separately of repair requests, that may be unanswered. While a stream
// has that many, novelties accumulate and are then sent together. This is what creates batches under load.
const maxInFlight = 4

// A message that was overtaken counts as lost after Config.Retry/reorderDivisor.
const reorderDivisor = 20

// maxBackoff is the longest wait for a silent neighbour, in units of Config.Retry.
const maxBackoff = 16

// peer is a neighbour. All fields but id, up and touched belong to one incarnation of it, and resetPeer resets them.
type peer struct {
	id          machine.NodeID
	incarnation machine.Incarnation
	up          bool
	touched     bool

	incarnationHash uint64      // identifies its incarnation
	supportsTrees   bool        // its build supports broadcast trees, according to its messages
	treeControl     treeControl // what the next Tick sends it
	announced       uint64      // the entries of Machine.announcements below this number are already in its stream

	logProgress logProgress // the position that it has reported in the replicated log, which all nodes apply
	reportedPos uint64      // the position in that log that this node has last reported to it

	// The stream to it: window holds the frames base to next-1, of which those below sent have been sent.
	stream           uint64
	window           fifo[frame]
	base, sent, next uint64
	bytes            int
	urgent           uint64        // frames below this are sent at once
	batchUntil       time.Duration // until when the other frames, which are redundant, wait to be batched
	inFlight         fifo[uint64]  // for each unacknowledged message, the number after its last frame
	waitingSince     time.Duration // when it last acknowledged something, or was first sent something
	wait             time.Duration // the retransmission timeout
	recentAcked      recentFrames  // the last frames that it has acknowledged
	lastResent       uint64        // the last number that was sent again because it was missing
	lagSince         time.Duration // when the window ceased to be empty, or the last acknowledgement after that

	// The stream from it: everything below expected has been joined.
	inStream, expected uint64
	earlyBatches       []earlyBatch  // batches that arrived out of order
	gapSince           time.Duration // when a frame after expected first arrived ahead of it
	gapReported        bool          // an acknowledgement has named the missing frames
	recentJoined       recentFrames  // the last frames that were joined
	syncPoint          streamPos     // its answers to digests have omitted the deltas of the frames before this position, so Synced waits for them
	gapBytes           int
	awaited            fifo[awaited]
	acks               fifo[ackWait]
	durable            uint64 // the frames below it are logged here, and may be acknowledged
	ackDue             bool

	repair
	pass         pass
	passes       uint64 // passes begun so far
	busyDiffered bool   // a busy variable differed in the last complete pass; see shouldPostpone
}

// earlyBatch is a message that arrived before one that precedes it.
type earlyBatch struct {
	*batch
	size int // of the message, which its frames alias
}

// ackWait is an acknowledgement of the frames below next, which waits until the host has logged ticket.
type ackWait struct{ next, ticket uint64 }

// resetPeer starts a session with a new incarnation. Nothing that was agreed with the previous incarnation remains valid.
func (m *Machine) resetPeer(p *peer, incarnation machine.Incarnation) {
	if m.hooks.ignoreRestarts.On() && p.incarnation != 0 {
		p.incarnation = incarnation
		p.up = true
		return
	}

	m.stopAwaiting(p)
	m.trees.Forget(p.id)
	m.streams++
	*p = peer{
		id: p.id, incarnation: incarnation, up: true, touched: p.touched, incarnationHash: incarnationHash(p.id, incarnation),
		stream: m.streams, base: 1, sent: 1, next: 1, wait: m.cfg.Retry,
		repair: newRepair(),
		pass:   pass{wanted: true, at: m.now},
	}

	if m.cfg.Self > p.id { // the neighbour begins the first pass; this node goes first only if nothing arrives
		p.pass.at = m.now + passGrace*m.cfg.Retry
	}
	if m.hooks.ignoreRestarts.On() {
		p.pass = pass{complete: true}
	}
}

// resendAll immediately retransmits everything that is unanswered, because the neighbour can be reached again.
func (m *Machine) resendAll(p *peer) {
	p.sent = p.base
	p.wait = m.cfg.Retry
	p.inFlight.clear()

	for _, q := range p.openRequests {
		q.sentAt = m.now - m.cfg.Retry
		q.wait = m.cfg.Retry
	}

	if p.pass.request != 0 {
		p.pass.sentAt = m.now - m.cfg.Retry
		p.pass.wait = m.cfg.Retry
	}
}

// stalled reports whether the stream to p has timed out, and nothing was acknowledged since.
func (m *Machine) stalled(p *peer) bool { return p.wait > m.cfg.Retry && p.window.len() > 0 }

// push puts a novelty into the stream to p. If the window overflows, its variables are repaired instead.
func (m *Machine) push(p *peer, e *entry, f frame, redundant bool) {
	if p.dirty.has(e) {
		return // the pending repair will deliver it
	}
	if !m.fitsInMessage(p, e.key, len(f.delta)) {
		return
	}

	if p.bytes+f.size() > m.cfg.Window && !m.hooks.unboundedWindow.On() {
		m.dropWindow(p)
		if !m.hooks.forget.On() {
			m.markDirty(p, e)
		}
		return
	}

	// append makes all frames urgent. A redundant frame may wait for others, so that is undone.
	urgent := p.urgent
	m.append(p, f)
	if redundant {
		p.urgent = urgent
	}
}

// fitsInMessage reports whether a delta of that size may go into a message. If not, it asks the host to send the variable in chunks
// (Large).
func (m *Machine) fitsInMessage(p *peer, key wire.ID, size int) bool {
	if size <= m.cfg.MaxDeltaTo(p.id) {
		return true
	}

	if !p.transferring[key] {
		p.transferring[key] = true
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

// dropWindow drops the window, and marks its variables for repair instead. The base of the next message tells the receiver not to
// wait for the dropped numbers. If nothing else is sent, that message is the end marker at the end of the repair.
func (m *Machine) dropWindow(p *peer) {
	for p.window.len() > 0 {
		f := p.window.pop()
		if e := m.existingEntry(f.key, p.id); e != nil && !m.hooks.forget.On() {
			m.markDirty(p, e)
		}
	}

	p.window.clear()
	p.inFlight.clear()
	p.bytes = 0
	p.base = p.next
	p.sent = p.next
	p.windowDropped = true
	m.touch(p)
}

// sendDue sends p everything that is due: an acknowledgement, retransmissions, new frames, and the requests of passes and repairs.
func (m *Machine) sendDue(p *peer) {
	if !p.up {
		return
	}

	p.recentAcked.expire(m.now - m.cfg.Retry)
	p.recentJoined.expire(m.now - m.cfg.Retry)

	// Frames count as lost once later ones have waited for them a while. The acknowledgement then names them.
	lost := len(p.earlyBatches) > 0 && m.now-p.gapSince >= m.cfg.Retry/reorderDivisor
	if p.ackDue || lost && !p.gapReported {
		a := &ack{stream: p.inStream, next: p.durable}
		if p.reportedPos != m.logProgress.pos {
			a.logProgress, p.reportedPos = m.logProgress, m.logProgress.pos
		}

		p.gapReported = lost
		if lost {
			a.missing, a.until = p.expected, p.earlyBatches[0].first
			for _, g := range p.earlyBatches {
				a.until = min(a.until, g.first)
			}
		}

		m.send(p, message{ack: a})
		p.ackDue = false
	}

	// No acknowledgement has come in time. The first timeouts only probe. Later ones send the whole window again.
	if p.inFlight.len() > 0 && m.now-p.waitingSince >= p.wait {
		p.lastResent = 0
		p.waitingSince = m.now
		if p.wait <= 4*m.cfg.Retry {
			// Perhaps only the acknowledgement was lost. A message without frames makes the neighbour report what it lacks.
			m.sendFrames(p, p.sent, p.sent)
		} else {
			p.sent = p.base
			p.inFlight.clear()
		}

		p.wait = backoff.Next(p.wait, maxBackoff*m.cfg.Retry)
	}

	if m.now >= p.batchUntil || p.bytes >= m.cfg.MaxMessage {
		p.urgent = p.next
	}

	for p.sent < p.urgent && p.inFlight.len() < maxInFlight {
		p.batchUntil = m.now + tuning.Get().SpareTime
		if p.inFlight.len() == 0 {
			p.waitingSince = m.now
		}

		p.sent = m.sendFrames(p, p.sent, p.next)
		p.inFlight.push(p.sent)
	}

	m.advancePass(p)
	m.advanceRepair(p)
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
		if f.isEndMarker() {
			at++
			break
		}
	}

	m.send(p, message{batch: b})
	return at
}

func (m *Machine) onAck(p *peer, a *ack) {
	// Acknowledgements may be reordered, and carry the position in the replicated log only when it has changed.
	if a.pos > p.logProgress.pos {
		p.logProgress = a.logProgress
	}

	if a.stream != p.stream {
		return
	}

	if a.next > p.next { // one of the two sides has lost count, so neither can be trusted
		m.reportFailure(wire.ID{}, p.id, &MessageError{From: p.id, Why: "it acknowledges what was never sent; the exchange restarts"})
		m.resetPeer(p, p.incarnation)
		m.touch(p)
		return
	}

	if a.next > p.base {
		for p.base < a.next {
			f := p.window.pop()
			if f.broadcast != nil {
				m.countAck(f.broadcast)
			}

			p.recentAcked.add(recentFrame{frame: f, at: streamPos{p.stream, p.base}, recordedAt: m.now})
			p.bytes -= f.size()
			p.base++
		}

		p.sent = max(p.sent, p.base)
		for p.inFlight.len() > 0 && *p.inFlight.first() <= p.base {
			p.inFlight.pop()
		}

		p.waitingSince = m.now
		p.wait = m.cfg.Retry
		p.lagSince = m.now
	}

	// Send the frames that the neighbour lacks, but not again for each acknowledgement that names the same gap.
	if n := a.missing; n >= p.base && n < min(a.until, p.sent) && n != p.lastResent {
		p.lastResent = n
		m.clearDuplicateFrames(p, n, min(a.until, p.sent))
		m.sendFrames(p, n, min(a.until, p.sent))
	}
}

// onBatch joins the frames that are next in order, keeps those that arrived too early, and schedules an acknowledgement.
func (m *Machine) onBatch(p *peer, b *batch, size int) {
	if b.stream < p.inStream {
		return
	}

	// The neighbour has begun a new stream. Nothing below its base will come.
	if b.stream > p.inStream {
		p.inStream = b.stream
		p.expected = b.base
		p.durable = b.base
		p.earlyBatches = nil
		p.gapBytes = 0
		p.acks.clear()
		m.stopAwaiting(p)
	}

	p.ackDue = true
	if b.base > p.expected { // the sender has dropped the skipped frames, and repairs their variables
		p.expected = b.base
	}
	if p.awaited.len() > 0 && b.base > p.awaited.first().number { // likewise, the sender has dropped its whole window
		m.stopAwaiting(p)
	}

	if b.first > p.expected {
		if len(p.earlyBatches) == 0 {
			p.gapSince = m.now
			p.gapReported = false
		}

		known := slices.ContainsFunc(p.earlyBatches, func(g earlyBatch) bool { return g.first == b.first && len(g.frames) >= len(b.frames) })
		if !known && p.gapBytes+size <= m.cfg.Window {
			p.earlyBatches = append(p.earlyBatches, earlyBatch{b, size})
			p.gapBytes += size
		}

		return
	}

	if m.joinBatch(p, b) {
		p.gapSince = m.now
		p.gapReported = false
	}

	// Join the early batches that now follow without a gap. They are in no order, so repeat until none fits.
	for progress := true; progress; {
		progress = false
		rest := p.earlyBatches[:0]
		for _, g := range p.earlyBatches {
			if g.first > p.expected {
				rest = append(rest, g)
				continue
			}

			p.gapBytes -= g.size
			progress = m.joinBatch(p, g.batch) || progress
		}

		clear(p.earlyBatches[len(rest):])
		p.earlyBatches = rest
	}

	m.queueAck(p)
	m.releaseAcks(p)
}

// queueAck schedules the acknowledgement of the frames that are joined, once they are durable. It stops before an announcement
// whose payload has not arrived.
func (m *Machine) queueAck(p *peer) {
	a := ackWait{p.expected, m.ticket} // a frame that was not new may still be waiting for the log
	if p.awaited.len() > 0 {
		a.next = p.awaited.first().number
	}
	if m.hooks.ackEarly.On() {
		a.ticket = 0
	}

	p.acks.push(a)
}

// joinBatch joins the frames of b that are new and reports whether there were any.
func (m *Machine) joinBatch(p *peer, b *batch) bool {
	if end := b.first + uint64(len(b.frames)); end <= p.expected {
		return false
	}

	for _, f := range b.frames[p.expected-b.first:] {
		if f.isEndMarker() {
			m.onEndMarker(p)
			p.expected++
			continue
		}

		if f.lazy {
			if !m.await(p, f.broadcast.id) {
				return false
			}
			p.expected++
			continue
		}

		oldTicket := m.ticket
		if e := m.sharedEntry(f.key, p); e != nil {
			novelty := m.join(p, e, f, false)
			p.recentJoined.add(recentFrame{frame{key: e.key, delta: novelty}, streamPos{p.inStream, p.expected}, m.now, xxh3.Hash(f.delta)})
		}

		if m.hooks.stallOnNoop.On() && m.ticket == oldTicket {
			return true
		}

		p.expected++ // also for a frame that had no novelty, or did not decode: the sender must not wait for it
	}

	return true
}

// releaseAcks acknowledges the frames that are durable.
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
