package attract

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// A kind of grains is co-located while it is placed on the leaders of its ledgers, and is spread over all silos otherwise. In a
// round, the leader of the membership log collects a sample of measurements from each silo. A kind is pinned if a move could end a
// timer, an observer or an open iterator of one of its grains. A pool is a slot table in the membership, which some kinds share.

// controller decides which kinds move. It has one rule: a set of kinds goes where the busiest silo spends less time on it
// (cost.go). Three things keep it from moving back and forth:
//
//   - The other placement must be clearly better: see costs.prefers.
//   - It must be better in several consecutive rounds.
//   - After each of its recent moves, a kind must stay four times as long as before. Only contention shortens that wait, because
//     contention costs far more than a busy leader does.
//
// Every silo passes the views to its controller, so a new leader of the membership log knows the recent moves.
type controller struct {
	minGain  time.Duration // the time per second that a move must save the busiest silo
	maxPools int

	kinds     map[string]*history
	view      uint64        // of the last round
	lastRound time.Duration // the time of the last round
}

// history is what the controller remembers of one kind.
type history struct {
	since uint64          // view.Relocation.Since of its last known move
	moves []time.Duration // the times of its recent moves, the oldest first

	prefers preference // in the last round
	streak  int        // how many consecutive rounds have had that preference
}

const (
	// minStreak is how many consecutive rounds must agree.
	minStreak = 3
	// maxGap is the longest time between rounds that count as consecutive.
	maxGap = 2 * time.Second
	// A kind moves at most maxMoves times within recentWindow, unless memory or a deployment forces it to spread.
	recentWindow = 10 * time.Minute
	maxMoves     = 6
	// initialDwellTime is how long a kind must stay in place after its only recent move.
	initialDwellTime = 3 * time.Second
)

// decision is the result of a round.
type decision struct {
	// move has no kinds if nothing is to move.
	move view.Relocate
	// costs are those of the kinds that move. They are zero if the load was not the reason.
	costs costs
	// spreadReasons records, for each contended kind, why it stays spread.
	spreadReasons map[string]spreadReason
}

func newController(minGain time.Duration, maxPools int) *controller {
	return &controller{minGain: minGain, maxPools: maxPools, kinds: map[string]*history{}}
}

func (c *controller) historyOf(kind string) *history {
	if c.kinds[kind] == nil {
		c.kinds[kind] = &history{}
	}

	return c.kinds[kind]
}

// recordMoves records the moves that a view shows.
func (c *controller) recordMoves(now time.Duration, t *view.Table) {
	for _, r := range t.Relocations() {
		h := c.historyOf(r.Kind)
		if h.since != r.Since {
			h.since = r.Since
			h.moves = append(h.moves, now)
		}
	}

	for _, h := range c.kinds {
		for len(h.moves) > 0 && now-h.moves[0] > recentWindow {
			h.moves = h.moves[1:]
		}
	}
}

// step takes a round, and decides at most one move.
func (c *controller) step(now time.Duration, r round) decision {
	c.recordMoves(now, r.table)

	isSteady := r.isSteady()
	if !isSteady || r.table.Number != c.view || now-c.lastRound > maxGap {
		for h := range maps.Values(c.kinds) {
			h.streak = 0
		}
	}
	c.view = r.table.Number
	c.lastRound = now

	d := decision{move: forcedMove(r), spreadReasons: map[string]spreadReason{}}
	if isSteady && !r.table.FixesPlacement() {
		for _, set := range r.sets() {
			c.evaluateSet(now, r, set, &d)
		}
	}

	d.move.View = r.table.Number
	d.move.Leader = r.leader

	return d
}

// forcedMove spreads the co-located kinds that must not stay co-located, whatever the load is.
func forcedMove(r round) view.Relocate {
	colocated := r.colocated()
	excluded := slices.DeleteFunc(slices.Clone(colocated), func(kind string) bool { return !r.isExcluded(kind) })

	switch {
	case r.table.FixesPlacement():
		return view.Relocate{Kinds: colocated, Motive: view.MotiveFixed}
	case len(excluded) > 0:
		return view.Relocate{Kinds: excluded, Motive: view.MotiveBuild}
	case r.fillsLeaderMemory(colocated):
		return view.Relocate{Kinds: colocated, Motive: view.MotiveMemory}
	}

	return view.Relocate{}
}

// evaluateSet applies the rule to a set of kinds. It moves them unless d has a move already.
func (c *controller) evaluateSet(now time.Duration, r round, set []string, d *decision) {
	predicted := r.predict(set)
	preferred := predicted.prefers(c.minGain)
	streak := c.extendStreak(set, preferred)

	move := view.Relocate{WithLedger: preferred == prefersColocated, Motive: moveReasonFor(preferred, predicted)}
	for _, kind := range set {
		isColocated := r.table.Relocation(kind).WithLedger
		if move.WithLedger && !r.table.WithLedger(kind) || preferred == prefersSpread && isColocated && !r.total(kind).Pinned {
			move.Kinds = append(move.Kinds, kind)
		}
	}

	if r.table.Pools() >= c.maxPools { // moving a part of a pool would add one
		move.Kinds = r.withWholePools(move.Kinds)
	}

	mainReason := spreadReasonLoad
	if move.WithLedger {
		mainReason = r.spreadReasonFor(move.Kinds, c.maxPools)
	}
	if predicted.conflicts > 0 && mainReason != noSpreadReason {
		for _, kind := range set {
			d.spreadReasons[kind] = mainReason
		}
	}

	mustStay := func(kind string) bool { return !c.kinds[kind].mayMove(now, move.Motive) }
	isBlocked := move.WithLedger && mainReason != noSpreadReason || r.total(move.Kinds...).Pinned
	if len(move.Kinds) == 0 || len(d.move.Kinds) > 0 || streak < minStreak || isBlocked || slices.ContainsFunc(move.Kinds, mustStay) {
		return
	}

	d.move = move
	d.costs = predicted
}

// extendStreak counts a round for each kind of a set, and returns the longest streak. So a kind that only a few transactions
// use moves with the kinds that it is co-accessed with.
func (c *controller) extendStreak(set []string, preferred preference) (longest int) {
	for _, kind := range set {
		h := c.historyOf(kind)
		if h.prefers != preferred {
			h.prefers = preferred
			h.streak = 0
		}

		h.streak++
		longest = max(longest, h.streak)
	}

	return longest
}

func moveReasonFor(preferred preference, predicted costs) view.Motive {
	switch {
	case preferred != prefersColocated:
		return view.MotiveLeaderLoad
	case predicted.isContended():
		return view.MotiveContention
	}

	return view.MotiveLocality
}

// mayMove reports whether the kind has stayed in place for long enough. After maxMoves-1 moves, the required time is longer than
// the moves count as recent. So the last allowed move is reserved for contention.
func (h *history) mayMove(now time.Duration, moveReason view.Motive) bool {
	moves := len(h.moves)

	switch {
	case moves >= maxMoves:
		return false
	case moves == 0 || moveReason == view.MotiveContention:
		return true
	}

	return now-h.moves[moves-1] >= initialDwellTime<<(2*(moves-1))
}
