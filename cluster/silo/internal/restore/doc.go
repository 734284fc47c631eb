// Package restore gives a new cluster the contents of a backup.
//
// siloctl restore leaves the backup in an empty data directory. Package silo then calls [Restore] during the start, in this
// order:
//
//  1. Ledger reads the backup's schemas, by which the build is judged.
//  2. SeedViews and Seeds return what the membership log and the ledgers begin with.
//  3. LoadVariables loads the variables.
//  4. Archive gives the events of streams to their provider.
//  5. Finish removes the backup, and End lets other silos join.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A backup is pending while the data directory has it. The restore is active from Seeds until End.
//   - A seed is the first snapshot of a Raft log.
//   - The history is the record in ledger 0 of its restores and eras: see package eras.
//   - An era is a stretch of the history of ledger 0. A restore begins a new one.
//   - A grain belongs to a slot, and with several ledgers the slot decides which ledger has the grain's states.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package restore
