// Package deadletter stores the events, durable calls and ticks that silos have given up on, and retries them at an
// administrator's request.
//
// Each dead letter is a record in ledger 0, so every silo and every backup has all dead letters. The ledger never forgets a key,
// so records are numbered and reused: a new dead letter takes the first vacant record, by compare-and-swap. If two silos choose
// the same record, one of them fails and chooses again. An administrator requests a retry by storing a retry id in the record,
// and the silo that serves the dead letter's grain makes the attempt (retry.go). Each silo has one [Store].
//
// Each write also reads the first record. So giving that record a new version makes all writes in flight fail: see [Store.Fence].
//
// If a silo dies just after storing a dead letter, the next silo may make one more attempt at the work. If that attempt succeeds,
// the dead letter is dropped.
//
// # Terms
//
//   - A dead letter is one piece of work that was given up: its grain, method and arguments, and the last error. Its Source
//     records whether it was an event, a durable call, or a tick, which is one firing of a reminder.
//   - The id of a dead letter is a hash of the work. The number of its record only determines where it is stored.
//   - A record's version (commit.Attempt) identifies its last write. A write fails with ErrStale of package txn/host if a version
//     that it has read is no longer current.
//
// # Limits
//
// A cluster stores at most 16,384 dead letters, with a total of 64 MiB. One method may use at most as much capacity as is still
// free, which is half of the total if no other method has dead letters. A grain has at most 100 dead letters for the ticks of one
// method. Dead letters are never evicted. When a limit is reached, a durable call or a one-shot reminder keeps being retried, and
// an event waits. A recurring reminder skips the tick, and counts it in the Missed field of its next tick.
package deadletter
