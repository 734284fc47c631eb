// Package identity is an incarnation as other nodes know it: its store, its number and its port. It notices when the store
// is an old copy, or has been removed from the cluster, and it refuses silos whose release is too old.
//
// Package silo calls [Start] when it has locked the data directory. Nearly every other part gets the resulting [Self], and
// reaches other nodes through it.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The last release is 0.5, the oldest whose silos may run beside this build.
//   - A mark is a note of how far an incarnation has come: a consensus.Run. The silo writes one into its store every two
//     seconds, and tells the voters. A directory that lacks a mark which others know is an old copy.
//   - The witnesses are the silos that the next start of this store asks about its marks.
//   - A store is dismissed when it can never be a member again: the cluster has removed it, or it is an old copy.
//   - An incarnation has outlived the one before it if it can prove that one's process dead.
//   - A group is a Raft group. A voter is a store with a vote in the membership log.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package identity
