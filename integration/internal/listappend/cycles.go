package listappend

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// This file has the last step of Check. A group is a strongly connected component, so it has a cycle. The search begins with
// the edges ww alone, and adds wr, rw, process order and real time step by step. So each group is reported under its worst
// class, with a short cycle that a breadth-first search finds.

// cycles reports circles of dependencies: for each group of transactions that depend on each other by some kinds,
// the smallest, unless the group has one that was reported for fewer kinds.
func (c *checker) cycles() {
	g := c.link()
	suspects := g.components(every, nil)
	if len(suspects) == 0 {
		return
	}

	in := make([]bool, len(g.first)-1)
	for _, group := range suspects {
		for _, n := range group {
			in[n] = true
		}
	}

	var reported [][]edge
	group := make([]int32, len(in)) // by node, from 1
	id := int32(0)
	for _, order := range []kinds{0, of(process), of(realtime)} {
		for _, k := range []kinds{of(ww), of(ww, wr), of(ww, wr, rw)} {
			groups := g.components(k|order, in)
			first := id + 1

			for _, members := range groups {
				id++
				for _, n := range members {
					group[n] = id
				}
			}

			known := map[int32]bool{}
			for _, cycle := range reported {
				at := group[cycle[0].from]
				if at >= first && !slices.ContainsFunc(cycle, func(e edge) bool { return group[e.from] != at }) {
					known[at] = true
				}
			}

			for i, members := range groups {
				if known[first+int32(i)] {
					continue
				}

				s := &search{graph: g, kinds: k | order, group: group, id: first + int32(i)}
				if cycle := s.smallest(members); cycle != nil {
					reported = append(reported, cycle)
					c.tell(cycle)
				}
			}
		}
	}
}

// tell reports a cycle.
func (c *checker) tell(cycle []edge) {
	var has [realtime + 1]int
	var txns []int32
	var why []string
	for _, e := range cycle {
		has[e.kind]++
		txns = append(txns, e.from)
		why = append(why, c.because(e))
	}

	class := G0
	switch {
	case has[rw] == 1:
		class = GSingle
	case has[rw] > 1:
		class = G2
	case has[wr] > 0:
		class = G1c
	}

	switch {
	case has[realtime] > 0:
		class += Realtime
	case has[process] > 0:
		class += Process
	}

	c.report(class, txns, "each of %d transactions comes before the next, and the last before the first:\n  - %s", len(cycle), strings.Join(why, "\n  - "))
}

// because says why one transaction comes before another.
func (c *checker) because(e edge) string {
	from, to := c.txns[e.from].ID, c.txns[e.to].ID
	s := fmt.Sprintf("%d before %d: ", from, to)
	switch e.kind {
	case process:
		return s + fmt.Sprintf("process %d began %d when %d had returned", c.txns[e.from].Process, to, from)
	case realtime:
		return s + fmt.Sprintf("%d began %d ns after %d had returned", to, c.txns[e.to].Invoke-c.txns[e.from].Return, from)
	}

	value := c.elements[e.why].value
	list := c.lists[c.elements[e.why].key].name
	switch e.kind {
	case wr:
		return s + fmt.Sprintf("%d read from %s the element %d, which %d appended", to, list, value, from)
	case rw:
		return s + fmt.Sprintf("%d read %s without the element %d, which %d appended", from, list, value, to)
	}

	return s + fmt.Sprintf("%d appended %d to %s behind what %d appended", to, value, list, from)
}

// search looks for a small cycle in one group.
type search struct {
	*graph
	kinds kinds
	group []int32
	id    int32
	steps int // taken so far

	seen  map[state]step
	queue []state
}

// state is a transaction, and whether a dependency of kind rw led there where only one may.
type state struct {
	txn int32
	old bool
}

// step is how a state was reached.
type step struct {
	from  state
	by    edge
	depth int
}

// mostSteps bounds the search in one group: in a large one, which means that nearly everything went wrong, the
// smallest cycle that was found by then is taken.
const mostSteps = 50_000_000

// smallest returns the smallest cycle of a group: one with a single dependency of kind rw, if there is any.
func (s *search) smallest(members []int32) []edge {
	txns := slices.DeleteFunc(slices.Clone(members), func(n int32) bool { return int(n) >= len(s.checker.txns) })
	slices.Sort(txns)
	if s.kinds.has(rw) {
		if cycle := s.among(txns, true); cycle != nil {
			return cycle
		}
	}

	return s.among(txns, false)
}

// among looks for small cycles first: nearly every group has one, and finds it in little time.
func (s *search) among(txns []int32, single bool) (best []edge) {
	s.steps = 0
	for _, most := range []int{2, 3, 4, 8, math.MaxInt} {
		for _, t := range txns {
			if cycle := s.from(t, most, single); cycle != nil {
				best = cycle
				most = len(cycle) - 1
			}

			if most < 2 || s.steps > mostSteps && (best != nil || single) {
				return best
			}
		}

		if best != nil {
			return best
		}
	}

	return nil
}

// from searches breadth first for the smallest cycle through start, of at most length edges. With single, the cycle has
// exactly one edge rw. An edge of real time is tried only as the last one. That is enough: if a is before b and c is before
// d in real time, then a is before d or c is before b. So a cycle with two such edges contains a smaller one.
func (s *search) from(start int32, length int, single bool) []edge {
	s.seen, s.queue = map[state]step{{txn: start}: {}}, append(s.queue[:0], state{txn: start})
	txns := s.checker.txns
	for i := 0; i < len(s.queue); i++ {
		at := s.queue[i]
		depth := s.seen[at].depth
		if depth >= length {
			return nil
		}

		t := &txns[at.txn]
		if s.kinds.has(realtime) && depth > 0 && (at.old || !single) && t.Outcome == Committed && t.Return < txns[start].Invoke {
			return s.path(at, edge{from: at.txn, to: start, why: none, kind: realtime})
		}

		for _, e := range s.graph.from(at.txn) {
			s.steps++
			if e.kind == realtime || !s.kinds.has(e.kind) || s.group[e.to] != s.id {
				continue
			}

			to := state{e.to, single && (at.old || e.kind == rw)}
			switch {
			case single && at.old && e.kind == rw:
				continue
			case e.to == start && (to.old || !single):
				return s.path(at, e)
			}

			s.reach(at, to, e, depth)
			if e.kind != process { // which leads to all that came later, too
				continue
			}

			for next := s.after[e.to]; next != none && s.group[next] == s.id; next = s.after[next] {
				s.steps++
				if _, ok := s.seen[state{next, to.old}]; ok && next != start {
					break
				}

				further := edge{from: at.txn, to: next, why: none, kind: process}
				if next == start {
					if to.old || !single {
						return s.path(at, further)
					}
					break
				}

				s.reach(at, state{next, to.old}, further, depth)
			}
		}
	}

	return nil
}

func (s *search) reach(from, to state, by edge, depth int) {
	if _, ok := s.seen[to]; !ok {
		s.seen[to] = step{from, by, depth + 1}
		s.queue = append(s.queue, to)
	}
}

// path is the cycle that an edge closes, from its first transaction on.
func (s *search) path(last state, closes edge) []edge {
	cycle := []edge{closes}
	for at := last; s.seen[at].depth > 0; at = s.seen[at].from {
		cycle = append(cycle, s.seen[at].by)
	}

	slices.Reverse(cycle)
	first := slices.MinFunc(cycle, func(a, b edge) int { return cmp.Compare(a.from, b.from) })
	i := slices.Index(cycle, first)

	return slices.Concat(cycle[i:], cycle[:i])
}
