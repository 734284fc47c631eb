// Package eras tells whether a cluster has gone back in time. Eras keeps the record of that in ledger 0. Past judges the
// marks of clients and devices by it. Trial keeps a directory out whose variables are of another time than the cluster.
//
// # Ids after a restore or a copy
//
// A restore skips client numbers, which begin the ids of blocks, and counts the versions of the membership from the time
// on. So a stamp in a session token with a lower version is of the old cluster.
//
// Nobody can tell a start from copies from a restart. So ids change once a silo that has run before begins an era: the
// sequences of new client numbers then begin with the leader's time, and the ids of new crossings of invariants end with
// the era. Sequences stay small while a member is of an earlier release. Client numbers are not skipped here, because
// replicas of earlier releases could not apply a skip, and each other ledger would have to admit the numbers in between.
//
// # Marks
//
// Each silo counts the fsyncs of its database of variables, and keeps the last count of each incarnation. Session tokens
// carry such a count, and so do the marks of devices and clients. A silo asks the others about marks only if these are of
// an era before its own start. It waits for a silo that is down only in the first 20 seconds of the whole cluster.
//
// # Use
//
// Package silo makes an [Eras], a [Past] and a [Trial] for each incarnation. The leader of ledger 0 calls [Eras.Begin]
// before it appends anything. Packages edges and ledgers put marks into their answers. Clients and devices send marks back,
// and Past judges them.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A cluster goes back in time when a backup is restored, or when silos start from copies of their directories.
//   - An era is a stretch of ledger 0 with a random id. One begins at each restore, and before the first entry that an
//     incarnation appends as the leader. The history is the ledger's record of its eras and restores.
//   - A mark names a state that somebody has seen. A mark of the ledger is an era and a position. A mark of a store's
//     variables is the store, an incarnation and a count of fsyncs.
//   - The ids of eras grow with time. Era.After is the last position before an era. The history is Resumed once the ledger
//     may have gone back in time; only then do new ids change.
//   - A hand-in is an entry by which a silo brings the changes of a device into ledger 0.
//   - A client number is given out by the ledger. The id of a block is such a number and a sequence.
//   - A crossing is the event that an invariant's variable passes its threshold.
//   - A straggler is a silo that is still down just after the whole cluster has started.
//   - Variables are on trial from a restart until they have been compared with the cluster. Then they are trusted.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package eras
