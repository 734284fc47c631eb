package replica

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A pass is one round of anti-entropy. It finds the variables that differ between this node and one neighbour. sendDue calls
// advancePass, which sends one request at a time, and repeats it until it is answered:
//
//  1. askTotals finds the kinds that differ (kinds.go). Its answer sets pass.kindsAnswered, and fills pass.todo.
//  2. For each of those kinds, compare sends sums of hashes over the next ranges of id hashes, from pass.cursor on.
//  3. The neighbour lists its keys and hashes in the ranges that differ, one segment for each (onSums). It may stop early, and
//     reports the id hash that it has reached.
//  4. onSumsReply marks the variables that differ as dirty, and moves the cursor. After the last kind it sets pass.allCompared.
//  5. repair.go repairs the dirty variables, and then calls finishPass.
//
// While they sum a range, both sides also add its variables to their kind's sums (Machine.count). That makes those sums valid
// again for step 1.
//
// A variable's id hash is the hash of its kind and key, and a bucket holds the variables of one range of id hashes. A variable is
// unloaded while only its key and hash are in memory. A stream is the ordered sequence of frames to one neighbour, and a broadcast
// is a delta that is forwarded along a tree.

const (
	// passRanges and passEntries bound one comparison, in ranges and in variables. The host holds its lock during a
	// comparison, so they also bound how long others wait for that lock.
	passRanges  = 64
	passEntries = bucketSize * passRanges
	// passGrace is how long, in units of Config.Retry, the node with the higher id waits for the pass of the other.
	passGrace = 4
)

// pass is this side's progress through the space of id hashes.
type pass struct {
	wanted       bool          // a pass should begin at pass.at
	at           time.Duration // when a wanted pass begins, or when a running pass may make its next comparison
	complete     bool          // a pass has ended with this incarnation of the neighbour, and since the placement last changed (Replaced)
	periodic     bool          // the timer has started this pass, which spreads its work over Config.AntiEntropy
	routine      bool          // it is periodic, and nothing was known to differ when it began
	busyDiffered bool          // it has found that a busy variable differs: see shouldPostpone

	only          []string // the kinds that it covers; nil for all
	running       bool
	kindsAnswered bool     // the neighbour has answered which kinds differ
	unknown       []string // the kinds whose sums this side does not know
	todo          []string // kinds that are not compared yet; the first is in progress. "" stands for all together
	allCompared   bool     // everything is compared, and repairs are in progress
	cursor        uint64   // the id hashes below it have been compared, in the first kind of todo
	request       uint64   // the id of the unanswered comparison, or 0
	last          uint64   // the last id hash that the comparison covers
	sentAt        time.Duration
	wait          time.Duration
}

// advancePass begins a pass, makes its next comparison or repeats it.
func (m *Machine) advancePass(p *peer) {
	ps := &p.pass
	if ps.wanted && !ps.running && m.cfg.Fetching(p.id) {
		ps.at = m.now
		return
	}

	if ps.wanted && !ps.running && m.now >= ps.at {
		// While complete is set, only the timer has asked for this pass, so it is periodic.
		*ps = pass{running: true, at: m.now, complete: ps.complete, periodic: ps.complete, only: ps.only}
		ps.routine = ps.periodic && len(p.unrepaired)+len(p.transferring) == 0
		p.passes++

		if len(ps.only) == 0 {
			clear(p.unrepaired) // variables that still cannot be transferred are found again
			clear(p.transferring)
		}
	}

	if !ps.running || ps.allCompared {
		return
	}

	switch {
	case ps.request != 0: // repeat the open request, with its id
		if m.now-ps.sentAt < ps.wait {
			return
		}
		ps.wait = max(m.cfg.Retry, backoff.Next(ps.wait, maxBackoff*m.cfg.Retry))
	case m.now < ps.at || p.dirty.len() > passPauseThreshold:
		return
	default:
		m.requests++
		ps.request = m.requests
		ps.wait = m.cfg.Retry
		ps.last = 0
	}

	ps.sentAt = m.now
	if ps.kindsAnswered {
		m.compare(p)
	} else {
		m.askTotals(p)
	}
}

// restartPass begins a pass over one kind, or over all for "", because the set of shared variables has changed. It replaces an
// unfinished pass, and so also covers that pass's kinds, unless it was only the periodic pass.
func (m *Machine) restartPass(p *peer, kind string) {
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
		ps.last = max(ps.last, last) // after a retransmission, the answer to the first request may still arrive
		compared += b.len()
		return len(s.sums) < passRanges && compared < passEntries
	})

	if ps.periodic {
		// Delay the next comparison in proportion, so that all variables together take Config.AntiEntropy.
		part := float64(compared) / float64(max(1, m.Len()))
		ps.at = m.now + time.Duration(part*float64(m.cfg.AntiEntropy))
	}

	m.send(p, message{sums: s})
}

// sum adds up the state hashes of a bucket's variables that are shared with p. A variable in its empty state counts as absent.
func (m *Machine) sum(p *peer, x *index, b bucket) (sum uint64) {
	for _, e := range b.entries {
		m.count(e)
		if m.shares(e, p) {
			sum += summand(e.idHash, e.hash)
		}
	}

	if len(b.unloaded) > 0 {
		m.countUnloaded(x.unloadedKind, x.bucket(b.unloaded.first().idHash))
	}

	for r := range b.unloaded.all {
		if m.cfg.Shares(x.unloadedKind.id(r), p.id) {
			sum += summand(r.idHash, r.hash)
		}
	}

	return sum
}

// yieldToPeerPass records that the neighbour's own pass is in progress, so that this side need not begin one.
func (m *Machine) yieldToPeerPass(p *peer) {
	if ps := &p.pass; ps.wanted && !ps.running && !ps.complete && m.cfg.Self > p.id {
		ps.at = max(ps.at, m.now+passGrace*m.cfg.Retry)
	}
}

// onEndMarker handles an end marker: the neighbour's pass or repair has ended, and all its frames have arrived. The node with the
// higher id then begins its first pass, or postpones its periodic one.
func (m *Machine) onEndMarker(p *peer) {
	switch ps := &p.pass; {
	case !ps.wanted || ps.running || m.cfg.Self < p.id: // no pass waits here for the neighbour's
	case ps.complete:
		ps.at = m.now + 2*m.cfg.AntiEntropy
	default:
		ps.at = m.now
	}
}

// onSums answers with this side's keys and hashes in the ranges that differ, as many as fit into a message.
func (m *Machine) onSums(p *peer, s *sums) {
	if m.cfg.Fetching(p.id) {
		return // the neighbour will ask again
	}

	m.yieldToPeerPass(p)
	x := m.scope(s.kind)
	answer := &sumsReply{id: s.id, last: s.last(), stalled: m.stalled(p)}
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

			for r := range b.unloaded.all {
				if id := x.unloadedKind.id(r); m.cfg.Shares(id, p.id) {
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

	m.send(p, message{sumsReply: answer})
}

// differs reports whether the sum of a range differs from want. A range in which this side has far more variables than the other
// expects is assumed to differ, without computing the sum.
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

// onSumsReply marks the variables that differ as dirty, and continues the pass.
func (m *Machine) onSumsReply(p *peer, reply *sumsReply) {
	ps := &p.pass
	if reply.id != ps.request || ps.request == 0 || !ps.kindsAnswered {
		return
	}

	if reply.last < ps.cursor || reply.last > ps.last {
		m.reportFailure(wire.ID{}, p.id, &MessageError{From: p.id, Why: "the answer does not match the requested comparison"})
		return
	}

	cursor := ps.cursor
	x := m.scope(ps.todo[0])
	ps.request = 0
	ps.cursor = reply.last + 1
	if reply.last == math.MaxUint64 {
		ps.cursor = 0
		ps.last = 0
		ps.todo = ps.todo[1:]
		ps.allCompared = len(ps.todo) == 0
	}

	for _, s := range reply.segments {
		if s.lo <= s.last && s.lo >= cursor && s.last <= reply.last {
			m.markDiffering(p, x, s, reply.stalled || m.stalled(p))
		}
	}
}

// markDiffering marks as dirty the variables of a segment whose hashes differ between the two sides. A key that the segment lacks
// has the hash 0 at the neighbour. stalled is true if one of the two streams has timed out.
func (m *Machine) markDiffering(p *peer, x *index, s segment, stalled bool) {
	peerHashes := make(map[wire.ID]uint64, len(s.entries))
	for _, kh := range s.entries {
		peerHashes[kh.key] = kh.hash
	}

	var differingUnloaded []wire.ID // unloaded variables whose state differs at the neighbour
	x.walk(s.lo, s.last, func(_ uint64, b bucket) bool {
		for _, e := range b.entries {
			if m.shares(e, p) && peerHashes[e.key] != m.hash(e) && !m.shouldPostpone(p, e, stalled) {
				m.markDirty(p, e)
			}
			delete(peerHashes, e.key)
		}

		for r := range b.unloaded.all {
			id := x.unloadedKind.id(r)
			if m.cfg.Shares(id, p.id) && peerHashes[id] != r.hash {
				differingUnloaded = append(differingUnloaded, id)
			}
			delete(peerHashes, id)
		}

		return true
	})

	// Opening an unloaded variable changes its bucket, so this comes after the walk.
	for _, id := range differingUnloaded {
		if e := m.entry(id, p.id); e != nil {
			m.markDirty(p, e)
		}
	}

	for _, kh := range s.entries { // variables that this side does not know yet
		if _, unknown := peerHashes[kh.key]; !unknown || !m.cfg.Shares(kh.key, p.id) {
			continue
		}

		delete(peerHashes, kh.key)
		if e := m.entry(kh.key, p.id); e != nil {
			m.markDirty(p, e)
		}
	}
}

// retryPeriod returns the current time, in units of Config.Retry.
func (m *Machine) retryPeriod() uint32 { return uint32(m.now / m.cfg.Retry) }

// shouldPostpone reports whether a routine pass leaves a differing variable to a later pass. A busy variable, one with recent
// broadcasts, often differs only by deltas that are in flight, and its repair may send much that the other side already has. So
// it is repaired only if the previous pass found a difference too, and if neither stream is stalled. Neighbours also take turns,
// so that a node repairs the variable with about two of them in each Config.AntiEntropy.
func (m *Machine) shouldPostpone(p *peer, e *entry, stalled bool) bool {
	// A variable is busy for one to two periods after disseminate has forwarded a broadcast for it.
	if !p.pass.routine || m.retryPeriod() >= e.busyUntil {
		return false
	}

	p.pass.busyDiffered = true
	turns := uint64(len(e.replicaPeers)+1) / 2
	return stalled || !p.busyDiffered || ((m.incarnationHash^p.incarnationHash)%turns+p.passes)%turns != 0
}

// finishPass ends a pass that has compared everything, now that its repairs are done. It notifies the neighbour, and schedules
// the next pass.
func (m *Machine) finishPass(p *peer) {
	ps := &p.pass
	if !ps.running || !ps.allCompared {
		return
	}

	p.busyDiffered = ps.busyDiffered
	*ps = pass{complete: true}
	if m.cfg.AntiEntropy > 0 {
		ps.wanted = true
		ps.at = m.now + m.cfg.AntiEntropy
		if m.cfg.Self > p.id {
			ps.at = m.now + 2*m.cfg.AntiEntropy
		}
	}

	// Synced waits until the Log effect with this sequence number is durable. The empty frame is the end marker.
	p.caughtUpTicket = m.ticket
	m.append(p, frame{})
}
