// Package identity represents an incarnation as other nodes know it: its store, its number and its port. It detects when the
// store is an old copy or has been removed from the cluster, and it refuses silos whose release is too old.
//
// Package silo calls [Start] when it has locked the data directory. Nearly every other component gets the resulting [Self], and
// reaches other nodes through it.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The previous release is 0.5, the oldest release whose silos may run alongside this build.
//   - A progress marker (consensus.Run.Mark) records an incarnation's progress. The silo writes a marker into its store every
//     two seconds, and sends it to the voters. A directory that lacks a marker known to other silos is an old copy.
//   - A store is excluded (Dismissed in the API) when it can never be a member again: the cluster has removed it, or it is an old
//     copy.
//   - Config.Outlived is the number of the previous incarnation if that incarnation's process is proven dead, and otherwise 0.
//   - A group is a Raft group. A voter is a store with a vote in the membership log.
//   - An old copy is a data directory that was copied, or restored from a disk snapshot, before its store's latest progress.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package identity
