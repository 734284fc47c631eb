// Package disk, which is internal, is what a silo keeps its files on, and how it replaces the small ones.
// It is an engine, and not for applications: see docs/stability.md.
//
// All that a silo writes below its data directory goes through one [FS]: the logs, their snapshots, the variables
// and the files that say who it is. It is the machine's own, [OS], but for tests, which give it one that fails,
// one that stalls ([Stalling]), or one in memory whose power can be cut ([Memory]). A silo watches it ([Watched]).
//
// Watched and Stalling both build on observed, which reports the beginning and the end of each operation. [Marks] let
// the owner of a log tell damage from a write that a crash cut short. Package pebblefs adapts an FS for pebble.
//
// FS is the interface of pebble's package vfs. "The first release" is the oldest release of Martinelli, whose data
// directories must still open.
package disk
