// Package flowcluster measures dataflow, idle variables and queries on real silos, and ends with a table of bars.
//
//	go run ./integration/bench flow-cluster [--only PARTS] [--short] [--json]
//
// The silos run in this process. Each has a data directory, and they talk over TCP. Those of the advertisement counter
// are in memory.
//
// Package graphs has the variables, views and grains. A fleet is the silos of one part, with a client. A bar is a measured
// figure with the limit that it must meet: see package report.
package flowcluster
