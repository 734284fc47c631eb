// Package disk, which is internal, provides the file system on which a silo keeps its files, and replaces small files atomically.
// It is an engine, and not for applications: see docs/stability.md.
//
// Everything that a silo writes below its data directory goes through one [FS]: the logs, their snapshots, the variables, and the
// files that record the silo's identity. Normally that is the operating system's file system, [OS]. Tests substitute one that
// fails, one that stalls ([Stalling]), or one in memory whose power can be cut ([Memory]). A silo monitors its file system for
// operations that hang ([Watched]).
//
// Watched and Stalling both build on observed, which reports the beginning and the end of each operation. The watermarks in
// [Marks] let the owner of a log distinguish damage from a write that a crash cut short. Package pebblefs adapts an FS for
// pebble.
//
// Pebble is the key-value database that a silo uses, and FS is the interface of its package vfs. "The first release" is the
// oldest release of Martinelli, whose data directories must still open.
package disk
