// Package restore initializes a new cluster from a backup.
//
// siloctl restore leaves the backup in an empty data directory. Package silo then calls [Restore] during the start, in this
// order:
//
//  1. Ledger reads the backup's schemas, against which the build is checked.
//  2. SeedViews and Seeds return the initial states of the membership log and the ledgers.
//  3. LoadVariables loads the variables.
//  4. Archive gives the events of streams to their provider.
//  5. Finish removes the backup, and End lets other silos join.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A backup is pending while it is in the data directory. The restore is active from Seeds until End.
//   - A consensus.Seed is the initial snapshot of a Raft log.
//   - The history is the record in ledger 0 of its restores and epochs: see package epochs.
//   - An epoch is a period in the history of ledger 0. A restore begins a new epoch.
//   - A grain belongs to a slot. With several ledgers, the slot determines which ledger stores the grain's states.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package restore
