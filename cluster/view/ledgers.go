package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// MaxLedgers is the most ledgers that the transactional state of a cluster is divided among.
const MaxLedgers = 64

// Ledgers says how a cluster divides the transactional state of its grains. It is fixed when the cluster is founded.
//
// Ledger 0 is on all silos. In the zero value it is the only one. Otherwise ledgers 1 to Count hold the transactional
// state, each on Replicas silos.
type Ledgers struct{ Count, Replicas int }

// Of is the number of the ledger that holds a grain's transactional state.
func (l Ledgers) Of(grain wire.ID) int {
	if l.Count == 0 {
		return 0
	}
	return 1 + Slot(grain)%l.Count
}

// Setting is how stores and members record l: "" for one ledger.
func (l Ledgers) Setting() string {
	if l.Count == 0 {
		return ""
	}
	return fmt.Sprintf(ledgersSetting, l.Count, l.Replicas)
}

const ledgersSetting, ledgersName = "%d ledgers of %d replicas", "ledgers"

func (l Ledgers) String() string { return cmp.Or(l.Setting(), "one ledger") }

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
			if _, err := fmt.Sscanf(v.Value, ledgersSetting, &l.Count, &l.Replicas); err == nil && 0 < l.Count && l.Count <= MaxLedgers && l.Replicas > 0 {
				return l
			}
		}
	}
	return Ledgers{}
}

// Staying lists the silos that replicas of ledgers are placed on, by ID: those that live and do not leave.
func (t *Table) Staying() (silos []SiloID) {
	for i := range t.Members {
		if m := &t.Members[i]; m.State == Joining || m.State == Active {
			silos = append(silos, m.ID)
		}
	}
	return silos
}

// Place chooses the replicas of each ledger among silos. Element n-1 has those of ledger n, the leader first. The order
// of silos does not matter.
//
// It is rendezvous hashing, evened out afterwards. So the silos lead equally many ledgers and have about equally many
// replicas, and most replicas stay where they are when a silo comes or goes.
//
// Founders compute the first replicas with it, each by itself: it must give the same answer in every build.
func (l Ledgers) Place(silos []SiloID) [][]SiloID {
	silos = slices.Sorted(slices.Values(silos))
	p := placement{seats: make([][]int, l.Count), load: make([]int, len(silos))}
	for _, id := range silos {
		p.seeds = append(p.seeds, seedOf(id))
	}
	if len(silos) > 0 {
		p.fill(1)
		p.even(0)
		p.fill(min(l.Replicas, len(silos)))
		p.even(1)
	}
	placed := make([][]SiloID, l.Count)
	for ledger, seats := range p.seats {
		for _, silo := range seats {
			placed[ledger] = append(placed[ledger], silos[silo])
		}
	}
	return placed
}

// placement is the work of Place. Ledgers and silos are indexes.
type placement struct {
	seeds []uint64 // by silo
	load  []int    // by silo
	seats [][]int  // the silos of each ledger
}

func (p *placement) weight(ledger, silo int) uint64 { return mix(p.seeds[silo], uint64(ledger)) }

// fill gives each ledger its heaviest silos until it has n.
func (p *placement) fill(n int) {
	for ledger := range p.seats {
		for len(p.seats[ledger]) < n {
			best := -1
			for silo := range p.seeds {
				if !slices.Contains(p.seats[ledger], silo) && (best < 0 || p.weight(ledger, silo) > p.weight(ledger, best)) {
					best = silo
				}
			}
			p.seats[ledger] = append(p.seats[ledger], best)
			p.load[best]++
		}
	}
}

// even moves replicas to silos that have at least two fewer, while there are any. The first seats of a ledger stay.
func (p *placement) even(fixed int) {
	for {
		var seat *int
		to, gap, heaviest := 0, 2, uint64(0)
		for ledger, seats := range p.seats {
			for i := fixed; i < len(seats); i++ {
				for silo := range p.seeds {
					g := p.load[seats[i]] - p.load[silo]
					if g < gap || slices.Contains(seats, silo) {
						continue
					}
					if w := p.weight(ledger, silo); g > gap || w >= heaviest {
						seat, to, gap, heaviest = &seats[i], silo, g, w
					}
				}
			}
		}
		if seat == nil {
			return
		}
		p.load[*seat]--
		p.load[to]++
		*seat = to
	}
}
