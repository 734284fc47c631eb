// Package backfill converts the stored values that a migration has left in an older version, and moves those that are
// still at a provider which the silos are leaving.
//
// Each silo works through its own slots. It lists their values, converts a few at a time, and pauses for as long as that took.
// About once a second it adds the slots that it has finished to a record in the ledger. So the next owner of a slot continues
// where a killed silo stopped. A backfill is finished when all slots are finished.
//
// A txn.State is replaced in the ledger, on the condition that its version is still the one that was converted. An activation
// that has it in memory detects that like any other conflict, and retries its transaction. A grains.State and the segments of a
// journal are replaced in a turn of their grain, which does not activate it. No grains.State is written without its grain's
// knowledge, because the grain's next Save would fail with ErrChanged.
//
// A silo lists the old values from its replica of a ledger, or from the provider. With several ledgers, each leader lists the
// txn.State of its own ledger, and sends the owners of slots the saved states (grains.State) of those slots, in pages. One entry
// replaces up to 256 values. The record names the generation in which the backfill began, and the start of an older build begins
// a new generation.
//
// Each silo has one [Service], which cluster/silo/internal/hosts starts. The same steps also copy indexed fields from providers
// to the ledger (copies.go), and give values that expire their reminders (expiry.go).
//
// # Terms
//
//   - A job is one migration, move, copy or check of expiries. Its plan describes what it has to do now, or what it waits for.
//   - A [Goal] is a version and a generation. The progress is the job's record in ledger 0: the slots that have reached the goal.
//   - A source lists and converts the records of a job. It is transactional for txn.State, and durable for a provider.
//   - An assignment is a set of slots that this silo works on together, and a pass goes through one assignment once.
//   - The owner of a slot is the silo that serves it.
//   - A part (wire.PartSchema) is what a kind stores under one name or number, such as a state. Each migration adds a version to
//     it.
//   - A copy is the duplicate, in the ledger, of an indexed field whose value a provider stores. Indexes read the copies.
//   - An entry is one entry of a ledger's log, unless state.Entry is named.
//   - A record (state.Entry) is the value that one grain stores under one number: a state, or a segment of a journal.
//   - A provider stores grains.State and journals. It is a database, or the ledger itself. During a move (txnhost.Move) a kind has
//     an old and a new provider, and loading a record moves it to the new one.
//   - A generation ([Goal].Round) ends when a silo starts that may undo the job's work, such as one with an older build.
//
// Most files work through Config.States. Its Host is the silo's host of grains, whose Standing reports which slots the silo
// holds, and under which fencing tokens. Its Ledger is the silo's replica of ledger 0, and Change replaces records of that ledger
// by compare-and-swap. Its Blocks writes to any ledger, and Of returns the provider of a kind.
//
// # Why a finished slot has no old value
//
//  1. A migration gets a source only while no silo may store old values.
//  2. Before it lists, a pass fences the earlier owners of its slots, or catches up with the ledger (source.prepare). So the
//     list has everything that those silos have stored.
//  3. A slot is finished only if each listed record was processed without an error.
//  4. Progress counts for one goal. A new generation begins with no slot finished.
//
// An old silo that was stalled may still commit a transaction afterwards. job.recheck looks for such values in the ledgers.
//
// # When it runs
//
// A backfill converts txn.State, grains.State, the events of journals, and the data and signals of sagas. It begins
// when all silos have the migration. If an older build starts, it begins again once no silo runs that build. With several
// ledgers, a replica of each must host the kind, or the backfill waits.
//
// While the build has the migration, the silos read the whole kind again after the backfill has finished, and then less often,
// down to once an hour. A silo's start does not trigger such a read.
//
// # Failures
//
// A value fails if its migration panics, does not return within 10 seconds, or produces a value larger than MaxMessage. All other
// values are converted. Failed values are retried, after 5 minutes at most. Administrators are shown ten keys with their errors,
// which silos keep only in memory.
package backfill
