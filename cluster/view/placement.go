package view

import (
	"cmp"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"
)

// This file computes which member should hold each slot of a pool, a set of kinds that the same members host. That member is the
// slot's target, and is stored in the slot's row. Registry.assignSlots calls place on every silo whenever the members change, so
// the result must be deterministic. It works in three steps: remainingCapacities compares each member's slots with its quota,
// shedExcess takes slots from members over their quota, and assignFree gives the free slots to members under their quota.

// candidate is a member that slots of a pool may be given to.
type candidate struct {
	memberNumber memberNumber
	seed         uint64 // the hash of its store id, so that a restarted silo has the same weights as before
}

// place sets the target of every row. The result is a function of the candidates and of the previous targets.
//
// Each candidate gets ⌊Slots/n⌋ slots or one more. A slot moves only if it has to: because its target is gone, or because its
// target has too many slots. Each such slot goes to the candidate with the highest weight for it among those with remaining
// capacity. This is rendezvous hashing (Thaler and Ravishankar 1998) with bounded loads (Mirrokni, Thorup, Zadimoghaddam 2018),
// with the lowest possible bound. Because the previous targets are known, the low bound causes no cascades of moves, as it would
// if the placement were computed from the members alone.
//
// It costs O(Slots × candidates with remaining capacity), and fewer than O(Slots) allocations.
func place(rows *[Slots]row, hosts []candidate) {
	if len(hosts) == 0 {
		for i := range rows {
			rows[i].target = 0
		}
		return
	}

	memberNumbers := make([]memberNumber, len(hosts)) // In a cluster of the usual size, scanning this slice is faster than a map lookup.
	for i, c := range hosts {
		memberNumbers[i] = c.memberNumber
	}

	load := make([]int, len(hosts))
	var free []int
	for slot := range rows {
		if i := slices.Index(memberNumbers, rows[slot].target); i >= 0 {
			load[i]++
		} else {
			free = append(free, slot)
		}
	}

	capacity := remainingCapacities(load, hosts)
	if slices.Min(capacity) < 0 {
		free = append(free, shedExcess(rows, hosts, memberNumbers, capacity)...)
	}
	if len(free) > 0 {
		assignFree(rows, hosts, free, capacity)
	}
}

// remainingCapacities returns how many slots each candidate should gain or, if negative, give away. load is the number of slots that
// each candidate is currently the target of. If the slots do not divide evenly, the candidates that currently have the most keep
// one more.
func remainingCapacities(load []int, hosts []candidate) []int {
	n := len(hosts)
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}

	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(load[b], load[a]), cmp.Compare(hosts[a].seed, hosts[b].seed), cmp.Compare(hosts[a].memberNumber, hosts[b].memberNumber))
	})

	capacity := make([]int, n)
	for rank, i := range order {
		capacity[i] = Slots/n - load[i]
		if rank < Slots%n {
			capacity[i]++
		}
	}

	return capacity
}

// shedExcess picks the slots that overloaded candidates give away: those with the highest weight for a candidate with remaining
// capacity.
func shedExcess(rows *[Slots]row, hosts []candidate, memberNumbers []memberNumber, capacity []int) (free []int) {
	type weightedSlot struct {
		slot   int
		weight uint64
	}

	excess := make([][]weightedSlot, len(hosts))
	for slot := range rows {
		i := slices.Index(memberNumbers, rows[slot].target)
		if i < 0 || capacity[i] >= 0 {
			continue
		}

		w := weightedSlot{slot: slot}
		for j, c := range hosts {
			if capacity[j] > 0 {
				w.weight = max(w.weight, mix(c.seed, uint64(slot)))
			}
		}

		excess[i] = append(excess[i], w)
	}

	for i, slots := range excess {
		slices.SortFunc(slots, func(a, b weightedSlot) int {
			if a.weight != b.weight {
				return cmp.Compare(b.weight, a.weight)
			}
			return cmp.Compare(a.slot, b.slot)
		})

		for _, w := range slots[:min(len(slots), -min(capacity[i], 0))] {
			free = append(free, w.slot)
		}
	}

	return free
}

// assignFree gives each free slot to the candidate with the highest weight for it among those with remaining capacity. The
// positive values in capacity add up to the number of free slots, so each slot finds a candidate.
func assignFree(rows *[Slots]row, hosts []candidate, free []int, capacity []int) {
	var isFree [Slots]bool
	for _, slot := range free {
		isFree[slot] = true
	}

	for _, slot := range assignOrder() {
		if !isFree[slot] {
			continue
		}

		best := -1
		weight := uint64(0)
		for i, c := range hosts {
			if w := mix(c.seed, uint64(slot)); capacity[i] > 0 && (best < 0 || w > weight) {
				best = i
				weight = w
			}
		}

		rows[slot].target = hosts[best].memberNumber
		capacity[best]--
	}
}

// assignOrder returns all slots in the order in which they are assigned. The order is shuffled, so that adjacent slots are not
// assigned together.
var assignOrder = sync.OnceValue(func() []int {
	order := make([]int, Slots)
	for i := range order {
		order[i] = i
	}

	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(mix(uint64(a), 1), mix(uint64(b), 1)) }) // mix is injective, so there are no ties
	return order
})

func seedOf(id SiloID) uint64 { return xxh3.HashString(string(id)) }
