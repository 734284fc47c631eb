package replica

import (
	"bytes"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// This file keeps repairs from sending deltas that the streams carry anyway. A digest is outdated when it arrives: novelties have
// travelled in both directions since it was computed. So each digest comes with its sender's stream positions: the next frame in
// each of the two streams. repair.go calls collectInFlight to collect the frames after those positions, and missingDelta to leave
// them out of a delta. For that, peer.recentAcked holds the last frames that the neighbour has acknowledged, and
// peer.recentJoined the last frames that it has sent.
//
// isPendingDuplicate and clearDuplicateFrames likewise avoid sending a neighbour a delta that it has itself sent to this node.
// That happens when two frames with the same delta travel in opposite directions. All searches are bounded. A frame that they miss
// costs only a duplicate. Without Config.Empty, which creates empty objects, only isPendingDuplicate works.
//
// A novelty is the part of a delta that was new to a state. A stream is the ordered sequence of frames, mostly novelties, to or
// from one neighbour. Its window holds the unacknowledged frames. A digest summarizes a state, and a repair sends the delta that
// this state lacks.

const (
	// maxRecent is how many frames are remembered of each direction. They expire after Config.Retry.
	maxRecent = 32
	// maxRecentBytes is the size of the largest such frame.
	maxRecentBytes = 4 << 10
	// maxInFlightScan is how many frames of a window, and how many novelties that wait for the log, a repair looks at.
	maxInFlightScan = 256
)

// streamPos is the position of a frame in a stream. The zero value means none.
type streamPos struct{ stream, number uint64 }

// streamPositions holds a node's positions in its two streams with a neighbour. Older builds do not send them.
type streamPositions struct {
	inbound  streamPos // the next frame that it expects to receive
	outbound streamPos // the next frame that it queues
}

func (p *peer) streamPositions() streamPositions {
	return streamPositions{streamPos{p.inStream, p.expected}, streamPos{p.stream, p.next}}
}

// isDurableBefore reports whether the neighbour's frames before a position are durable here. It is also true if a newer stream
// has replaced that stream, or if there are no such frames: frames count from 1. Synced waits for this, because the neighbour's
// answers to digests leave out the deltas in those frames (peer.syncPoint).
func (p *peer) isDurableBefore(position streamPos) bool {
	return position.number <= 1 || p.inStream > position.stream || p.inStream == position.stream && p.durable >= position.number
}

// recentFrames holds the last frames of a stream that have reached their receiver.
type recentFrames struct{ fifo[recentFrame] }

type recentFrame struct {
	frame
	at         streamPos
	recordedAt time.Duration
	hash       uint64 // the hash of the delta that the neighbour sent; frame holds only its novelty
}

func (l *recentFrames) add(recent recentFrame) {
	if len(recent.delta) > maxRecentBytes {
		recent.delta = nil
	}

	l.push(recent)
	if l.len() > maxRecent {
		l.pop()
	}
}

func (l *recentFrames) expire(cutoff time.Duration) {
	for l.len() > 0 && l.first().recordedAt < cutoff {
		l.pop()
	}
}

// inFlightDeltas holds the deltas that a neighbour has or will get, by variable.
type inFlightDeltas map[wire.ID][][]byte

func (u inFlightDeltas) add(f frame) {
	if len(f.delta) > 0 {
		u[f.key] = append(u[f.key], f.delta)
	}
}

// addFrom adds the frames from a position on. A neighbour that has received no frame yet reports stream 0, so all frames are
// added.
func (u inFlightDeltas) addFrom(frames *recentFrames, first streamPos) {
	for i := range frames.len() {
		if recent := frames.at(i); first.stream < recent.at.stream || first.stream == recent.at.stream && first.number <= recent.at.number {
			u.add(recent.frame)
		}
	}
}

// collectInFlight returns the deltas that a neighbour has or will get without a repair, but that its digests do not show.
// positions holds the neighbour's stream positions at the time it computed those digests. It is zero for older builds.
func (m *Machine) collectInFlight(p *peer, positions streamPositions) inFlightDeltas {
	if m.cfg.Empty == nil || positions.outbound.stream == 0 {
		return nil
	}

	inFlight := inFlightDeltas{}
	inFlight.addFrom(&p.recentAcked, positions.inbound)   // the frames that it has received since
	inFlight.addFrom(&p.recentJoined, positions.outbound) // the frames that it has sent since

	for i := range min(p.window.len(), maxInFlightScan) {
		// Earlier frames do not count: the neighbour may have dropped one, because it did not share the variable then.
		if positions.inbound.stream < p.stream || positions.inbound.number <= p.base+uint64(i) {
			inFlight.add(*p.window.at(i))
		}
	}

	// These novelties are forwarded when they are logged.
	for i := range min(m.unlogged.len(), maxInFlightScan) {
		l := m.unlogged.at(i)
		inFlight.add(frame{key: l.entry.key, delta: l.novelty})
	}

	return inFlight
}

// missingDelta returns the part of a variable that the sender of a digest lacks, excluding the deltas in flight.
func (m *Machine) missingDelta(e *entry, digest []byte, inFlight inFlightDeltas) ([]byte, error) {
	delta, err := e.object.Since(digest)
	if err != nil || len(delta) == 0 || len(delta) > m.cfg.MaxMessage || len(inFlight[e.key]) == 0 {
		return delta, err
	}

	// Subtract by joining: once known has all deltas in flight, the novelty of delta is the remainder.
	known := m.cfg.Empty(e.key)
	for _, d := range inFlight[e.key] {
		if _, err := known.Join(d); err != nil {
			return nil, err
		}
	}

	return known.Join(delta)
}

// isPendingDuplicate reports whether a delta equals a novelty that waits for the log. If so, the novelty is not forwarded to its
// second sender either.
func (m *Machine) isPendingDuplicate(p *peer, e *entry, delta []byte) bool {
	for i, n := 0, m.unlogged.len(); e.unlogged > 0 && i < min(n, maxRecent); i++ {
		if l := m.unlogged.at(n - 1 - i); l.entry == e && bytes.Equal(l.novelty, delta) {
			l.otherHolders = append(l.otherHolders, p.id)
			return true
		}
	}

	return false
}

// clearDuplicateFrames empties those of the frames first to end-1 whose deltas the neighbour has itself sent to this node. An
// emptied frame carries an empty state, and keeps its number. onAck calls it before it sends these frames again.
func (m *Machine) clearDuplicateFrames(p *peer, first, end uint64) {
	for n := first; m.cfg.Empty != nil && n < min(end, first+maxInFlightScan); n++ {
		f := p.window.at(int(n - p.base))
		if f.broadcast != nil {
			continue // receivers compute the id of a broadcast from its delta, so the delta must stay
		}

		hash := xxh3.Hash(f.delta)
		for i := range p.recentJoined.len() {
			if a := p.recentJoined.at(i); a.hash == hash && a.key == f.key {
				p.bytes -= f.size()
				f.delta = m.cfg.Empty(f.key).State()
				p.bytes += f.size()
			}
		}
	}
}
