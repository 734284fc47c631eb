//go:build !martinelli_page

package commit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the methods of groups, which maintain the dependencies between variables that devices have changed
// atomically ([Ties]). Pushes call add for each group and expire once a day, and Ledger.Tap calls groups.dependencies. A variable
// set is a set of variables that a group has changed together. The memberships of a variable list the variable sets that it has
// recently belonged to. The queue of a principal links its variable sets, oldest first, to bound their total size and their age.
//
// All three are systemRecords of the kinds below, so they are included in snapshots and backups. Only this file writes them, so
// decoding cannot fail.
const variableSetsKind, queuesKind, setMembershipsKind = "martinelli.circles", "martinelli.circle-queues", "martinelli.seats"

// The ledger may drop a variable set at any time, which raises Ties.Forgotten for its variables. A device that lacks the forgotten
// group then does not apply a state of such a variable that it receives from a device of another principal.
const (
	// maxVariableSetBytes bounds the total size of the variable sets of one principal.
	maxVariableSetBytes = 4 << 20
	// variableSetRetention is how long a variable set is kept after its last group, as long as the size limit allows. It may be
	// kept up to twice as long.
	variableSetRetention = sharedRetention
)

// size returns the approximate size of a variable set and its memberships, in bytes.
func (c variableSet) size() int { return 256 + 64*c.memberCount }

func (t Tag) stateKey(kind string) StateKey {
	return StateKey{Grain: wire.NewID(kind, hex.EncodeToString(t[:])), State: wire.PlaceState}
}

func (g *groups) variableSet(hash Tag) variableSet {
	c, _ := decodeVariableSet(g.records.get(hash.stateKey(variableSetsKind)))
	return c
}

func (g *groups) putVariableSet(hash Tag, c variableSet) {
	g.records.put(hash.stateKey(variableSetsKind), c.body(nil))
}

func (g *groups) variableSetQueue(o Owner) variableSetQueue {
	q, _ := decodeVariableSetQueue(g.records.get(Tag(o).stateKey(queuesKind)))
	return q
}

func (g *groups) setMemberships(variable Tag) setMemberships {
	s, _ := decodeSetMemberships(g.records.get(variable.stateKey(setMembershipsKind)))
	return s
}

func (g *groups) putSetMemberships(variable Tag, s setMemberships) {
	g.records.put(variable.stateKey(setMembershipsKind), s.body(nil))
}

// add records that a group of owner o has changed the variables in members together, at the given position and time. Each
// variable gets a membership, which identifies the variable set by the hash of its members and holds the position of the variable
// set's last group. An existing variable set only has its time of use updated, and stays in its current queue.
func (g *groups) add(o Owner, members []Tie, pos uint64, now int64) {
	slices.SortFunc(members, func(a, b Tie) int { return bytes.Compare(a.Variable[:], b.Variable[:]) })
	members = slices.Compact(members)
	if len(members) < 2 {
		return
	}

	encoded := (&Ties{All: members}).Append(nil)
	sum := sha256.Sum256(encoded)
	next := setMembership{variableSet: Tag(sum[:]), others: len(members) - 1, position: pos}
	for _, m := range members {
		s := g.setMemberships(m.Variable)
		s.add(next)
		g.putSetMemberships(m.Variable, s)
	}

	c := g.variableSet(next.variableSet)
	c.used = now
	if c.queued != 0 {
		g.putVariableSet(next.variableSet, c)
		return
	}

	c.members = encoded
	c.memberCount = len(members)
	q := g.variableSetQueue(o)
	g.enqueue(&q, next.variableSet, c, now)
	g.trim(o, q, now, maxVariableSetBytes)
}

// enqueue stores a variable set at the end of a queue. The queue is a linked list from q.first to q.last, linked by next. q.bytes is 0
// if the queue is empty, and c.queued is 0 only for a variable set that does not exist.
func (g *groups) enqueue(q *variableSetQueue, hash Tag, c variableSet, now int64) {
	if q.bytes == 0 {
		q.first = hash
	} else {
		last := g.variableSet(q.last)
		last.next = hash
		g.putVariableSet(q.last, last)
	}

	c.next, c.queued = Tag{}, now|1 // never 0
	g.putVariableSet(hash, c)
	q.last, q.bytes = hash, q.bytes+c.size()
}

// trim drops variable sets from the front of a queue while they are old or the queue exceeds maxBytes, and stores the queue. A
// variable set that was queued long ago but used recently moves to the end instead, if the queue is within maxBytes.
func (g *groups) trim(o Owner, q variableSetQueue, now int64, maxBytes int) {
	isOld := func(at int64) bool { return now-at > variableSetRetention }
	for q.bytes > 0 {
		hash, c, full := q.first, g.variableSet(q.first), q.bytes > maxBytes
		if !full && !isOld(c.queued) {
			break
		}

		q.first, q.bytes = c.next, q.bytes-c.size()
		if full || isOld(c.used) {
			g.removeVariableSet(hash, c)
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

// removeVariableSet deletes a variable set. Each of its members forgets the variable set's membership and all earlier memberships,
// because Ties.Forgotten is a single position.
func (g *groups) removeVariableSet(hash Tag, c variableSet) {
	members, _ := DecodeTies(c.members)
	for _, m := range members.All {
		s := g.setMemberships(m.Variable)
		if i := slices.IndexFunc(s.all, func(candidate setMembership) bool { return candidate.variableSet == hash }); i >= 0 {
			s.forget(i)
			g.putSetMemberships(m.Variable, s)
		}
	}

	g.records.remove(hash.stateKey(variableSetsKind))
}

// expire drops the old variable sets of an owner, or all of them if the owner has no device any more.
func (g *groups) expire(o Owner, now int64, hasDevices bool) {
	maxBytes := maxVariableSetBytes
	if !hasDevices {
		maxBytes = 0
	}
	if q := g.variableSetQueue(o); q.bytes > 0 {
		g.trim(o, q, now, maxBytes)
	}
}

// add appends a membership, replacing any earlier membership in the same variable set. It forgets the oldest memberships if the
// variable exceeds MaxTies.
func (s *setMemberships) add(next setMembership) {
	s.all = append(slices.DeleteFunc(s.all, func(old setMembership) bool { return old.variableSet == next.variableSet }), next)
	dependencies := 0
	for i, membership := range slices.Backward(s.all) {
		dependencies += membership.others
		if dependencies > MaxTies {
			s.forget(i)
			return
		}
	}
}

// forget drops the memberships up to the index last, and records the position of that membership's group as forgotten.
func (s *setMemberships) forget(last int) { s.all, s.forgotten = s.all[last+1:], s.all[last].position }

// dependencies returns the other variables of the latest groups that have changed a variable.
func (g *groups) dependencies(variable Tag) Ties {
	s := g.setMemberships(variable)
	dependencies := Ties{Forgotten: s.forgotten}
	for _, membership := range s.all {
		members, _ := DecodeTies(g.variableSet(membership.variableSet).members)
		for _, m := range members.All {
			m.Position = membership.position
			if m.Variable != variable {
				dependencies.All = append(dependencies.All, m)
			}
		}
	}

	return dependencies
}
