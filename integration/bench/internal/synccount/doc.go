// Package synccount counts what the replica machine of silos sends in the simulator until all replicas have every update.
// Counts are exact: they depend on the seed alone. The overlays are read from ../shared/data/overlays.json.
//
// bench sync and bench scale report the counts. The machine is that of package cluster/replica (ours.go). It is compared
// with five algorithms from a paper by Enes et al. (published.go), on that paper's workloads (workload.go).
//
// # Terms
//
//   - An overlay says which nodes are neighbours. In a partial mesh, each node has only some of the others as neighbours.
//   - An entry is the unit that is counted: an element of a set, a row of a counter, or an entry of a map.
//   - The novelty of a delta is the part that its receiver lacked.
//   - A bar is a figure with the limit that it must meet: see package report.
package synccount
