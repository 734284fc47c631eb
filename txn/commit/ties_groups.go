//go:build !martinelli_page

package commit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the methods of groups, which keep the data for [Ties]. Hand-ins call add for each group and expire once a
// day, and Ledger.Tap calls ties. A circle is a set of variables that a group has changed together. The seats of a variable
// list the circles that it has been in lately. The queue of a principal links its circles, the oldest first, to bound their
// size and age.
//
// All three are ownRecords of these kinds, so snapshots and backups have them. Only this file writes them, so decoding
// cannot fail.
const circlesKind, queuesKind, seatsKind = "martinelli.circles", "martinelli.circle-queues", "martinelli.seats"

// The ledger may drop a circle at any time. That raises Ties.Forgotten of its variables. A device that lacks the forgotten group
// then holds a friend's copy of such a variable back.
const (
	// maxCircleBytes bounds the bytes of the circles of one principal.
	maxCircleBytes = 4 << 20
	// circleTime is how long a circle is kept after its last group, if there is room. It may stay twice as long.
	circleTime = sharedTime
)

// size is about how many bytes a circle and its seats take.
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

// add records that a group of an owner changes some variables together, at a position and a time. Each variable gets a seat,
// which names the circle by the hash of its members, and has the position of its last group. A circle that exists already
// only gets a new time of use, and stays in the queue that it is in.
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

// enqueue stores a circle as the last of a queue. The queue is a list from q.first to q.last, linked by next. q.bytes is 0
// if it is empty, and c.queued is 0 only for a circle that does not exist.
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

// trim drops the first circles of a queue that are old or have no room, and stores the queue. A circle that was queued long
// ago, but used lately, moves to the end instead, if there is room.
func (g *groups) trim(o Owner, q circleQueue, now int64, room int) {
	isOld := func(at int64) bool { return now-at > circleTime }
	for q.bytes > 0 {
		hash, c, full := q.first, g.circle(q.first), q.bytes > room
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

// removeCircle deletes a circle. Its members forget it, and all their seats before it, because Ties.Forgotten is one
// position.
func (g *groups) removeCircle(hash Tag, c circle) {
	members, _ := DecodeTies(c.members)
	for _, m := range members.All {
		s := g.seats(m.Variable)
		if i := slices.IndexFunc(s.all, func(one seat) bool { return one.circle == hash }); i >= 0 {
			s.forget(i)
			g.putSeats(m.Variable, s)
		}
	}

	g.records.remove(hash.stateKey(circlesKind))
}

// expire drops the old circles of an owner, or all of them if the owner has no device any more.
func (g *groups) expire(o Owner, now int64, hasDevices bool) {
	room := maxCircleBytes
	if !hasDevices {
		room = 0
	}
	if q := g.circleQueue(o); q.bytes > 0 {
		g.trim(o, q, now, room)
	}
}

// add replaces an earlier seat in the same circle, and forgets those for which there is no room any more.
func (s *seats) add(next seat) {
	s.all = append(slices.DeleteFunc(s.all, func(old seat) bool { return old.circle == next.circle }), next)
	ties := 0
	for i, one := range slices.Backward(s.all) {
		ties += one.others
		if ties > MaxTies {
			s.forget(i)
			return
		}
	}
}

// forget drops the seats up to the index last, and notes the position of that seat's group as forgotten.
func (s *seats) forget(last int) { s.all, s.forgotten = s.all[last+1:], s.all[last].position }

// ties returns the other variables of the latest groups that have changed a variable.
func (g *groups) ties(variable Tag) Ties {
	s := g.seats(variable)
	ties := Ties{Forgotten: s.forgotten}
	for _, one := range s.all {
		members, _ := DecodeTies(g.circle(one.circle).members)
		for _, m := range members.All {
			m.Position = one.position
			if m.Variable != variable {
				ties.All = append(ties.All, m)
			}
		}
	}

	return ties
}
