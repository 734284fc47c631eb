package view

import (
	"cmp"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file chooses the silos that store a variable, by rendezvous hashing. The candidates are the members that store variables,
// or storage members: see Member.Keeps. Each has a weight for the variable, and the highest weights win. With zones the choice
// goes in rounds, and each round takes one of them from every zone. rank gives one member's position in the same order without
// building the list.

// storageMember is a member that stores variables.
type storageMember struct {
	seed  uint64 // the hash of its store id; index is its position in Table.Members
	index int
}

// Keeps reports whether a member stores variables. It does if it serves, or if it is expected back because its store still votes.
func (m *Member) Keeps() bool { return m.State == Active || m.State == Leaving || m.Voter }

// Keepers lists the members that store variables, sorted by ID.
func (t *Table) Keepers() []Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m Member) bool { return !m.Keeps() })
}

// Replicas returns the n members that store a variable, highest weight first. It uses rendezvous hashing over all members that
// store variables, some of which may be down. If n is wire.Everywhere or exceeds the number of those members, it returns all of
// them. It examines each of them once, and sorts only n of them.
//
// With zones, the best member of each zone comes first, then the second best of each, and so on. The first replica is the same as
// without zones. Adding a member never makes another member a replica.
func (t *Table) Replicas(variable wire.ID, n int) []Member {
	h := hash(variable)
	n = t.replicaCount(n)
	if t.zoned {
		return t.zonedReplicas(h, n)
	}

	best := make([]rankedMember, 0, n+1)
	for _, member := range t.storageMembers {
		r := rankedMember{mix(member.seed, h), member.index}
		if len(best) == n && (n == 0 || compareRanked(best[n-1], r) < 0) {
			continue
		}

		i, _ := slices.BinarySearchFunc(best, r, compareRanked)
		best = slices.Insert(best, i, r)
		if len(best) > n {
			best = best[:n]
		}
	}

	replicas := make([]Member, n)
	for i, r := range best {
		replicas[i] = t.Members[r.index]
	}

	return replicas
}

// rankedMember is a storage member with its weight for a variable.
type rankedMember struct {
	weight uint64
	index  int
}

// compareRanked orders members, best first. Members are sorted by ID.
func compareRanked(a, b rankedMember) int {
	return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.index, b.index))
}

// zonedReplicas implements Replicas for a zoned view, given the hash of a variable. In each round, every zone offers its best
// member after the one that it supplied last (taken), and the offers are taken in order of weight. n is at most the number of
// storage members, so the loop ends.
func (t *Table) zonedReplicas(h uint64, n int) []Member {
	replicas := make([]Member, 0, n)
	var takenBuf [8]rankedMember
	taken := takenBuf[:0] // the last member taken from each zone; initially a sentinel that ranks before all members
	for range t.storageByZone {
		taken = append(taken, rankedMember{math.MaxUint64, -1})
	}

	for len(replicas) < n {
		var roundBuf [8]rankedMember
		round := roundBuf[:0]
		for zone, members := range t.storageByZone {
			best := rankedMember{index: -1}
			for _, member := range members {
				if r := (rankedMember{mix(member.seed, h), member.index}); taken[zone].ranksBefore(r) && (best.index < 0 || r.ranksBefore(best)) {
					best = r
				}
			}

			if best.index >= 0 {
				taken[zone], round = best, append(round, best)
			}
		}

		slices.SortFunc(round, compareRanked)
		for _, r := range round[:min(len(round), n-len(replicas))] {
			replicas = append(replicas, t.Members[r.index])
		}
	}

	return replicas
}

// ranksBefore reports whether r ranks before o.
func (r rankedMember) ranksBefore(o rankedMember) bool {
	return r.weight > o.weight || r.weight == o.weight && r.index < o.index
}

// IsReplica reports whether the result of Replicas includes the member id. It allocates nothing.
func (t *Table) IsReplica(variable wire.ID, n int, id SiloID) bool {
	index, ok := t.find(id)
	if !ok || !t.Members[index].Keeps() {
		return false
	}

	n = t.replicaCount(n)
	return n == len(t.storageMembers) || t.rank(variable, index) < n
}

// WouldBeReplica reports whether the result of Replicas would include the member id if that member stored variables.
func (t *Table) WouldBeReplica(variable wire.ID, n int, id SiloID) bool {
	index, ok := t.find(id)
	return ok && (n < 0 || t.rank(variable, index) < cmp.Or(n, DefaultReplicas))
}

// rank returns how many storage members rank before the member at an index, for a variable.
func (t *Table) rank(variable wire.ID, index int) (better int) {
	h := hash(variable)
	own := rankedMember{mix(seedOf(t.Members[index].ID), h), index}
	if !t.zoned {
		return own.countRankedBefore(t.storageMembers, h)
	}

	// The member is taken in the round that equals its position in its own zone. Before it come the members of all earlier
	// rounds, and the better ones of that round.
	round := own.countRankedBefore(t.storageInZoneOf[index], h)
	for _, members := range t.storageByZone {
		better += min(len(members), round)
		if own.countRankedBefore(members, h) > round { // the zone's member of that round is better
			better++
		}
	}

	return better
}

// countRankedBefore counts the members that come before r, for the hash of a variable.
func (r rankedMember) countRankedBefore(members []storageMember, h uint64) (n int) {
	for _, member := range members {
		if (rankedMember{mix(member.seed, h), member.index}).ranksBefore(r) {
			n++
		}
	}

	return n
}

// replicaCount returns the number of members that store a variable that is declared with n replicas.
func (t *Table) replicaCount(n int) int {
	if n == 0 {
		n = DefaultReplicas
	}
	if n < 0 || n > len(t.storageMembers) {
		n = len(t.storageMembers)
	}

	return n
}
