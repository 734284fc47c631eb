// Package pebblefs, which is internal, is the file system that is passed to pebble. It hides disk failures from pebble, and
// detects the damaged and missing files that pebble would overlook.
// It is an engine, and not for applications: see docs/stability.md.
//
// Pebble is the key-value database under ledgers, variables and local states. The code that opens a database, its owner, calls
// [Open], which checks the directory (check.go), and passes the [FS] to pebble. After each write, the owner must check [FS.Err]
// before it acknowledges anything. [Purge] removes deleted records from the files.
//
// # Terms
//
//   - log: a write-ahead log of pebble, *.log.
//   - table: an immutable sorted file, *.sst.
//   - manifest: pebble's record of which tables make up the database.
//   - watermark: how much of a log or manifest was synced, with a checksum (disk.Marks).
//   - marker: an empty file of pebble, marker.*, whose name says which manifest or format is the current one.
//   - span: a range of keys.
//   - tombstone: the record that deletes a key. A compaction merges tables, and drops the values that tombstones cover.
//   - sequence number: pebble's count of writes. A snapshot of pebble sees the records below its own number.
//   - range key: a kind of record that applies to a whole span, apart from the ordinary keys.
package pebblefs
