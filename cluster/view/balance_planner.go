package view

import (
	"cmp"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// The Planner moves slots away from the busiest silo: see "Load balancing" in doc.go. Package cluster/silo/internal/balance calls
// Round on the leader of the membership log, with the calls that all silos have counted. Planning is greedy bin packing: plan
// raises a limit on the calls of each silo until fit can place all slots under it. A pool is a set of kinds that the same members
// host, and has its own slots. A Place identifies one slot of one pool. The result is a Steer, the command that moves slots.

// BalanceVersion returns the metadata entry with which a member advertises that it counts calls and allows load balancing.
func BalanceVersion() Pair { return Pair{"balance", "1"} }

// Balances reports whether the member advertises [BalanceVersion].
func (m *Member) Balances() bool { return slices.Contains(m.Versions, BalanceVersion()) }

// MayBalance reports whether slots may be moved for load balancing now. That requires several silos, all of which are active and
// allow it, and that no slot is moving.
func (t *Table) MayBalance() bool {
	blocksBalancing := func(m Member) bool { return m.Alive() && (m.State != Active || !m.Balances()) }
	return len(t.memberNumbers) > 1 && !slices.ContainsFunc(t.Members, blocksBalancing) && t.Settled()
}

// Planner decides which slots to move for load balancing. The leader of the log feeds it rounds, each of which has the loads of
// all silos, collected at the same moment. The zero Planner has seen no round. Reset a Planner to its zero value when a round is
// incomplete, or when another silo has been the leader in between.
//
// The Planner makes a plan from one round, and proposes it only if it would also have relieved the busiest silo in the next
// round. A plan that is based on random noise or a short burst fails that test.
type Planner struct {
	view uint64 // the number of the view in the last round
	plan []Move
	busy map[Place]int // for each slot that could not move (see Busy), the number of rounds for which it is still left out of plans
}

// busyRounds is the number of rounds for which a slot that could not move is left out of plans.
const busyRounds = 16

// Busy records that some slots of the last proposal cannot move now.
func (p *Planner) Busy(places []Place) {
	if p.busy == nil {
		p.busy = map[Place]int{}
	}

	for _, busyPlace := range places {
		p.busy[busyPlace] = busyRounds
	}
}

// Round processes the loads of all live members of t. If the result has moves, the caller should propose it.
func (p *Planner) Round(t *Table, loads []Load) Steer {
	last := *p
	*p = Planner{view: t.Number, busy: last.busy}

	for busyPlace := range p.busy {
		p.busy[busyPlace]--
		if p.busy[busyPlace] == 0 {
			delete(p.busy, busyPlace)
		}
	}

	if last.view != t.Number || !t.MayBalance() { // the silos have not counted over the same period, or under the same placement
		return Steer{}
	}

	r := newRound(t, loads, p.busy)
	// Test the plan of the last round on the calls of this one.
	if len(last.plan) > 0 && r.busiestAfter(last.plan) <= r.maxPlannedLoad() {
		return Steer{t.Number, last.plan}
	}

	p.plan = r.plan()
	return Steer{}
}

// round holds the call counts of one round. Silos are represented by their indexes in the table's Members.
type round struct {
	slots     []loadedSlot // the slots that had calls, in the order in which they are placed
	siloCalls []float64    // the number of calls of each silo
	liveSilos int
}

// loadedSlot is a slot with its calls, its holder, and the silos that may take it.
type loadedSlot struct {
	Place
	calls  float64
	holder int
	hosts  []int
}

func newRound(t *Table, loads []Load, busy map[Place]int) *round {
	calls := map[Place]float64{}
	for _, load := range loads {
		for _, s := range load.Slots {
			calls[Place{s.Pool, s.Slot}] += float64(s.Calls)
		}
	}

	r := &round{siloCalls: make([]float64, len(t.Members)), liveSilos: len(t.memberNumbers)}
	for _, p := range t.pools {
		var hosts []int
		for _, c := range candidates(t.Members, p.kinds[0]) {
			hosts = append(hosts, t.memberNumbers[c.memberNumber])
		}

		// Slots that follow their ledger's leader, and those reported by Planner.Busy, count as load but cannot move.
		fixed := t.WithLedger(p.kinds[0])
		for slot, row := range p.rows {
			if key := (Place{p.id, slot}); calls[key] > 0 {
				s := loadedSlot{key, calls[key], t.memberNumbers[row.holder], hosts}
				if fixed || busy[key] > 0 {
					s.hosts = []int{s.holder}
				}

				r.slots = append(r.slots, s)
				r.siloCalls[t.memberNumbers[row.holder]] += calls[key]
			}
		}
	}

	slices.SortFunc(r.slots, func(a, b loadedSlot) int { // the hardest to place come first
		return cmp.Or(cmp.Compare(len(a.hosts), len(b.hosts)), cmp.Compare(b.calls, a.calls), a.compare(b.Place))
	})

	return r
}

// maxPlannedLoad returns the highest load that a worthwhile plan may leave on the busiest silo. Besides reaching BalanceGain, the
// gain must be at least three standard deviations of that silo's count.
func (r *round) maxPlannedLoad() float64 {
	busiest := slices.Max(r.siloCalls)
	return busiest - max(busiest*float64(tuning.Get().BalanceGain)/100, 3*math.Sqrt(busiest), 1)
}

func (r *round) busiestAfter(plan []Move) float64 {
	targets := make(map[Place]int, len(plan))
	for _, m := range plan {
		targets[Place{m.Pool, m.Slot}] = m.To
	}

	siloCalls := slices.Clone(r.siloCalls)
	for _, s := range r.slots {
		if dest, isMoved := targets[s.Place]; isMoved {
			siloCalls[s.holder] -= s.calls
			siloCalls[dest] += s.calls
		}
	}

	return slices.Max(siloCalls)
}

// plan returns the moves for the lowest limit that the slots fit under, or none if that is not worthwhile. No placement gets
// below the mean, or below the hottest slot.
func (r *round) plan() []Move {
	var total, hottest float64
	for _, s := range r.slots {
		total = total + s.calls
		hottest = max(hottest, s.calls)
	}

	for limit := 1.01 * max(total/float64(r.liveSilos), hottest); limit <= r.maxPlannedLoad(); limit *= 1.02 {
		if moves, fits := r.fit(limit); fits {
			return moves[:min(len(moves), maxMoves)]
		}
	}

	return nil
}

// fit places the slots so that no silo has more calls than limit. The first slot that is placed for each silo stays there, so a
// hot grain does not move; the other slots of its silo move instead. Slots leave only an overloaded silo, and the hotter ones go
// first, so few slots move.
func (r *round) fit(limit float64) (moves []Move, fits bool) {
	placed := make([]float64, len(r.siloCalls)) // by silo: the calls of the slots that are already placed
	expected := slices.Clone(r.siloCalls)       // by silo: placed, plus the calls of its slots that are not placed yet
	for _, s := range r.slots {
		dest := s.holder

		// The slot must move if it does not fit beside the slots that are already placed. It may move if its silo's expected load
		// is over the limit, but then only to a silo that stays under the limit with all its own slots.
		mustMove := placed[dest]+s.calls > limit
		if mustMove || placed[dest] > 0 && expected[dest] > limit {
			switch other := s.leastLoadedHost(placed, expected, limit); {
			case other >= 0 && (mustMove || expected[other]+s.calls <= limit):
				dest = other
				expected[s.holder] -= s.calls
				expected[dest] += s.calls
				moves = append(moves, Move{s.Pool, s.Slot, dest})
			case mustMove:
				return nil, false
			}
		}

		placed[dest] += s.calls
	}

	return moves, true
}

// leastLoadedHost returns the host with the fewest expected calls, among those on which the slot fits beside the slots already
// placed. It returns -1 if there is no such host.
func (s loadedSlot) leastLoadedHost(placed, expected []float64, limit float64) int {
	best := -1
	for _, h := range s.hosts {
		if placed[h]+s.calls <= limit && (best < 0 || expected[h] < expected[best]) {
			best = h
		}
	}

	return best
}
