package view

import (
	"cmp"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"
)

// This file computes which member is to hold each slot of a pool. Registry.arrange calls place whenever the members change,
// on every silo, so the result must be deterministic. It works in three steps: rooms computes each member's quota, shed
// takes slots from members over their quota, and deal gives the free slots to members under it.

// candidate is a member that slots of a pool may be given to.
type candidate struct {
	seat seat
	seed uint64 // of its store: a restarted silo has the same weights as before
}

// place gives every row its target: a function of the candidates and of the targets before.
//
// Each candidate gets ⌊Slots/n⌋ or one more. Beyond that bound only what must move moves: slots whose
// target is gone, and as many as a candidate has too many. Among those, a slot goes to the candidate with
// the highest weight for it that has room: rendezvous hashing (Thaler and Ravishankar 1998) with bounded
// loads (Mirrokni, Thorup, Zadimoghaddam 2018), the bound being as low as it can be. With the targets
// before at hand the low bound costs no cascades of moves, which it does where placement is computed from
// the members alone.
//
// It costs O(Slots × candidates that have room), and less than O(Slots) allocations.
func place(rows *[Slots]row, from []candidate) {
	if len(from) == 0 {
		for i := range rows {
			rows[i].target = 0
		}
		return
	}

	seats := make([]seat, len(from)) // In a cluster of the usual size, a scan of it is faster than a map.
	for i, c := range from {
		seats[i] = c.seat
	}

	load := make([]int, len(from))
	var free []int
	for slot := range rows {
		if i := slices.Index(seats, rows[slot].target); i >= 0 {
			load[i]++
		} else {
			free = append(free, slot)
		}
	}

	room := rooms(load, from)
	if slices.Min(room) < 0 {
		free = append(free, shed(rows, from, seats, room)...)
	}
	if len(free) > 0 {
		deal(rows, from, free, room)
	}
}

// rooms says how many slots each candidate is to get, or, if negative, to give away. load is how many slots each is the
// target of now. Where the slots do not divide evenly, the candidates that have the most now keep one more.
func rooms(load []int, from []candidate) []int {
	n := len(from)
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}

	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(load[b], load[a]), cmp.Compare(from[a].seed, from[b].seed), cmp.Compare(from[a].seat, from[b].seat))
	})

	room := make([]int, n)
	for rank, i := range order {
		room[i] = Slots/n - load[i]
		if rank < Slots%n {
			room[i]++
		}
	}

	return room
}

// shed picks the slots that overloaded candidates give away: those with the highest weight for a candidate that has room.
func shed(rows *[Slots]row, from []candidate, seats []seat, room []int) (free []int) {
	type wanted struct {
		slot   int
		weight uint64
	}

	surplus := make([][]wanted, len(from))
	for slot := range rows {
		i := slices.Index(seats, rows[slot].target)
		if i < 0 || room[i] >= 0 {
			continue
		}

		w := wanted{slot: slot}
		for j, c := range from {
			if room[j] > 0 {
				w.weight = max(w.weight, mix(c.seed, uint64(slot)))
			}
		}

		surplus[i] = append(surplus[i], w)
	}

	for i, all := range surplus {
		slices.SortFunc(all, func(a, b wanted) int {
			if a.weight != b.weight {
				return cmp.Compare(b.weight, a.weight)
			}
			return cmp.Compare(a.slot, b.slot)
		})

		for _, w := range all[:min(len(all), -min(room[i], 0))] {
			free = append(free, w.slot)
		}
	}

	return free
}

// deal gives the free slots to those who have room, each to the one with the highest weight for it. The positive rooms add
// up to the number of free slots, so each slot finds a candidate.
func deal(rows *[Slots]row, from []candidate, free []int, room []int) {
	var isFree [Slots]bool
	for _, slot := range free {
		isFree[slot] = true
	}

	for _, slot := range dealOrder() {
		if !isFree[slot] {
			continue
		}

		best := -1
		weight := uint64(0)
		for i, c := range from {
			if w := mix(c.seed, uint64(slot)); room[i] > 0 && (best < 0 || w > weight) {
				best = i
				weight = w
			}
		}

		rows[slot].target = from[best].seat
		room[best]--
	}
}

// dealOrder is all slots in the order in which they are dealt: neighbours are not dealt together.
var dealOrder = sync.OnceValue(func() []int {
	order := make([]int, Slots)
	for i := range order {
		order[i] = i
	}

	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(mix(uint64(a), 1), mix(uint64(b), 1)) }) // mix is one to one
	return order
})

func seedOf(id SiloID) uint64 { return xxh3.HashString(string(id)) }
