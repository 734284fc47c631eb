// Package ledgerdb keeps the states of ledgers in pebble, below a bounded cache.
//
// Each database here is only a working copy. It has no log of its own, and is never reopened after a restart. The durable data is
// the ledger's Raft log and its snapshots, which contain checkpoints. At startup, the files of a checkpoint are linked into a new
// database. So a crash can never leave the states at a different position than the log expects.
//
// # How states are kept
//
// A ledger stores the application's states in its database, a commit.Store, and keeps the silos' own records in memory.
// Simulators and silos without a disk have no database.
//
//   - A read or a write goes to the newest of three generations in memory. When that generation is full, a goroutine writes its
//     changes to pebble, and the oldest generation is dropped. Writes wait while two generations are full. A ledger that never
//     fills a generation creates no file.
//   - The region log does not wait for a full generation. After each MiB of it, the rows of the newest generation are written on
//     their own. So a partition between regions uses little memory, and evicts no state from the cache.
//   - A snapshot is due after [Stores.LogLimit] bytes of log, or later if the snapshot's file state.bin is larger than that. It
//     seals the newest generation, and takes a checkpoint of pebble right after that generation is written. The rows of sorted
//     lists go through the same generations, so a checkpoint contains states and lists as of one moment.
//   - Startup deletes DataDir/states, links the files of the newest snapshot there, and applies the log entries after the
//     snapshot.
//   - Until the cluster has format 6, a snapshot is flat: one sequence of all states, which is read into pebble at startup. The
//     first log entry after that triggers a checkpoint.
//   - After a failed read, the state gets a version that no transaction can have read. The ledger halts, and the silo stops.
//   - A scan merges the unwritten changes with a snapshot of pebble, and skips other kinds. Each generation keeps its changed
//     keys in a B-tree, so a scan's cost depends only on what it reads. A scan copies nothing under the ledger's lock: instead,
//     writes give it the entries that they replace. Backups are written that way.
//
// Keys are ordered by kind and key, not by slot. Backups, lists, indexes and migrations read by kind, and no state moves when a
// slot moves.
//
// # Use
//
// Package silo creates one [Stores] for each incarnation. Packages ledgers, restore and backups get their ledgers from it, and
// package operations calls [Stores.Purge] for an erasure. An incarnation lasts from one start of a silo until the silo stops or
// is removed.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is the database of one ledger: a cache, with pebble below it. Unlike in other packages, it is not the silo's data
//     directory.
//   - A generation is one map of the cache. Sealing a generation makes it immutable, and schedules it to be written to pebble.
//   - A row is a key-value pair that the ledger keeps next to its states: for sorted lists, stored views, or the region log.
//   - A table is the set of keys with the same first byte (keys.go). An sstable is one of pebble's immutable files.
//   - A store snapshot (commit.Captured) is a read-only view of a store as of one moment, and not a snapshot of the Raft log. A
//     checkpoint is a directory with pebble's files as of one moment.
//   - A scratch store belongs to a temporary ledger, such as those in which a backup merges the ledgers.
//   - A state is one stored field of a grain. Its commit.StateKey consists of the grain's kind and key, and a number.
//   - The cache of a store (store.cache) has the newest generation at index 0. Only that generation accepts changes. The next
//     store.unwritten generations are sealed, and pebble may lack their changes. Any later generations serve only reads.
//   - An entry is a state in a generation. It is dirty if it was changed there, and not only read. It is absent if it represents
//     a state that was removed or does not exist. An absent entry or row hides older values.
//   - A goroutine calls beginUse before it uses pebble, and endUse afterwards. The store does not close pebble in between. The
//     first failure (store.fail) closes the store permanently, and beginUse returns false from then on.
//   - The region log consists of the rows with the writes that other regions may still lack. Those writes are to global
//     variables, which all linked regions share.
//   - An erasure removes deleted data from the files on disk, as siloctl erase does. A tombstone is pebble's marker of a deleted
//     key.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package ledgerdb
