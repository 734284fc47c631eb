package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file maps slots to ledgers, and ledgers to silos. Both are pure functions, so every node computes the same answer
// from the same view. PlaceIn only says where replicas should be: Roster (roster.go) moves them there, one step at a time.

// MaxLedgers is the most ledgers that the transactional state of a cluster is divided among.
const MaxLedgers = 64

// Ledgers says how a cluster divides the transactional state of its grains. It is fixed when the cluster is founded.
//
// Ledger 0 is on all silos. In the zero value it is the only one. Otherwise ledgers 1 to Count hold the transactional
// state, each on Replicas silos.
type Ledgers struct {
	Count, Replicas int
	// Whole says that they hold the saved states, journals and reminders of their grains too. A cluster that was founded before
	// format 6 has these in ledger 0.
	Whole bool
}

// Of is the number of the ledger that holds the transactional state of a grain that is in no group.
func (l Ledgers) Of(grain wire.ID) int { return l.OfSlot(Slot(grain)) }

// OfSlot is the number of the ledger of the grains that a hash or their group puts into a slot.
func (l Ledgers) OfSlot(slot int) int {
	if l.Count == 0 {
		return 0
	}
	return 1 + slot%l.Count
}

// Setting is how stores and members record l: "" for one ledger.
func (l Ledgers) Setting() string {
	switch {
	case l.Count == 0:
		return ""
	case l.Whole:
		return l.String() + wholeSetting
	}

	return l.String()
}

// Silos of earlier releases compare all of a setting, so wholeSetting keeps them out. Their clients read only what is before it.
const ledgersSetting, wholeSetting, ledgersName = "%d ledgers of %d replicas", " with whole grains (format 6)", "ledgers"

// LedgersOf is the inverse of Setting. It takes any other text for one ledger.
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

// Versions are the versions by which a member shows l: none for one ledger.
func (l Ledgers) Versions() []Pair {
	if l.Count == 0 {
		return nil
	}
	return []Pair{{ledgersName, l.Setting()}}
}

// Ledgers returns those of the cluster. Every member shows them, because a silo with others is not let in.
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

// Staying lists the silos that live and do not leave, by ID.
func (t *Table) Staying() (silos []SiloID) {
	for i := range t.Members {
		if m := &t.Members[i]; m.State == Joining || m.State == Active {
			silos = append(silos, m.ID)
		}
	}

	return silos
}

// SameStaying says whether the same silos stay and may vote in two views, with the same zones. Then PlaceIn gives the same for both.
func (t *Table) SameStaying(o *Table) bool {
	same := func(a, b SiloID) bool { return a == b && t.ZoneOf(a) == o.ZoneOf(b) }

	return t.LeaderZone() == o.LeaderZone() && slices.EqualFunc(t.eligibleVoters(), o.eligibleVoters(), same)
}

// Place chooses the replicas of each ledger among silos. Element n-1 has those of ledger n, the leader first. The order
// of silos does not matter.
//
// It is rendezvous hashing, evened out afterwards. So the silos lead equally many ledgers and have about equally many
// replicas, and most replicas stay where they are when a silo comes or goes.
//
// Founders compute the first replicas with it, each by itself: it must give the same answer in every build.
// They do not know each other's zones: the replicas move to those afterwards.
func (l Ledgers) Place(silos []SiloID) [][]SiloID { return l.place(&Table{}, silos) }

// PlaceIn is Place among the silos that stay in a view and may vote. Each replica goes to a zone that has the fewest of that
// ledger so far. The leaders are in the view's LeaderZone, if a silo stays there.
func (l Ledgers) PlaceIn(t *Table) [][]SiloID { return l.place(t, t.eligibleVoters()) }

func (l Ledgers) place(t *Table, silos []SiloID) [][]SiloID {
	silos = slices.Sorted(slices.Values(silos))
	p := placement{replicas: make([][]int, l.Count), load: make([]int, len(silos))}

	// A domain is a zone, or a silo without one. It is numbered by the index of its first silo.
	var zones []domain
	leaders := t.LeaderZone()

	for _, id := range silos {
		zones = append(zones, t.domainOf(id))
		p.seeds, p.zones = append(p.seeds, seedOf(id)), append(p.zones, slices.Index(zones, t.domainOf(id)))
	}

	p.leaders = slices.Index(zones, domain{zone: leaders})
	if len(silos) > 0 {
		// First the leaders alone, so that they are spread evenly. Then the other replicas, while the leaders stay.
		p.fill(1)
		p.even(0)
		p.fill(min(l.Replicas, len(silos)))
		p.even(1)
	}

	placed := make([][]SiloID, l.Count)
	for ledger, replicas := range p.replicas {
		for _, silo := range replicas {
			placed[ledger] = append(placed[ledger], silos[silo])
		}
	}

	return placed
}

// placement is the working state of Place. Ledgers and silos are indexes. Place first chooses and evens out the leaders, and
// then the other replicas.
type placement struct {
	seeds    []uint64 // by silo
	load     []int    // by silo: how many replicas it has
	replicas [][]int  // the silos of each ledger, the leader first
	zones    []int    // by silo: the first silo of its zone

	leaders int // the zone in which leaders belong; -1: any
}

// misfit is how badly a silo suits one position in a ledger's replicas: how many of the other replicas are in its zone. For
// position 0, the leader, it is 1 if the silo is outside the leaders' zone.
func (p *placement) misfit(replicas []int, replica, silo int) (n int) {
	if replica == 0 && p.leaders >= 0 && p.zones[silo] != p.leaders {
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
			least := 0
			replicas := p.replicas[ledger]
			for silo := range p.seeds {
				misfit := p.misfit(replicas, len(replicas), silo)
				if !slices.Contains(replicas, silo) && (best < 0 || misfit < least || misfit == least && p.weight(ledger, silo) > p.weight(ledger, best)) {
					best = silo
					least = misfit
				}
			}

			p.replicas[ledger] = append(p.replicas[ledger], best)
			p.load[best]++
		}
	}
}

// even moves replicas to silos that have at least two fewer and fit as well, until no such move is left. The first fixed
// replicas of each ledger stay.
func (p *placement) even(fixed int) {
	for {
		// Find the move across the greatest gap in load. Among equal gaps, the highest weight wins.
		var replica *int
		to := 0
		gap := 2
		heaviest := uint64(0)
		for ledger, replicas := range p.replicas {
			for i := fixed; i < len(replicas); i++ {
				for silo := range p.seeds {
					g := p.load[replicas[i]] - p.load[silo]
					if g < gap || slices.Contains(replicas, silo) || p.misfit(replicas, i, silo) > p.misfit(replicas, i, replicas[i]) {
						continue
					}

					if w := p.weight(ledger, silo); g > gap || w >= heaviest {
						replica = &replicas[i]
						to = silo
						gap = g
						heaviest = w
					}
				}
			}
		}

		if replica == nil {
			return
		}

		p.load[*replica]--
		p.load[to]++
		*replica = to
	}
}
