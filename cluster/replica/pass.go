package replica

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A pass finds the variables that differ between this node and one neighbour. pump calls pumpPass, which asks one question
// at a time, and repeats it until it is answered:
//
//  1. askTotals finds the kinds that differ (kinds.go). Its answer sets pass.told, and fills pass.todo.
//  2. For each of those kinds, compare sends sums of hashes over the next ranges of positions, from pass.cursor on.
//  3. The neighbour lists its keys and hashes in the ranges that differ, one segment for each (onSums). It may stop early,
//     and says up to which position it has come.
//  4. onPages marks the variables that differ as dirty, and moves the cursor. After the last kind it sets pass.listed.
//  5. repair.go repairs the dirty variables, and then calls finishPass.
//
// Both sides count the variables that they add up. That makes the sums of a kind valid again for step 1.

const (
	// passRanges and passEntries bound one comparison, in ranges and in variables. The host holds its lock during a
	// comparison, so they also bound how long others wait for that lock.
	passRanges  = 64
	passEntries = bucketSize * passRanges
	// passGrace is how long, in Config.Retry, the node with the higher id waits for the pass of the other.
	passGrace = 4
)

// pass is this side's progress through the space of positions.
type pass struct {
	wanted   bool          // a pass is to begin at the time at
	at       time.Duration // also: when the next comparison may be made
	complete bool          // a pass has ended with this incarnation of the neighbour, and since the last Replaced
	slow     bool          // this pass is only the safety net, and spreads its work over Config.AntiEntropy
	routine  bool          // it is slow, and nothing was known to differ when it began
	differed bool          // it has found that a busy variable differs

	only    []string // the kinds that it is about; nil: all
	running bool
	told    bool     // the neighbour has said which kinds differ
	unknown []string // the kinds whose sums this side does not know
	todo    []string // kinds that are not compared yet; the first is under way. "" stands for all together
	listed  bool     // all is compared, and repairs are under way
	cursor  uint64   // the positions below it have been compared, in the first kind of todo
	request uint64   // the comparison without its answer; 0: none
	last    uint64   // the last position that it speaks of
	sentAt  time.Duration
	wait    time.Duration
}

// pumpPass begins a pass, makes its next comparison or repeats it.
func (m *Machine) pumpPass(p *peer) {
	ps := &p.pass
	if ps.wanted && !ps.running && m.cfg.Fetching(p.id) {
		ps.at = m.now
		return
	}

	if ps.wanted && !ps.running && m.now >= ps.at {
		// While complete is set, only the timer has asked for this pass, so it is slow.
		*ps = pass{running: true, at: m.now, complete: ps.complete, slow: ps.complete, only: ps.only}
		ps.routine = ps.slow && len(p.stuck)+len(p.bringing) == 0
		p.passes++

		if len(ps.only) == 0 {
			clear(p.stuck) // what still cannot be brought over is found again
			clear(p.bringing)
		}
	}

	if !ps.running || ps.listed {
		return
	}

	switch {
	case ps.request != 0: // repeat the open question, with its id
		if m.now-ps.sentAt < ps.wait {
			return
		}
		ps.wait = max(m.cfg.Retry, backoff.Next(ps.wait, maxBackoff*m.cfg.Retry))
	case m.now < ps.at || p.dirty.len() > passPause:
		return
	default:
		m.requests++
		ps.request = m.requests
		ps.wait = m.cfg.Retry
		ps.last = 0
	}

	ps.sentAt = m.now
	if ps.told {
		m.compare(p)
	} else {
		m.askTotals(p)
	}
}

// compareAnew begins a pass over one kind, or over all for "", because what is shared has changed. It replaces an unfinished
// pass, and so also covers the kinds of that one, unless that was only the slow pass.
func (m *Machine) compareAnew(p *peer, kind string) {
	ps := &p.pass
	if kind == "" || !ps.complete && len(ps.only) == 0 {
		*ps = pass{wanted: true, at: m.now}
		return
	}

	only := ps.only
	if !slices.Contains(only, kind) {
		only = append(slices.Clip(only), kind)
	}

	*ps = pass{wanted: true, at: m.now, only: only}
}

// compare sends the sums of the next ranges.
func (m *Machine) compare(p *peer) {
	ps := &p.pass
	x := m.scope(ps.todo[0])
	s := &sums{id: ps.request, kind: ps.todo[0], lo: ps.cursor, shift: x.shift()}
	compared := 0
	x.walk(ps.cursor, math.MaxUint64, func(last uint64, b bucket) bool {
		s.sums = append(s.sums, m.sum(p, x, b))
		ps.last = max(ps.last, last) // when repeated, an answer to the first may still come
		compared += b.len()
		return len(s.sums) < passRanges && compared < passEntries
	})

	if ps.slow {
		// Pause in proportion, so that all variables together take Config.AntiEntropy.
		part := float64(compared) / float64(max(1, m.Len()))
		ps.at = m.now + time.Duration(part*float64(m.cfg.AntiEntropy))
	}

	m.send(p, message{sums: s})
}

// sum adds up the states of what is shared with p. A variable in its empty state counts as absent.
func (m *Machine) sum(p *peer, x *index, b bucket) (sum uint64) {
	for _, e := range b.entries {
		m.count(e)
		if m.shares(e, p) {
			sum += summand(e.position, e.hash)
		}
	}

	if len(b.resting) > 0 {
		m.countResting(x.of, x.bucket(b.resting.first().position))
	}

	for r := range b.resting.all {
		if m.cfg.Shares(x.of.id(r), p.id) {
			sum += summand(r.position, r.hash)
		}
	}

	return sum
}

// serving notes that the neighbour's own pass is under way, so that this side need not begin one.
func (m *Machine) serving(p *peer) {
	if ps := &p.pass; ps.wanted && !ps.running && !ps.complete && m.cfg.Self > p.id {
		ps.at = max(ps.at, m.now+passGrace*m.cfg.Retry)
	}
}

// onMark takes a mark: the neighbour's pass or repair has ended, and all its frames have arrived. The node with the higher
// id then begins its first pass, or puts off its slow one.
func (m *Machine) onMark(p *peer) {
	switch ps := &p.pass; {
	case !ps.wanted || ps.running || m.cfg.Self < p.id: // no pass waits here for the neighbour's
	case ps.complete:
		ps.at = m.now + 2*m.cfg.AntiEntropy
	default:
		ps.at = m.now
	}
}

// onSums answers with what this side holds in the ranges that differ, as far as a message takes it.
func (m *Machine) onSums(p *peer, s *sums) {
	if m.cfg.Fetching(p.id) {
		return // it asks again
	}

	m.serving(p)
	x := m.scope(s.kind)
	answer := &pages{id: s.id, last: s.last(), stalled: m.stalled(p)}
	size, visited := 0, 0
	lo := s.lo
	for i, want := range s.sums {
		last := s.rangeEnd(i)
		if !m.differs(p, x, lo, last, want, &visited) {
			if visited > passEntries {
				answer.last = last
				break
			}

			lo = last + 1
			continue
		}

		seg := segment{lo: lo, last: last}
		x.walk(lo, last, func(bucketLast uint64, b bucket) bool {
			list := func(key wire.ID, hash uint64) {
				seg.entries = append(seg.entries, keyHash{key, hash})
				size += len(key.Key()) + 16
			}

			for _, e := range b.entries {
				m.count(e)
				if e.hash != 0 && m.shares(e, p) {
					list(e.key, e.hash)
				}
			}

			for r := range b.resting.all {
				if id := x.of.id(r); m.cfg.Shares(id, p.id) {
					list(id, r.hash)
				}
			}

			visited += b.len()
			seg.last = bucketLast
			return size < m.cfg.MaxPage && visited <= passEntries
		})

		answer.segments = append(answer.segments, seg)
		size += 24
		if seg.last < last || size >= m.cfg.MaxPage || visited > passEntries {
			answer.last = seg.last
			break
		}

		lo = last + 1
	}

	m.send(p, message{pages: answer})
}

// differs compares a range's sum. A range in which this side has far more than the other expects is taken
// to differ without adding up.
func (m *Machine) differs(p *peer, x *index, lo, last, want uint64, visited *int) bool {
	if x.count(lo, last) > 64 {
		return true
	}

	var sum uint64
	x.walk(lo, last, func(_ uint64, b bucket) bool {
		sum += m.sum(p, x, b)
		*visited += b.len()
		return true
	})

	return sum != want
}

// onPages marks what differs and goes on with the pass.
func (m *Machine) onPages(p *peer, pg *pages) {
	ps := &p.pass
	if pg.id != ps.request || ps.request == 0 || !ps.told {
		return
	}

	if pg.last < ps.cursor || pg.last > ps.last {
		m.failed(wire.ID{}, p.id, &MessageError{From: p.id, Why: "an answer to another comparison than was asked for"})
		return
	}

	cursor := ps.cursor
	x := m.scope(ps.todo[0])
	ps.request = 0
	ps.cursor = pg.last + 1
	if pg.last == math.MaxUint64 {
		ps.cursor = 0
		ps.last = 0
		ps.todo = ps.todo[1:]
		ps.listed = len(ps.todo) == 0
	}

	for _, s := range pg.segments {
		if s.lo <= s.last && s.lo >= cursor && s.last <= pg.last {
			m.differing(p, x, s, pg.stalled || m.stalled(p))
		}
	}
}

// differing marks as dirty the variables of a segment whose hashes differ between the two sides. A key that the segment
// lacks has the hash 0 at the neighbour. stalled says that one of the two streams has timed out.
func (m *Machine) differing(p *peer, x *index, s segment, stalled bool) {
	theirs := make(map[wire.ID]uint64, len(s.entries))
	for _, kh := range s.entries {
		theirs[kh.key] = kh.hash
	}

	var others []wire.ID // resting variables of which the neighbour has another state
	x.walk(s.lo, s.last, func(_ uint64, b bucket) bool {
		for _, e := range b.entries {
			if m.shares(e, p) && theirs[e.key] != m.hash(e) && !m.postponed(p, e, stalled) {
				m.markDirty(p, e)
			}
			delete(theirs, e.key)
		}

		for r := range b.resting.all {
			id := x.of.id(r)
			if m.cfg.Shares(id, p.id) && theirs[id] != r.hash {
				others = append(others, id)
			}
			delete(theirs, id)
		}

		return true
	})

	// Opening a resting variable changes its bucket, so this comes after the walk.
	for _, id := range others {
		if e := m.entry(id, p.id); e != nil {
			m.markDirty(p, e)
		}
	}

	for _, kh := range s.entries { // what this side does not know yet
		if _, unknown := theirs[kh.key]; !unknown || !m.cfg.Shares(kh.key, p.id) {
			continue
		}

		delete(theirs, kh.key)
		if e := m.entry(kh.key, p.id); e != nil {
			m.markDirty(p, e)
		}
	}
}

// retryPeriod returns the present time, in units of Config.Retry.
func (m *Machine) retryPeriod() uint32 { return uint32(m.now / m.cfg.Retry) }

// postponed says whether a routine pass leaves a variable that differs to a later one. A busy variable often differs only by
// what is under way, and its repair may send much that the other side has. So it is repaired only if the pass before found
// a difference too, and if neither stream is stalled. And neighbours take turns, so that a node repairs it with about two of
// them in each Config.AntiEntropy.
func (m *Machine) postponed(p *peer, e *entry, stalled bool) bool {
	// A variable is busy for one to two periods after spread has passed news of it on.
	if !p.pass.routine || m.retryPeriod() >= e.busy {
		return false
	}

	p.pass.differed = true
	turns := uint64(len(e.sharers)+1) / 2
	return stalled || !p.differed || ((m.tag^p.tag)%turns+p.passes)%turns != 0
}

// finishPass ends a pass that has compared all, now that its repairs are done, tells the neighbour, and plans the next one.
func (m *Machine) finishPass(p *peer) {
	ps := &p.pass
	if !ps.running || !ps.listed {
		return
	}

	p.differed = ps.differed
	*ps = pass{complete: true}
	if m.cfg.AntiEntropy > 0 {
		ps.wanted = true
		ps.at = m.now + m.cfg.AntiEntropy
		if m.cfg.Self > p.id {
			ps.at = m.now + 2*m.cfg.AntiEntropy
		}
	}

	// Synced waits until this ticket is logged. The empty frame is the mark.
	p.caughtUp = m.ticket
	m.append(p, frame{})
}
