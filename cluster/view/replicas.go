package view

import (
	"cmp"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file chooses the silos that store a variable, by rendezvous hashing. The candidates are called keepers: see
// Member.Keeps. They have nothing to do with the type Keeper. Each keeper has a weight for the variable, and the highest
// weights win. With zones the choice goes in rounds, and each round takes one keeper from every zone. rank gives one
// member's position in the same order without building the list.

// keeperEntry is a member that variables are kept on.
type keeperEntry struct {
	seed uint64 // the hash of its store id; at is its index in Table.Members
	at   int
}

// Keeps says whether a member counts among those that variables are kept on: it serves, or it is expected
// back because its store still votes.
func (m *Member) Keeps() bool { return m.State == Active || m.State == Leaving || m.Voter }

// Keepers lists the members that variables are kept on, by ID.
func (t *Table) Keepers() []Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m Member) bool { return !m.Keeps() })
}

// Replicas returns the n members on which a variable is kept, those with the highest weight first:
// rendezvous hashing over Keepers, some of which may be down. wire.Everywhere, or more than there are,
// stands for all of them. It costs one look at each keeper, and sorts n.
//
// With zones, the best keeper of each zone comes first, then the second best of each, and so on. The first
// replica is the same as without zones. Adding a keeper never makes another keeper a replica.
func (t *Table) Replicas(variable wire.ID, n int) []Member {
	h := hash(variable)
	n = t.replicas(n)
	if t.zoned {
		return t.spread(h, n)
	}

	best := make([]ranked, 0, n+1)
	for _, k := range t.keep {
		r := ranked{mix(k.seed, h), k.at}
		if len(best) == n && (n == 0 || before(best[n-1], r) < 0) {
			continue
		}

		i, _ := slices.BinarySearchFunc(best, r, before)
		best = slices.Insert(best, i, r)
		if len(best) > n {
			best = best[:n]
		}
	}

	replicas := make([]Member, n)
	for i, r := range best {
		replicas[i] = t.Members[r.at]
	}

	return replicas
}

// ranked is a keeper with its weight for a variable.
type ranked struct {
	weight uint64
	at     int
}

// before orders keepers, the best first. Members are sorted by ID.
func before(a, b ranked) int { return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.at, b.at)) }

// spread is Replicas with zones, for the hash of a variable. In each round, every zone offers its best keeper after the one
// that it gave last (taken), and the offers are taken by weight. n is at most the number of keepers, so the loop ends.
func (t *Table) spread(h uint64, n int) []Member {
	replicas := make([]Member, 0, n)
	var few [8]ranked
	taken := few[:0] // the last of each zone; in the first round, a weight before all
	for range t.zoneKeepers {
		taken = append(taken, ranked{math.MaxUint64, -1})
	}

	for len(replicas) < n {
		var some [8]ranked
		round := some[:0]
		for zone, keepers := range t.zoneKeepers {
			best := ranked{at: -1}
			for _, k := range keepers {
				if r := (ranked{mix(k.seed, h), k.at}); taken[zone].beats(r) && (best.at < 0 || r.beats(best)) {
					best = r
				}
			}

			if best.at >= 0 {
				taken[zone], round = best, append(round, best)
			}
		}

		slices.SortFunc(round, before)
		for _, r := range round[:min(len(round), n-len(replicas))] {
			replicas = append(replicas, t.Members[r.at])
		}
	}

	return replicas
}

// beats says that r comes before o.
func (r ranked) beats(o ranked) bool {
	return r.weight > o.weight || r.weight == o.weight && r.at < o.at
}

// IsReplica says whether Replicas has a member. It allocates nothing.
func (t *Table) IsReplica(variable wire.ID, n int, id SiloID) bool {
	at, ok := t.find(id)
	if !ok || !t.Members[at].Keeps() {
		return false
	}

	n = t.replicas(n)
	return n == len(t.keep) || t.rank(variable, at) < n
}

// WouldBeReplica says whether Replicas would have a member if that was among the Keepers.
func (t *Table) WouldBeReplica(variable wire.ID, n int, id SiloID) bool {
	at, ok := t.find(id)
	return ok && (n < 0 || t.rank(variable, at) < cmp.Or(n, DefaultReplicas))
}

// rank is how many keepers come before the member at an index, for a variable.
func (t *Table) rank(variable wire.ID, at int) (better int) {
	h := hash(variable)
	own := ranked{mix(seedOf(t.Members[at].ID), h), at}
	if !t.zoned {
		return own.beatenBy(t.keep, h)
	}

	// The member is taken in the round that equals its position in its own zone. Before it come the keepers of all earlier
	// rounds, and the better ones of that round.
	round := own.beatenBy(t.zoneKeepersOf[at], h)
	for _, keepers := range t.zoneKeepers {
		better += min(len(keepers), round)
		if own.beatenBy(keepers, h) > round { // the zone's keeper of that round is better
			better++
		}
	}

	return better
}

// beatenBy counts the keepers that come before r, for the hash of a variable.
func (r ranked) beatenBy(keepers []keeperEntry, h uint64) (n int) {
	for _, k := range keepers {
		if (ranked{mix(k.seed, h), k.at}).beats(r) {
			n++
		}
	}

	return n
}

// replicas is how many members a variable is kept on whose declaration says n.
func (t *Table) replicas(n int) int {
	if n == 0 {
		n = DefaultReplicas
	}
	if n < 0 || n > len(t.keep) {
		n = len(t.keep)
	}

	return n
}
