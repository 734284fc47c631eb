package replica

import (
	"bytes"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// This file keeps repairs from sending what the streams carry anyway. A digest is old when it arrives: novelties have
// travelled in both directions since it was made. So each digest comes with its maker's standing: its next frame in each of
// the two streams. repair.go calls underWay to collect the frames after that standing, and lacking to leave them out of a
// delta. For that, peer.given has the last frames that the neighbour has acknowledged, and peer.taken the last that it has
// sent.
//
// sentTwice and emptyCrossed likewise avoid sending a neighbour a delta that it has sent here. All searches are bounded. A
// frame that they miss costs only a duplicate. Without Config.Empty, which makes empty objects, only sentTwice works.

const (
	// maxRecent is how many frames are remembered of each direction. They expire after Config.Retry.
	maxRecent = 32
	// maxRecentBytes is the size of the largest such frame.
	maxRecentBytes = 4 << 10
	// maxUnderWay is how many frames of a window, and how many novelties that wait for the log, a repair looks at.
	maxUnderWay = 256
)

// point is a frame's number in a stream. Zero is none.
type point struct{ stream, number uint64 }

// standing is where a node is in its two streams with a neighbour. Older builds do not say it.
type standing struct {
	takes point // the next frame that it takes
	gives point // the next frame that it queues
}

func (p *peer) standing() standing {
	return standing{point{p.inStream, p.expected}, point{p.stream, p.next}}
}

// holds says whether the neighbour's frames before a point are durable here. It is true also if a newer stream has replaced
// theirs, or if there are none: frames count from 1. Synced waits for this, because answers leave out those frames
// (peer.owed).
func (p *peer) holds(before point) bool {
	return before.number <= 1 || p.inStream > before.stream || p.inStream == before.stream && p.durable >= before.number
}

// recentFrames is the last frames of a stream that have reached their receiver.
type recentFrames struct{ fifo[recentFrame] }

type recentFrame struct {
	frame
	at   point
	when time.Duration
	hash uint64 // of the delta that the neighbour sent, of which frame has the novelty
}

func (l *recentFrames) add(a recentFrame) {
	if len(a.delta) > maxRecentBytes {
		a.delta = nil
	}

	l.push(a)
	if l.len() > maxRecent {
		l.pop()
	}
}

func (l *recentFrames) expire(before time.Duration) {
	for l.len() > 0 && l.first().when < before {
		l.pop()
	}
}

// underWay is deltas that a neighbour has or will get, by variable.
type underWay map[wire.ID][][]byte

func (u underWay) add(f frame) {
	if len(f.delta) > 0 {
		u[f.key] = append(u[f.key], f.delta)
	}
}

// from adds the frames from a point on. A neighbour that has taken no frame yet names the stream 0, so all frames are added.
func (u underWay) from(l *recentFrames, first point) {
	for i := range l.len() {
		if a := l.at(i); first.stream < a.at.stream || first.stream == a.at.stream && first.number <= a.at.number {
			u.add(a.frame)
		}
	}
}

// underWay returns the deltas that a neighbour has or will get without a repair, but that its digests do not show. The
// parameter then is the neighbour's standing when it made those digests. It is zero from older builds.
func (m *Machine) underWay(p *peer, then standing) underWay {
	if m.cfg.Empty == nil || then.gives.stream == 0 {
		return nil
	}

	u := underWay{}
	u.from(&p.given, then.takes) // what it has taken since
	u.from(&p.taken, then.gives) // what it has sent since

	for i := range min(p.window.len(), maxUnderWay) {
		// Earlier frames do not count: the neighbour may have dropped one, because it did not share the variable then.
		if then.takes.stream < p.stream || then.takes.number <= p.base+uint64(i) {
			u.add(*p.window.at(i))
		}
	}

	// These novelties are spread when they are logged.
	for i := range min(m.logging.len(), maxUnderWay) {
		l := m.logging.at(i)
		u.add(frame{key: l.entry.key, delta: l.novelty})
	}

	return u
}

// lacking returns what the maker of a digest lacks of a variable, without what is under way.
func (m *Machine) lacking(e *entry, digest []byte, u underWay) ([]byte, error) {
	delta, err := e.object.Since(digest)
	if err != nil || len(delta) == 0 || len(delta) > m.cfg.MaxMessage || len(u[e.key]) == 0 {
		return delta, err
	}

	// Subtract by joining: once known has all that is under way, the novelty of delta is the remainder.
	known := m.cfg.Empty(e.key)
	for _, d := range u[e.key] {
		if _, err := known.Join(d); err != nil {
			return nil, err
		}
	}

	return known.Join(delta)
}

// sentTwice says whether a delta equals a novelty that waits for the log. Its second sender is then not sent it either.
func (m *Machine) sentTwice(p *peer, e *entry, delta []byte) bool {
	for i, n := 0, m.logging.len(); e.logging > 0 && i < min(n, maxRecent); i++ {
		if l := m.logging.at(n - 1 - i); l.entry == e && bytes.Equal(l.novelty, delta) {
			l.also = append(l.also, p.id)
			return true
		}
	}

	return false
}

// emptyCrossed empties those of the frames first to end-1 whose deltas the neighbour has itself sent to this node. An
// emptied frame carries an empty state, and keeps its number. onAck calls it before it sends these frames again.
func (m *Machine) emptyCrossed(p *peer, first, end uint64) {
	for n := first; m.cfg.Empty != nil && n < min(end, first+maxUnderWay); n++ {
		f := p.window.at(int(n - p.base))
		if f.news != nil {
			continue // receivers compute the id of news from its delta, so the delta must stay
		}

		hash := xxh3.Hash(f.delta)
		for i := range p.taken.len() {
			if a := p.taken.at(i); a.hash == hash && a.key == f.key {
				p.bytes -= f.size()
				f.delta = m.cfg.Empty(f.key).State()
				p.bytes += f.size()
			}
		}
	}
}
