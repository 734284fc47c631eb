package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file maps slots to ledgers, and ledgers to silos. Both are pure functions, so every node computes the same answer from the
// same view. PlaceIn only computes where replicas should be: Roster (ledgers_roster.go) moves them there, one step at a time.

// MaxLedgers is the maximum number of ledgers over which a cluster's transactional state can be sharded.
const MaxLedgers = 64

// Ledgers describes how a cluster shards the transactional state of its grains. It is fixed when the cluster is bootstrapped.
//
// Ledger 0 is on all silos. In the zero value it is the only one. Otherwise ledgers 1 to Count hold the transactional
// state, each on Replicas silos.
type Ledgers struct {
	Count, Replicas int
	// Whole reports whether the ledgers also hold the saved states, journals and reminders of their grains. A cluster that was
	// bootstrapped before format 6 keeps these in ledger 0.
	Whole bool
}

// Of returns the number of the ledger that holds the transactional state of a grain without a grouping.
func (l Ledgers) Of(grain wire.ID) int { return l.OfSlot(Slot(grain)) }

// OfSlot returns the number of the ledger for the grains in a slot, whether their own hash or their group puts them there.
func (l Ledgers) OfSlot(slot int) int {
	if l.Count == 0 {
		return 0
	}
	return 1 + slot%l.Count
}

// Setting returns the text with which stores and members record l. It is "" for a single ledger.
func (l Ledgers) Setting() string {
	switch {
	case l.Count == 0:
		return ""
	case l.Whole:
		return l.String() + wholeSetting
	}

	return l.String()
}

// Silos of earlier releases compare the entire setting, so the suffix wholeSetting keeps them out of the cluster. Their clients
// parse only the text before the suffix.
const ledgersSetting, wholeSetting, ledgersName = "%d ledgers of %d replicas", " with whole grains (format 6)", "ledgers"

// LedgersOf is the inverse of Setting. It interprets any other text as a single ledger.
func LedgersOf(setting string) Ledgers {
	l := Ledgers{Whole: strings.HasSuffix(setting, wholeSetting)}
	if _, err := fmt.Sscanf(setting, ledgersSetting, &l.Count, &l.Replicas); err != nil || l.Count < 1 || l.Count > MaxLedgers || l.Replicas < 1 {
		return Ledgers{}
	}
	return l
}

func (l Ledgers) String() string {
	if l.Count == 0 {
		return "one ledger"
	}
	return fmt.Sprintf(ledgersSetting, l.Count, l.Replicas)
}

// Versions returns the metadata entries with which a member advertises l. There are none for a single ledger.
func (l Ledgers) Versions() []Pair {
	if l.Count == 0 {
		return nil
	}
	return []Pair{{ledgersName, l.Setting()}}
}

// Ledgers returns the cluster's ledger configuration. Every member advertises the same one, because a silo with a different one
// is not admitted.
func (t *Table) Ledgers() (l Ledgers) {
	for i := range t.Members {
		for _, v := range t.Members[i].Versions {
			if v.Name != ledgersName {
				continue
			}

			l = LedgersOf(v.Value)
			if l.Count > 0 {
				return l
			}
		}
	}

	return Ledgers{}
}

// Staying lists the silos that are alive and not leaving, sorted by ID.
func (t *Table) Staying() (silos []SiloID) {
	for i := range t.Members {
		if m := &t.Members[i]; m.State == Joining || m.State == Active {
			silos = append(silos, m.ID)
		}
	}

	return silos
}

// SameStaying reports whether two views have the same joining or active silos that may vote, in the same zones. If
// so, PlaceIn returns the same result for both.
func (t *Table) SameStaying(o *Table) bool {
	same := func(a, b SiloID) bool { return a == b && t.ZoneOf(a) == o.ZoneOf(b) }

	return t.LeaderZone() == o.LeaderZone() && slices.EqualFunc(t.eligibleVoters(), o.eligibleVoters(), same)
}

// Place chooses the replicas of each ledger among silos. Element n-1 lists the replicas of ledger n, the leader first. The order
// of silos does not matter.
//
// It uses rendezvous hashing and then evens out the result. So the silos lead equally many ledgers and have about equally many
// replicas, and most replicas stay where they are when a silo joins or leaves.
//
// Each bootstrap silo uses Place independently to compute the initial replicas, so it must give the same answer in every build.
// The bootstrap silos do not know each other's zones, so the replicas are spread over the zones afterwards.
func (l Ledgers) Place(silos []SiloID) [][]SiloID { return l.place(&Table{}, silos) }

// PlaceIn is like Place, among the joining or active silos of a view that may vote. Each replica goes to a zone that has the fewest
// replicas of that ledger so far. The leaders are in the view's LeaderZone, if that zone has such a silo.
func (l Ledgers) PlaceIn(t *Table) [][]SiloID { return l.place(t, t.eligibleVoters()) }

func (l Ledgers) place(t *Table, silos []SiloID) [][]SiloID {
	silos = slices.Sorted(slices.Values(silos))
	p := placement{replicas: make([][]int, l.Count), load: make([]int, len(silos))}

	// A failure domain is a zone, or a silo without a zone. It is numbered by the index of its first silo.
	var zones []failureDomain
	leaderZone := t.LeaderZone()

	for _, id := range silos {
		zones = append(zones, t.domainOf(id))
		p.seeds, p.zones = append(p.seeds, seedOf(id)), append(p.zones, slices.Index(zones, t.domainOf(id)))
	}

	p.leaderZone = slices.Index(zones, failureDomain{zone: leaderZone})
	if len(silos) > 0 {
		// Place the leaders first, so that they are spread evenly. Then place the other replicas without moving the leaders.
		p.fill(1)
		p.rebalance(0)
		p.fill(min(l.Replicas, len(silos)))
		p.rebalance(1)
	}

	placed := make([][]SiloID, l.Count)
	for ledger, replicas := range p.replicas {
		for _, silo := range replicas {
			placed[ledger] = append(placed[ledger], silos[silo])
		}
	}

	return placed
}

// placement is the working state of Place. Ledgers and silos are represented by their indexes. Place first chooses and evens out
// the leaders, and then the other replicas.
type placement struct {
	seeds    []uint64 // by silo
	load     []int    // by silo: how many replicas it has
	replicas [][]int  // the silos of each ledger, the leader first
	zones    []int    // by silo: the first silo of its zone

	leaderZone int // the zone in which the leaders belong; -1 for any zone
}

// penalty measures how badly a silo suits one position in a ledger's replicas: it counts the other replicas in the silo's zone.
// For position 0, the leader, it is 1 if the silo is outside the leader zone.
func (p *placement) penalty(replicas []int, replica, silo int) (n int) {
	if replica == 0 && p.leaderZone >= 0 && p.zones[silo] != p.leaderZone {
		return 1
	}

	for i, other := range replicas {
		if i != replica && p.zones[other] == p.zones[silo] {
			n++
		}
	}

	return n
}

func (p *placement) weight(ledger, silo int) uint64 { return mix(p.seeds[silo], uint64(ledger)) }

// fill adds silos to each ledger until it has n replicas. Among the silos that fit best, it takes the one with the highest
// weight.
func (p *placement) fill(n int) {
	for ledger := range p.replicas {
		for len(p.replicas[ledger]) < n {
			best := -1
			lowest := 0
			replicas := p.replicas[ledger]
			for silo := range p.seeds {
				cost := p.penalty(replicas, len(replicas), silo)
				if !slices.Contains(replicas, silo) && (best < 0 || cost < lowest || cost == lowest && p.weight(ledger, silo) > p.weight(ledger, best)) {
					best = silo
					lowest = cost
				}
			}

			p.replicas[ledger] = append(p.replicas[ledger], best)
			p.load[best]++
		}
	}
}

// rebalance moves replicas to silos that have at least two replicas fewer and fit equally well, until no such move is left. It
// does not move the first numFixed replicas of each ledger.
func (p *placement) rebalance(numFixed int) {
	for {
		// Find the move across the greatest gap in load. Among equal gaps, the highest weight wins.
		var replica *int
		dest := 0
		bestGap := 2
		bestWeight := uint64(0)
		for ledger, replicas := range p.replicas {
			for i := numFixed; i < len(replicas); i++ {
				for silo := range p.seeds {
					loadGap := p.load[replicas[i]] - p.load[silo]
					if loadGap < bestGap || slices.Contains(replicas, silo) || p.penalty(replicas, i, silo) > p.penalty(replicas, i, replicas[i]) {
						continue
					}

					if w := p.weight(ledger, silo); loadGap > bestGap || w >= bestWeight {
						replica = &replicas[i]
						dest = silo
						bestGap = loadGap
						bestWeight = w
					}
				}
			}
		}

		if replica == nil {
			return
		}

		p.load[*replica]--
		p.load[dest]++
		*replica = dest
	}
}
