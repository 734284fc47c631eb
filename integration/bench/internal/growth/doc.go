// Package growth measures what operations cost when there is ten times as much, and a hundred times, and ends with a
// table of bars.
//
//	go run ./integration/bench growth [--short] [--json]
//
// With 10⁴, 10⁵ and 10⁶ keys it lists the keys of a family, lets a silo join, changes a variable that a process follows,
// reads one set of so many elements from a client, measures the processor time of silos that have nothing to do, and
// watches how long a silo writes snapshots while its states change. What has to do with the size may cost 13 times as
// much for ten times as much; what has not stays as it is, but for the noise of the machine.
//
// Package things has the variables and grains. A bar is a measured figure with the limit that it must meet: see package
// report.
package growth
