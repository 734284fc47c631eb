package view

import (
	"cmp"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// The Planner moves slots away from the busiest silo: see "Moves by load" in doc.go. Package cluster/silo/internal/balance
// calls Round on the leader of the membership log, with the calls that all silos have counted. Planning is greedy bin
// packing: plan raises a limit on the calls of each silo until fit can place all slots under it.

// BalanceVersion is the version by which a member shows that it counts calls, and lets slots move by load.
func BalanceVersion() Pair { return Pair{"balance", "1"} }

// Balances says whether the member shows [BalanceVersion].
func (m *Member) Balances() bool { return slices.Contains(m.Versions, BalanceVersion()) }

// MayBalance says whether slots may move by load now: there are several silos, all are active and allow it, and no slot moves.
func (t *Table) MayBalance() bool {
	objects := func(m Member) bool { return m.Alive() && (m.State != Active || !m.Balances()) }
	return len(t.seats) > 1 && !slices.ContainsFunc(t.Members, objects) && t.Settled()
}

// Planner decides which slots move by load. The leader of the log gives it rounds: the loads of all silos, taken at one moment.
// The zero Planner has seen none. Replace it by that when a round is incomplete, or another silo has led.
//
// It makes a plan from one round, and proposes it only if it would have relieved the busiest silo in the next round too. A plan
// that fits chance or a short burst fails that test.
type Planner struct {
	view uint64 // of the last round
	plan []Move
	busy map[Place]int // for how many more rounds each stays where it is
}

// busyRounds is for how many rounds a slot that could not move is left out of plans.
const busyRounds = 16

// Busy says that some slots of the last proposal cannot move now.
func (p *Planner) Busy(places []Place) {
	if p.busy == nil {
		p.busy = map[Place]int{}
	}

	for _, at := range places {
		p.busy[at] = busyRounds
	}
}

// Round takes the loads of all living members of t. The result has no moves unless it is to be proposed.
func (p *Planner) Round(t *Table, loads []Load) Steer {
	last := *p
	*p = Planner{view: t.Number, busy: last.busy}

	for at := range p.busy {
		p.busy[at]--
		if p.busy[at] == 0 {
			delete(p.busy, at)
		}
	}

	if last.view != t.Number || !t.MayBalance() { // the silos have not counted for the same time, or in the same placement
		return Steer{}
	}

	r := newRound(t, loads, p.busy)
	// Test the plan of the last round on the calls of this one.
	if len(last.plan) > 0 && r.busiestAfter(last.plan) <= r.worthwhile() {
		return Steer{t.Number, last.plan}
	}

	p.plan = r.plan()
	return Steer{}
}

// round has the calls of one round. Silos are indexes of the table's Members.
type round struct {
	slots  []weighed // those that had calls, in the order in which they are placed
	silos  []float64 // the calls of each
	living int
}

// weighed is a slot with its calls, its holder, and the silos that may take it.
type weighed struct {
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

	r := &round{silos: make([]float64, len(t.Members)), living: len(t.seats)}
	for _, p := range t.pools {
		var hosts []int
		for _, c := range candidates(t.Members, p.kinds[0]) {
			hosts = append(hosts, t.seats[c.seat])
		}

		// Slots that follow their ledger's leader, and busy ones, count as load but cannot move.
		fixed := t.WithLedger(p.kinds[0])
		for slot, row := range p.rows {
			if at := (Place{p.id, slot}); calls[at] > 0 {
				s := weighed{at, calls[at], t.seats[row.holder], hosts}
				if fixed || busy[at] > 0 {
					s.hosts = []int{s.holder}
				}

				r.slots = append(r.slots, s)
				r.silos[t.seats[row.holder]] += calls[at]
			}
		}
	}

	slices.SortFunc(r.slots, func(a, b weighed) int { // the hardest to place come first
		return cmp.Or(cmp.Compare(len(a.hosts), len(b.hosts)), cmp.Compare(b.calls, a.calls), a.compare(b.Place))
	})

	return r
}

// worthwhile is the most that a plan may leave to the busiest silo. The gain must also be three standard deviations of its count.
func (r *round) worthwhile() float64 {
	busiest := slices.Max(r.silos)
	return busiest - max(busiest*float64(tuning.Get().BalanceGain)/100, 3*math.Sqrt(busiest), 1)
}

func (r *round) busiestAfter(plan []Move) float64 {
	targets := make(map[Place]int, len(plan))
	for _, m := range plan {
		targets[Place{m.Pool, m.Slot}] = m.To
	}

	silos := slices.Clone(r.silos)
	for _, s := range r.slots {
		if to, moves := targets[s.Place]; moves {
			silos[s.holder] -= s.calls
			silos[to] += s.calls
		}
	}

	return slices.Max(silos)
}

// plan returns the moves for the lowest limit that the slots fit under, or none if that is not worthwhile. No placement gets
// below the mean, or below the hottest slot.
func (r *round) plan() []Move {
	var all, hottest float64
	for _, s := range r.slots {
		all = all + s.calls
		hottest = max(hottest, s.calls)
	}

	for limit := 1.01 * max(all/float64(r.living), hottest); limit <= r.worthwhile(); limit *= 1.02 {
		if moves, fits := r.fit(limit); fits {
			return moves[:min(len(moves), maxMoves)]
		}
	}

	return nil
}

// fit places the slots so that no silo has more calls than limit. The first slot of a silo stays, so a hot grain does not move:
// its neighbours do. Slots leave only a silo that has too much, and the hotter ones go first, so few move.
func (r *round) fit(limit float64) (moves []Move, fits bool) {
	placed := make([]float64, len(r.silos)) // the calls of the slots that are decided
	expected := slices.Clone(r.silos)       // these, and those of the other slots that it holds
	for _, s := range r.slots {
		to := s.holder

		// The slot must move if it does not fit beside those that are decided. It may move if its silo expects too much, but
		// then only to a silo that stays under the limit with all its own slots.
		must := placed[to]+s.calls > limit
		if must || placed[to] > 0 && expected[to] > limit {
			switch other := s.emptiest(placed, expected, limit); {
			case other >= 0 && (must || expected[other]+s.calls <= limit):
				to = other
				expected[s.holder] -= s.calls
				expected[to] += s.calls
				moves = append(moves, Move{s.Pool, s.Slot, to})
			case must:
				return nil, false
			}
		}

		placed[to] += s.calls
	}

	return moves, true
}

// emptiest returns the host that expects the fewest calls, among those that can still make room for the slot; -1 if none can.
func (s weighed) emptiest(placed, expected []float64, limit float64) int {
	best := -1
	for _, h := range s.hosts {
		if placed[h]+s.calls <= limit && (best < 0 || expected[h] < expected[best]) {
			best = h
		}
	}

	return best
}
