// Package linked models linked regions, for the simulators of single engines. Each silo is a real partial.Silo. Everything around
// it is a model:
//
//   - A [Region] is a name and an address. It leads to one [Cluster] after another (network.go).
//   - A stream between regions is a queue of the bytes that the real HTTP handler writes (stream.go).
//   - A cluster (cluster.go) has two lists of committed entries: the views (membership.go) and ledger 0 (ledger.go). The ledger
//     has a leader, but no votes: any silo that runs and is not isolated can be elected.
//   - A machine has a disk, and runs one [Process] after another (machine.go, process.go). A process applies each log with a lag of
//     its own (follow.go), and exchanges messages with the other silos of its cluster (transport.go).
//   - A backup (backup.go) is kept in memory.
//
// Silos join and crash, but never shut down gracefully: package engine simulates that. plan/regions.go has the draws.
//
// The lock of a cluster guards its model. Nobody calls a silo while holding it, because silos call the model under their own locks.
package linked
