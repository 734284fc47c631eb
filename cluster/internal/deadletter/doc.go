// Package deadletter keeps the events, durable calls and ticks that silos have given up, and retries them on an administrator's order.
//
// Each letter is a record of ledger 0, so every silo has all of them, and so has a backup. The ledger never forgets a key.
// So records are numbered, and a new letter takes the first that is vacant, by compare-and-swap. If two silos choose the same
// record, one fails and chooses again. An administrator orders a retry by a number in the record, and the silo that serves the
// letter's grain makes the try (retry.go). Each silo has one [Store].
//
// Each write also reads the first record. So a new version of that record makes all writes under way fail: see [Store.Fence].
//
// A silo that dies just after it has stored a letter may leave the work to the next silo, for one more try. If that
// succeeds, the letter is dropped.
//
// # Terms
//
//   - A letter is one piece of work that was given up: its grain, method and arguments, and the last error. Its Source says
//     whether it was an event, a durable call, or a tick, which is one firing of a reminder.
//   - The id of a letter is a hash of the work. The number of its record is only where it is stored.
//   - A record's version (commit.Attempt) names its last write. A write fails with host.ErrStale if a version that it has read
//     is no longer the present one.
//
// # Room
//
// A cluster keeps 16,384 letters with 64 MiB. One method has at most as much as is still free, so half if it is alone.
// A grain has at most 100 letters for the ticks of one method. No letter is pushed out. Without room, a durable call or
// a single tick goes on being tried, and an event waits. A recurring reminder skips the tick, and counts it in the
// Missed of its next one.
package deadletter
