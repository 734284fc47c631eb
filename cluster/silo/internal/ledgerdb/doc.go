// Package ledgerdb keeps the states of ledgers in pebble, below a bounded cache.
//
// A database here is a working copy. It has no log of its own, and no start opens it again. What is durable is the ledger's
// Raft log and its snapshots, which hold checkpoints. A start links the files of a checkpoint into a new database. So no crash can
// leave the states at another position than the log believes.
//
// # How states are kept
//
// A ledger gives the application's states to its database, a commit.Store, and keeps the records of silos in memory.
// Simulators and silos without a disk have no database.
//
//   - A read or a write goes to the newest of three generations in memory. When that is full, a goroutine gives its
//     changes to pebble, and the oldest is dropped. Writes wait while two are full. A ledger that never fills one makes
//     no file.
//   - A region's log does not wait for that. After each MiB of it the rows of the newest generation are written alone.
//     So a cut between regions takes little memory, and drives no state out of the cache.
//   - A snapshot is due after [Stores.LogLimit] bytes of log, or later if its state.bin is larger. It seals the newest
//     generation, and takes a checkpoint of pebble right after that one. The rows of lists go through the same
//     generations, so a checkpoint has states and lists as of one moment.
//   - A start deletes DataDir/states, links the files of the newest snapshot there, and applies the log after it.
//   - Until the cluster has format 6, a snapshot is flat: one sequence of all states, which a start reads into pebble.
//     The first entry after that brings a checkpoint.
//   - After a failed read, the state gets a version that no block can have read. The ledger halts, and the silo ends.
//   - A scan merges the unwritten changes with a snapshot of pebble, and jumps over other kinds. Each generation has its
//     changed keys in a B-tree, so a scan costs only what it reads. It copies nothing under the ledger's lock: writes hand
//     it the entries that they replace. Backups are written that way.
//
// Keys are ordered by kind and key, not by slot. Backups, lists, indexes and migrations read by kind, and a slot that
// moves takes no state along.
//
// # Use
//
// Package silo makes one [Stores] for each incarnation. Packages ledgers, restore and backups get their ledgers from it, and
// package operations calls [Stores.Purge] for an erasure. An incarnation lasts from one start of a silo until the silo stops
// or is removed.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is the database of one ledger: a cache, and pebble below it. It is not the silo's data directory, as in other
//     packages.
//   - A generation is one map of the cache. To seal it is to end its changes, and have it written to pebble.
//   - A row is a key-value pair that the ledger keeps beside its states: for sorted lists, stored pages, or the log for
//     other regions.
//   - A table is the keys with one first byte (keys.go). A table of pebble is one of its immutable files.
//   - A capture is a read-only view of a store as of one moment. A checkpoint is a directory with pebble's files as of one
//     moment.
//   - A scratch store belongs to a temporary ledger, such as those in which a backup merges the ledgers.
//   - A state is one stored field of a grain. Its commit.StateKey is the grain's kind and key, and a number.
//   - The cache of a store (store.cache) has the newest generation at index 0. Only that one takes changes. The next
//     store.unwritten generations are sealed, and pebble may lack their changes. Any later ones serve only reads.
//   - An entry is a state in a generation. It is dirty if it was changed there, and not only read. It is absent if it stands
//     for a state that is removed or does not exist. Such an entry, or row, hides older values.
//   - A goroutine calls enter before it uses pebble, and leave afterwards. The store does not close pebble in between. The
//     first failure (store.fail) ends the store for good, and enter refuses from then on.
//   - A region's log is the rows with the writes that those may still lack.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package ledgerdb
