// Package reminder, which is internal, calls the methods of grains on their schedules, and delivers the durable calls that grains
// store.
// It is an engine, and not for applications: see docs/stability.md.
//
// The reminders of a grain are part of its transactional state, which a silo reads from its own replica, or from the leader of
// their ledger. The silo that holds a grain's slot calls its methods. Twice a second, for each slot that had ticks, the silo
// records in the ledger the time up to which all ticks were delivered. The slot's next holder continues from there. Work that has
// failed too often becomes a dead letter. Work is loaded into memory only when it is nearly due and there is capacity for it.
//
// When a grain has no reminder and no call left, the ledger drops their record.
//
// Each silo runs one [Service], which cluster/silo/internal/hosts starts. One goroutine, the loop (service.go), loads work into
// memory, and starts a goroutine for each attempt that is due (concurrency.go, call.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A one-shot reminder has only one tick. Other reminders are recurring.
//   - Work means ticks and durable calls. Both are stored as a wire.Reminder, and a durable call has Post set. Events that
//     transactions publish are durable calls too.
//   - The owner of a durable call is the grain that stores it (wire.Background.Keeper). The receiver may be another grain.
//   - The holder of a grain is the silo that serves its slot. Config.Holds returns the slot's fencing token, which grows with
//     each new holder.
//   - An entry is a reminder or a durable call in memory. Other work is unloaded: it is only in the ledger. Most indexes are loaded
//     lazily, when their work is nearly due.
//   - A grain's record is its stored list of reminders and durable calls. The host is the silo's grain host (grains/host).
//   - A grant (view.Grant) is this silo's right to serve a slot, with its fencing token. A view is one numbered membership.
//   - A position is the number of an entry in a ledger's log. A scan position is a point in an index: an Order and a grain's key.
//     To catch up is to wait until this silo has seen all commits so far.
//   - To give up on work is to store it as a dead letter.
//   - A change notification names a grain whose stored reminders have changed. The loop then reloads them.
//   - An index orders the grains that have work for one method. The ledger keeps it, and package commit calls it a list. It has
//     rows (commit.Mark) for grains. A row's Order is the sort key, and its Brief is a short summary that can be read without the
//     grain's record. A cursor reads one index up to the horizon, which is one minute ahead.
//   - The progress record of a slot says which ticks were delivered. Its watermarks and exceptions are explained under "Periodic
//     scans".
//   - A sweep removes finished work from the ledger.
//   - A tickSchedule computes the times of a reminder's ticks (schedule.go). A one-shot reminder or a durable call has a
//     oneShotSchedule.
//   - The capacity of an index is the memory that it may fill: maxFetched entries. A durable call is blocked while it waits for a
//     retry, or for a busy grain.
//   - The source is where the service reads records and indexes: this silo's replica of ledger 0 or, if view.Ledgers.Whole is set,
//     the leaders of the other ledgers.
//   - Service.Blocks is the transaction coordinator. It writes to the ledger by compare-and-swap: a write fails with
//     txnhost.ErrStale unless the versions read are current.
//   - Views.Lull pauses periodic work while a test lets simulated time pass. It does nothing on a real network.
//
// # What is in memory
//
// An entry embeds its stored wire.Reminder. There, Set is the time at which it was set, from which periods are counted. ID
// distinguishes it from all earlier reminders of its method. To is the receiver of a durable call, and is zero for the owner
// itself. The entry adds the state of delivery: the next tick, the counts of failures, and the position in a queue (see the type
// entry).
//
// Service.byOwner holds the entries by owner. Between attempts, an entry waits in the queue of its method, which is a heap
// ordered by the time of the next attempt, or is parked because too many calls to its receiver are in flight. For five minutes,
// failures that occur because other grains lose their silos do not count as attempts.
//
// Each entry belongs to a slot. A slot is partial (partially loaded) when it moves to this silo, and after each membership
// change. It is complete once the loop has loaded all reminders for which its progress has exceptions (completeSlots). It is
// frozen when the silo loses it, and dirty while its progress has to be written.
//
// The invariant is that a progress record never covers a tick that is still to be delivered. The section "Periodic scans"
// describes the one case in which it may. A slot's scan watermarks give the time up to which scans have loaded all ticks, so each
// earlier tick was either delivered or has its entry in memory. The stored progress therefore consists of those watermarks,
// capped at the current time, and an exception for each entry that is behind them (slot.go).
//
// # An attempt
//
// The reminders and durable calls of a grain are one transactional state. The silo that holds the grain has a queue for each
// method. Code outside the grain changes that state by calling the grain. If a slow method or a backlog occupies the turn, a second
// activation that has only this state serves the call, and the ledger rejects the transaction of whichever activation has an
// outdated version.
//
// In the turn, before the method, the host checks that the work is still wanted: using the activation's own copy of the state, or
// else using a read that the leader confirms (kept.go). A silo remembers the last 4,096 durable calls that have succeeded there,
// and does not run them again. Finished work is removed the next time that the grain changes this state. Otherwise a sweep
// removes it: by a call, or by compare-and-swap if the grain is not in memory or does not answer within five seconds. Work that
// has run out of attempts is first written as a dead letter, and then swept.
//
// # Indexes
//
// The ledger keeps four ordered indexes for each method:
//
//   - One-shot reminders, by the second in which they are due. Each silo reads up to a minute ahead, and loads the ticks of its
//     slots. It pauses while 16,384 of them wait for their first call. A membership change makes it read that minute again, and
//     everything that is overdue (horizon.go).
//   - Durable calls, by the second in which they were stored, or to which they were postponed. They are read the same way, but
//     not ahead. While the silo pauses, new calls stay in the ledger too. A postponed call goes back there for five minutes at
//     most, with one write for each grain (postpone.go).
//   - Delayed calls, by the second in which they are due. They are read and postponed like other durable calls.
//   - Reminders that recur, by period and phase, or by the hash of the crontab. They are read by periodic scans.
//
// A grain that is always active has a one-shot reminder that is never swept, and is delivered again after each deactivation
// (alwaysactive.go). Its entry stays in memory.
//
// # Periodic scans
//
// Only the first tick of a recurring reminder writes the grain's record. About twice a minute, a scan goes through its index,
// loads the ticks of the next minute, and skips the other phases and crontabs (scan.go). Scans get shorter and more frequent if
// over 16,384 ticks fall within one. After a start or a membership change, the first scan reads the whole index. It compares each
// row with the progress of its slot, and loads only what is overdue. A progress record has:
//
//   - A slot-wide time. All ticks up to that time were delivered.
//   - Watermarks, while a scan is behind schedule. Each gives a later time for the reminders before a scan position in one
//     index. Earlier releases ignore watermarks, and repeat those ticks.
//   - For the time and each watermark, when the writer last caught up with the leader. They apply only to reminders that were set at
//     least 10 seconds before that, so a replica may lag by any amount.
//   - Exceptions: the reminders to which the time and the watermarks do not apply, each with a time of its own.
//
// A reminder leaves memory when it needs no exception, and its next tick is more than a minute away.
//
// A transaction may commit after the progress has passed the first ticks of its reminder. It therefore stores the reminder as
// unconfirmed, and a progress record covers such a reminder only through an exception. After the first tick, the holder confirms the
// reminder, in one write for up to 256 grains (confirm.go). A transaction is retried if at that moment it is setting a reminder,
// making a durable call or publishing at that grain. Scans pause while confirmations fall behind.
//
// Earlier releases cannot confirm, so confirmation begins once all silos are upgraded. Until then, only the holder knows which
// reminders are new (recent.go). If a reminder is then committed over 10 seconds after it was set, a move of its grain drops the
// ticks that were due before the commit.
//
// # Several ledgers
//
// Each replica remembers which grains' reminders it has written, for about 10,000 writes. Every silo polls each leader for these
// keys, and loads the reminders of its own slots in batches (remote.go). It merges the indexes of all ledgers, and reads them again
// if it has missed keys or a ledger has not answered. A reminder may be committed in its transaction's coordinating ledger while
// it is only prepared in its own ledger. A silo therefore waits for such prepares before it records that it knows all reminders
// up to a given time.
//
// # Calls in flight
//
// A slow method takes no capacity from the ordinary calls of other grains. These limits apply to each method on each silo, and
// further work waits in the ledger:
//
//   - To one grain: 64 durable calls, or 512 if the method is reentrant. If it is not, and a call has waited 30 seconds for the
//     turn, the limit is 2 for a minute.
//   - Calls that have run for less than five seconds, or that run on other silos: 4,096.
//   - Calls that have run on this silo for more than five seconds: 32,768 more.
//   - On one other silo: 16 MiB, and 2,048 calls with the default silo.Config.PeerCalls.
//
// Except for the limit per grain, each limit is half of a budget that all methods share. Each method leaves as much of that
// budget free as it uses.
//
// # Memory
//
// For each method, a silo has at most about this in memory:
//
//   - 16,384 ticks that are due within a minute, until their first attempt, and the reminders that were just set.
//   - 16,384 durable calls with 64 MiB, until their first attempt. The oldest come first.
//   - The same amount of durable calls that wait for a retry, or for a busy grain, even before their first attempt.
//   - All reminders that tick every minute or more often, and all ticks that fail.
//   - All reminders whose tick has waited for capacity until their next tick was due, until the method has caught up.
//   - 40 bytes for each other recurring reminder from its first tick on, if it had not ticked before its grain's slot came to
//     this silo.
//
// Twice a minute, a silo looks at each distinct crontab, at each distinct period of whole seconds, and at each reminder with
// another period. It looks more often if over 16,384 ticks fall within that time. Large numbers of reminders should therefore
// share a few crontabs, or periods of whole seconds.
//
// # Postponed calls
//
// If more calls wait for a retry or for a busy grain than "Memory" allows, the youngest are postponed, so that they do not delay
// other calls. Each goes back to the ledger for as long as it has waited so far, from five seconds to five minutes, and keeps its
// count of attempts. That costs a write for each grain that stores such calls. A postponed call stays unloaded even if its
// receiver becomes free.
//
// # Metrics
//
// martinelli_durable_calls_pending includes the calls on disk, except delayed ones whose time has not come. A silo counts the
// calls on disk every 10 seconds, or up to five minutes apart if counting takes long. While one of several ledgers does not
// answer, the count may be too low. The other metrics and siloctl status show only what is in memory.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package reminder
