// Package scale measures overlays and synchronisation at up to 10,000 nodes, and ends with a table of bars.
//
//	go run ./integration/bench scale [--only PART,PART] [--short] [--json]
//
// The parts are:
//
//	lasp       Lasp's counter scenario at 32 to 1,024 simulated nodes
//	large      a shorter form of it at 10,000
//	churn      samples/adcounter on 1,024 simulated nodes, of which 10 % are replaced each minute
//	interest   what nodes store and receive that want 1 % of 10,000 variables
//	broadcast  broadcasts over HyParView at 1,024 nodes, before and after 30 % of them die
//	processes  64 processes that run nothing but the overlay
//	sync       what silos send each other for variables (requires ../shared/data/overlays.json)
//	counts     the standard scenarios twice, against the committed counts (requires ../shared/data/xwines)
//
// An overlay is the graph of links between the nodes of a mesh; HyParView is a protocol that maintains one. Lasp is an
// earlier system, whose published figures serve for comparison. A bar is a measured figure with the limit that it must meet:
// see package report.
package scale
