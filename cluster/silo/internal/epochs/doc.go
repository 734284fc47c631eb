// Package epochs detects whether a cluster has been rolled back. It divides the history of ledger 0 into restore epochs, which
// exported names call eras. [Eras] keeps the record of the epochs in ledger 0. [Past] checks the history markers of clients and devices
// against that record. [Trial] keeps a data directory out of the cluster if its variables are from a different point in time than
// the cluster's.
//
// # Ids after a restore or a copy
//
// A restore skips some client numbers, which are the first part of transaction ids, and numbers the versions of the membership
// starting from the current time. So a session token that names a lower version of the membership comes from the old cluster.
//
// A start from copies of the directories is indistinguishable from a restart. So ids change once a silo that has run before
// begins an epoch: the sequences of new client numbers then begin with the leader's time, and the ids of new threshold crossings of
// invariants (see Terms) end with the epoch. While a member runs an earlier release, sequences count up from zero instead. Client
// numbers are not skipped here, because replicas of earlier releases could not apply a skip, and each other ledger would have to
// admit the numbers in between.
//
// # History markers
//
// Each silo counts the fsyncs of its database of variables, and keeps the last count of each incarnation. Session tokens carry
// such a count, and so do the markers of devices and clients. A silo asks the other silos about markers only if they
// are from an epoch before its own start. It waits for a silo that is down only in the first 20 seconds after the
// whole cluster has started.
//
// # Use
//
// Package silo creates an [Eras], a [Past] and a [Trial] for each incarnation. The leader of ledger 0 calls [Eras.Begin] before
// it appends anything. Packages edges and ledgers put markers into their answers. Clients and devices send markers back,
// and Past checks them.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A cluster is rolled back when a backup is restored, or when silos start from copies of their directories.
//   - An epoch is a range of entries of ledger 0, and has a random id. An epoch begins at each restore, and before the first
//     entry that an incarnation appends as the leader. The history is the ledger's record of its epochs and restores.
//   - A history marker (Mark in the API) identifies the latest state that a reader has seen. A marker of the ledger is an epoch and
//     a position. A marker of a store's variables is the store, an incarnation and a count of fsyncs.
//   - The ids of epochs grow with time. Era.After is the last position before an epoch. The field History.Resumed is set once the
//     ledger may have been rolled back; only then do new ids change.
//   - A client number is assigned by the ledger. The id of a transaction is such a number and a sequence.
//   - A threshold crossing occurs when an invariant's variable passes its threshold.
//   - After a restart, variables are unverified (OnTrial in the API) until they have been compared with the cluster. Then they
//     are trusted.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package epochs
