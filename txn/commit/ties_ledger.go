//go:build !martinelli_page

package commit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Circles, their queues and seats are states, as tombstones are. So snapshots and backups have them. Only this file writes them, so
// they decode.
const circlesKind, queuesKind, seatsKind = "martinelli.circles", "martinelli.circle-queues", "martinelli.seats"

// The ledger may give up a circle at any time: its members then say that they have forgotten a group, and a friend's copy of them
// waits at a device that lacks this group.
const (
	// maxTied bounds the bytes of the circles of one principal.
	maxTied = 4 << 20
	// tiedTime is how long a circle is kept after its last group, if there is room. It may stay twice as long.
	tiedTime = sharedTime
)

// size is about how many bytes a circle and its seats take.
func (c circle) size() int { return 256 + 64*c.seats }

func (t Tag) stateKey(kind string) StateKey {
	return StateKey{Grain: wire.NewID(kind, hex.EncodeToString(t[:])), State: wire.PlaceState}
}

func (l *Ledger) circle(hash Tag) circle {
	stored, _ := l.states.get(hash.stateKey(circlesKind))
	c, _ := decodeCircle(stored.value)
	return c
}

func (l *Ledger) putCircle(hash Tag, c circle) {
	l.states.put(hash.stateKey(circlesKind), state{value: c.body(nil)})
}

func (l *Ledger) circleQueue(o Owner) circleQueue {
	stored, _ := l.states.get(Tag(o).stateKey(queuesKind))
	q, _ := decodeCircleQueue(stored.value)
	return q
}

func (l *Ledger) seats(variable Tag) seats {
	stored, _ := l.states.get(variable.stateKey(seatsKind))
	s, _ := decodeSeats(stored.value)
	return s
}

func (l *Ledger) putSeats(variable Tag, s seats) {
	l.states.put(variable.stateKey(seatsKind), state{value: s.body(nil)})
}

// tie notes which variables a group changes.
func (h *handing) tie(group []Change, effects []effect) {
	var members []Tie
	for i, e := range effects {
		if id := group[i].Variable; len(e.delta) > 0 {
			members = append(members, Tie{Variable: TagOf(id), Family: FamilyOf(id.Kind())})
		}
	}
	slices.SortFunc(members, func(a, b Tie) int { return bytes.Compare(a.Variable[:], b.Variable[:]) })
	if members = slices.Compact(members); len(members) < 2 {
		return
	}
	l, encoded := h.ledger, (&Ties{All: members}).Append(nil)
	sum := sha256.Sum256(encoded)
	next := seat{circle: Tag(sum[:]), others: len(members) - 1, position: l.pos}
	for _, m := range members {
		s := l.seats(m.Variable)
		s.add(next)
		l.putSeats(m.Variable, s)
	}
	c, now := l.circle(next.circle), l.devices.times.believed(h.Now)
	if c.used = now; c.queued != 0 {
		l.putCircle(next.circle, c)
		return
	}
	c.members, c.seats = encoded, len(members)
	q := l.circleQueue(h.Owner)
	l.enqueue(&q, next.circle, c, now)
	l.trim(h.Owner, q, now, maxTied)
}

// enqueue stores a circle as the last of a queue.
func (l *Ledger) enqueue(q *circleQueue, hash Tag, c circle, now int64) {
	if q.bytes == 0 {
		q.first = hash
	} else {
		last := l.circle(q.last)
		last.next = hash
		l.putCircle(q.last, last)
	}
	c.next, c.queued = Tag{}, now|1 // never 0
	l.putCircle(hash, c)
	q.last, q.bytes = hash, q.bytes+c.size()
}

// trim gives up the first circles of a queue that are old or have no room, and stores the queue.
func (l *Ledger) trim(o Owner, q circleQueue, now int64, room int) {
	isOld := func(at int64) bool { return now-at > tiedTime }
	for q.bytes > 0 {
		hash, c, full := q.first, l.circle(q.first), q.bytes > room
		if !full && !isOld(c.queued) {
			break
		}
		q.first, q.bytes = c.next, q.bytes-c.size()
		if full || isOld(c.used) {
			l.dissolve(hash, c)
		} else {
			l.enqueue(&q, hash, c, now)
		}
	}
	if key := Tag(o).stateKey(queuesKind); q.bytes == 0 {
		l.states.remove(key)
	} else {
		l.states.put(key, state{value: q.body(nil)})
	}
}

// dissolve deletes a circle. Its members forget it, and all before it.
func (l *Ledger) dissolve(hash Tag, c circle) {
	members, _ := DecodeTies(c.members)
	for _, m := range members.All {
		s := l.seats(m.Variable)
		if i := slices.IndexFunc(s.all, func(one seat) bool { return one.circle == hash }); i >= 0 {
			s.forget(i)
			l.putSeats(m.Variable, s)
		}
	}
	l.states.remove(hash.stateKey(circlesKind))
}

// untie gives up the old circles of some principals, and all of those that have no device any more. The order makes no difference.
func (l *Ledger) untie(owners []Owner, now int64) {
	for _, o := range owners {
		room := maxTied
		if l.devices.usage.of[o].Devices == 0 {
			room = 0
		}
		if q := l.circleQueue(o); q.bytes > 0 {
			l.trim(o, q, l.devices.times.believed(now), room)
		}
	}
}

// add replaces an earlier seat in the same circle, and forgets those for which there is no room any more.
func (s *seats) add(next seat) {
	s.all = append(slices.DeleteFunc(s.all, func(old seat) bool { return old.circle == next.circle }), next)
	ties := 0
	for i, one := range slices.Backward(s.all) {
		if ties += one.others; ties > MaxTies {
			s.forget(i)
			return
		}
	}
}

// forget drops the seats up to one.
func (s *seats) forget(last int) { s.all, s.forgotten = s.all[last+1:], s.all[last].position }

func (l *Ledger) ties(variable Tag) Ties {
	s := l.seats(variable)
	ties := Ties{Forgotten: s.forgotten}
	for _, one := range s.all {
		members, _ := DecodeTies(l.circle(one.circle).members)
		for _, m := range members.All {
			if m.Position = one.position; m.Variable != variable {
				ties.All = append(ties.All, m)
			}
		}
	}
	return ties
}
