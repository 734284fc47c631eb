// Command flow measures the operators of package crdt/flow beside a bare Go map and a recomputation from
// scratch, side by side in one run, and ends with a table of bars.
//
//	go run ./integration/bench/flow [--short] [--json]
//
// Each operator, and a chain of a filter, a map and a sum by groups, holds 10³ to 10⁶ elements and takes
// changes of one element: a new one comes, later it goes again. Changes are encoded, as hosts pass them from
// operator to operator. Rivals take turns, so that whatever else happens on the machine happens to all of
// them; every figure is the median of the rounds, every ratio the median of the rounds' ratios.
//
// It is a program of its own, because collections of garbage are in its times. Those would also scan what silos link.
//
// A subject is one operator, or the chain. A rival is one of the things that are compared: the subject, the map or the
// recomputation. A bar is a measured figure with the limit that it must meet: see package report.
package main
