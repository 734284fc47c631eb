// Package pebblefs is the file system that pebble is given. It keeps a failure of the disk from pebble, and finds the damaged and
// missing files that pebble would pass over.
// It is an engine, and not for applications: see docs/stability.md.
//
// Pebble is the key-value database under ledgers, variables and local states. Its owner calls [Open], which checks the
// directory (check.go), and passes the [FS] to pebble. After each write, the owner must look at [FS.Err] before it
// acknowledges anything. [Purge] removes deleted records from the files.
//
// # Terms
//
//   - log: a write-ahead log of pebble, *.log.
//   - table: an immutable sorted file, *.sst.
//   - manifest: pebble's record of which tables make up the database.
//   - mark: how much of a log or manifest was synced, with a checksum (disk.Marks).
//   - span: a range of keys.
package pebblefs
