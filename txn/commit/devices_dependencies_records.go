//go:build !martinelli_page

package commit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the methods of groups, which maintain the data for [Ties]. Pushes call add for each group and expire once a
// day, and Ledger.Tap calls ties. A circle is a set of variables that a group has changed together. The seats of a variable list
// the circles that it has recently belonged to. The queue of a principal links its circles, oldest first, to bound their total
// size and their age.
//
// All three are ownRecords of the kinds below, so they are included in snapshots and backups. Only this file writes them, so
// decoding cannot fail.
const circlesKind, queuesKind, seatsKind = "martinelli.circles", "martinelli.circle-queues", "martinelli.seats"

// The ledger may drop a circle at any time, which raises Ties.Forgotten for its variables. A device that lacks the forgotten
// group then does not apply a state of such a variable that it receives from a friend (a device of another principal).
const (
	// maxCircleBytes bounds the total size of the circles of one principal.
	maxCircleBytes = 4 << 20
	// circleRetention is how long a circle is kept after its last group, as long as the size limit allows. It may be kept up to
	// twice as long.
	circleRetention = sharedRetention
)

// size returns the approximate size of a circle and its seats, in bytes.
func (c circle) size() int { return 256 + 64*c.seats }

func (t Tag) stateKey(kind string) StateKey {
	return StateKey{Grain: wire.NewID(kind, hex.EncodeToString(t[:])), State: wire.PlaceState}
}

func (g *groups) circle(hash Tag) circle {
	c, _ := decodeCircle(g.records.get(hash.stateKey(circlesKind)))
	return c
}

func (g *groups) putCircle(hash Tag, c circle) {
	g.records.put(hash.stateKey(circlesKind), c.body(nil))
}

func (g *groups) circleQueue(o Owner) circleQueue {
	q, _ := decodeCircleQueue(g.records.get(Tag(o).stateKey(queuesKind)))
	return q
}

func (g *groups) seats(variable Tag) seats {
	s, _ := decodeSeats(g.records.get(variable.stateKey(seatsKind)))
	return s
}

func (g *groups) putSeats(variable Tag, s seats) {
	g.records.put(variable.stateKey(seatsKind), s.body(nil))
}

// add records that a group of owner o has changed the variables in members together, at the given position and time. Each
// variable gets a seat, which identifies the circle by the hash of its members and holds the position of the circle's last group.
// An existing circle only has its time of use updated, and stays in its current queue.
func (g *groups) add(o Owner, members []Tie, pos uint64, now int64) {
	slices.SortFunc(members, func(a, b Tie) int { return bytes.Compare(a.Variable[:], b.Variable[:]) })
	members = slices.Compact(members)
	if len(members) < 2 {
		return
	}

	encoded := (&Ties{All: members}).Append(nil)
	sum := sha256.Sum256(encoded)
	next := seat{circle: Tag(sum[:]), others: len(members) - 1, position: pos}
	for _, m := range members {
		s := g.seats(m.Variable)
		s.add(next)
		g.putSeats(m.Variable, s)
	}

	c := g.circle(next.circle)
	c.used = now
	if c.queued != 0 {
		g.putCircle(next.circle, c)
		return
	}

	c.members = encoded
	c.seats = len(members)
	q := g.circleQueue(o)
	g.enqueue(&q, next.circle, c, now)
	g.trim(o, q, now, maxCircleBytes)
}

// enqueue stores a circle at the end of a queue. The queue is a linked list from q.first to q.last, linked by next. q.bytes is 0
// if the queue is empty, and c.queued is 0 only for a circle that does not exist.
func (g *groups) enqueue(q *circleQueue, hash Tag, c circle, now int64) {
	if q.bytes == 0 {
		q.first = hash
	} else {
		last := g.circle(q.last)
		last.next = hash
		g.putCircle(q.last, last)
	}

	c.next, c.queued = Tag{}, now|1 // never 0
	g.putCircle(hash, c)
	q.last, q.bytes = hash, q.bytes+c.size()
}

// trim drops circles from the front of a queue while they are old or the queue exceeds maxBytes, and stores the queue. A circle
// that was queued long ago but used recently moves to the end instead, if the queue is within maxBytes.
func (g *groups) trim(o Owner, q circleQueue, now int64, maxBytes int) {
	isOld := func(at int64) bool { return now-at > circleRetention }
	for q.bytes > 0 {
		hash, c, full := q.first, g.circle(q.first), q.bytes > maxBytes
		if !full && !isOld(c.queued) {
			break
		}

		q.first, q.bytes = c.next, q.bytes-c.size()
		if full || isOld(c.used) {
			g.removeCircle(hash, c)
		} else {
			g.enqueue(&q, hash, c, now)
		}
	}

	if key := Tag(o).stateKey(queuesKind); q.bytes == 0 {
		g.records.remove(key)
	} else {
		g.records.put(key, q.body(nil))
	}
}

// removeCircle deletes a circle. Each of its members forgets the circle's seat and all earlier seats, because Ties.Forgotten is a
// single position.
func (g *groups) removeCircle(hash Tag, c circle) {
	members, _ := DecodeTies(c.members)
	for _, m := range members.All {
		s := g.seats(m.Variable)
		if i := slices.IndexFunc(s.all, func(candidate seat) bool { return candidate.circle == hash }); i >= 0 {
			s.forget(i)
			g.putSeats(m.Variable, s)
		}
	}

	g.records.remove(hash.stateKey(circlesKind))
}

// expire drops the old circles of an owner, or all of them if the owner has no device any more.
func (g *groups) expire(o Owner, now int64, hasDevices bool) {
	maxBytes := maxCircleBytes
	if !hasDevices {
		maxBytes = 0
	}
	if q := g.circleQueue(o); q.bytes > 0 {
		g.trim(o, q, now, maxBytes)
	}
}

// add appends a seat, replacing any earlier seat in the same circle. It forgets the oldest seats if the variable exceeds MaxTies.
func (s *seats) add(next seat) {
	s.all = append(slices.DeleteFunc(s.all, func(old seat) bool { return old.circle == next.circle }), next)
	ties := 0
	for i, membership := range slices.Backward(s.all) {
		ties += membership.others
		if ties > MaxTies {
			s.forget(i)
			return
		}
	}
}

// forget drops the seats up to the index last, and records the position of that seat's group as forgotten.
func (s *seats) forget(last int) { s.all, s.forgotten = s.all[last+1:], s.all[last].position }

// ties returns the other variables of the latest groups that have changed a variable.
func (g *groups) ties(variable Tag) Ties {
	s := g.seats(variable)
	ties := Ties{Forgotten: s.forgotten}
	for _, membership := range s.all {
		members, _ := DecodeTies(g.circle(membership.circle).members)
		for _, m := range members.All {
			m.Position = membership.position
			if m.Variable != variable {
				ties.All = append(ties.All, m)
			}
		}
	}

	return ties
}
