// Command crdt measures the add-wins set of package crdt beside a bare Go map and a naive full-state
// join, side by side in one run, and ends with a table of bars.
//
//	go run ./integration/bench/crdt [--short] [--json]
//
// Two kinds of elements, numbers and strings of 16 bytes, in 10³ to 10⁷ elements. Rivals take turns, so that
// whatever else happens on the machine happens to all of them; every figure is the median of the rounds,
// every ratio the median of the rounds' ratios. But the naive join is measured after the others, and its ratio
// is one of medians. Nothing is made in its final size, and the garbage collector
// is on:
//
//	add     from empty to n: each element added and its delta made, beside an insert into a map[K]uint64
//	memory  what n elements hold, index by dot included, beside a map[K]struct{}
//	join    ten new elements of another replica joined into n, beside ten inserts into a map[K]uint64 of n,
//	        and beside the join of a naive set's full states
//
// It is a program of its own, because collections of garbage are in its times. Those would also scan what silos link.
//
// A rival is one of the things that are compared. A novelty is a delta with ten elements that the set lacks. A bar is a
// measured figure with the limit that it must meet: see package report.
package main
