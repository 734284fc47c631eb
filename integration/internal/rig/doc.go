// Package rig starts the clusters of benchmarks and tests. A [Cluster] has its silos in this process, and [Processes] has
// each in a child, which calls [Serve].
//
// Prefer graintest in a test. Use the rig where that does not do: without a testing.TB, with data directories, over TCP, or
// with a field of silo.Config that graintest lacks.
package rig
