// Package world runs one seed of the simulator: real silos with pebble and Raft, on simulated time, networks and disks.
//
// A simulation has four phases. The clusters bootstrap. Workloads run while faults overlap. The faults end, and each workload
// checks what the cluster has against what its callers were told. At last the silos shut down, and a backup is restored and
// checked. The first checker that fails ends the process.
//
// A site is one cluster, a node is one machine with its disk, and a process is one run of a silo on a node. A place is a client or
// a process from which an operation is made. Checkers use only the public API and the promises of the manual.
//
// All randomness comes from the global source of math/rand, which package replay seeds. Goroutines are preempted as in
// production, so shared state needs locks.
package world
