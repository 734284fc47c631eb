// Package reminder, which is internal, calls the methods of grains by their schedules, and makes the durable calls that
// grains keep.
// It is an engine, and not for applications: see docs/stability.md.
//
// The reminders of a grain are a part of its transactional state, which a silo reads at its replica, or at the leader of their
// ledger. The silo that holds the slot of a grain calls its methods. Twice a second it notes in the ledger, for each slot
// that had ticks, up to when all were delivered; its successor goes on from there. Work that has failed too often
// becomes a dead letter. Work is not in memory until it is nearly due, and there is room for it.
//
// When a grain has no reminder and no call left, the ledger drops their record.
//
// Each silo runs one [Service], which cluster/silo/internal/hosts starts. One goroutine, the loop (service.go), loads work
// into memory, and starts a goroutine for each try that is due (concurrency.go, call.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A single tick is that of a reminder which does not recur.
//   - Work is ticks and durable calls. Both are stored as a wire.Reminder, and a durable call has Post set. Events that atomic
//     blocks publish are durable calls too.
//   - The keeper of a durable call is the grain that stores it. It may call another grain.
//   - The holder of a grain is the silo that serves its slot.
//   - An entry is a reminder or a durable call in memory. Work sleeps while it is only in the ledger.
//   - The news are the ids of the grains whose stored reminders have changed. The loop then reads those again.
//   - A mark (commit.Mark) is a grain's row in one of the ledger's lists. Its order is the sort key, and its brief a few bytes
//     that can be read without the grain's record. A cursor reads one list, up to the horizon, which is a minute ahead.
//   - The progress of a slot is the record of which ticks were delivered. A note is one write of it. A progress names a
//     reminder if it has an exception for it. Claims and exceptions are explained under Rounds.
//   - A sweep removes finished work from the ledger.
//   - A slot is a part of a kind's keys. Config.Holds gives its fencing token, which grows with each new holder.
//   - A try is one call of the method for a tick or a durable call.
//   - A plan computes the times of a reminder's ticks (plan.go). That of a single tick or a durable call has the type once.
//   - Room is the memory that one list may fill: mostFetched entries. A durable call is stuck while it waits for another try, or for
//     a busy grain.
//   - The source is where the service reads records and lists: this silo's replica of ledger 0, or the leaders of the other ledgers.
//     The latter is the case if view.Ledgers.Whole is set.
//   - Service.Blocks writes to the ledger by compare-and-swap. A write fails with host.ErrStale unless the versions read are current.
//   - Views.Lull pauses periodic work while a test lets simulated time pass. It does nothing on a real network.
//
// # What is in memory
//
// An entry embeds its stored wire.Reminder. There, Set is when it was set, and periods count from then. ID tells it from each earlier
// one of its method. To is the receiver of a durable call, and zero for the keeper itself. The entry adds:
//
//	after, due  its ticks were delivered up to after, and due is the next one
//	next        when its queue starts the next try
//	try         how many tries of that tick or call have failed; failed counts the calls in a row that reached no method
//	outage      since when its tries fail because other grains lose their silos; that uses no try for five minutes
//	busy, done  a try is under way; its only tick is over, and it waits for the sweep
//	named       the stored progress may have an exception for it
//	list        the cursor of its list; nil if its work never sleeps
//
// Service.held has each entry under its keeper. Between tries an entry waits in the queue of its method, a heap by next, or is parked
// because too many calls are under way to its receiver.
//
// Each entry belongs to a slot, which the code calls o. A slot is partial when it comes to this silo, and after each change of the
// membership. It is complete once the loop has loaded all reminders that its progress names (completeSlots). It is frozen when the
// silo loses it, and dirty while its progress has to be written.
//
// The invariant is that a progress covers no tick that is still to be delivered. Rounds names the one case in which it may. A slot's
// reach says up to when rounds have loaded all ticks. So an earlier tick was delivered, or its entry is in memory. A note therefore
// has the reach, but no time after now, and an exception for each entry that is behind it (slot.go).
//
// # A try
//
// The reminders and durable calls of a grain are one transactional state. The silo that holds the grain has a queue for
// each method. Others change that state by a call. If a slow method or a backlog has the turn, a second activation with
// this state alone serves that call, and the ledger refuses the block of whichever has an old version.
//
// In the turn, before the method, the host checks that the work is still wanted: by the activation's own copy of the
// state, or else by a read that the leader confirms (kept.go). A silo remembers the last 4,096 durable calls that have
// succeeded there, and does not run them again. Finished work leaves the state with the grain's next change of it.
// Otherwise a sweep removes it: by a call, or by compare-and-swap if the grain is not in memory or does not answer within
// five seconds. Work that is out of tries is first written as a dead letter, and then swept.
//
// # Lists
//
// The ledger keeps four ordered lists for each method:
//
//   - Single ticks, by the second in which they are due. Each silo reads up to a minute ahead, and loads those of its
//     slots. It pauses while 16,384 of them wait for their first call. A change of the membership makes it read that
//     minute again, and all that is overdue (horizon.go).
//   - Durable calls, by the second in which they were stored, or to which they were postponed. They are read the same
//     way, but not ahead. While the silo pauses, new calls stay in the ledger too. A postponed call goes back there for
//     five minutes at most, with one write for each grain (postpone.go).
//   - Delayed calls, by the second in which they are due. They are read and postponed like other durable calls.
//   - Reminders that recur, by period and phase, or by the hash of the crontab. They are read in rounds.
//
// A grain that is always active has a single tick that is never swept, and is delivered again after each deactivation
// (alwaysactive.go). Its entry stays in memory.
//
// # Rounds
//
// Only the first tick of a recurring reminder writes a state. About twice a minute, a round goes through its list, loads
// the ticks of the next minute, and jumps over the other phases and crontabs (round.go). Rounds get shorter and more
// frequent if over 16,384 ticks fall within one. After a start or a change of the membership, the first round reads the
// whole list. It compares each row with the progress of its slot, and loads only what is overdue. A progress has:
//
//   - A time. All ticks up to then were delivered.
//   - Claims. A late round has delivered the ticks before a position in its list. Earlier releases skip claims, and
//     repeat those ticks.
//   - For both, when the writer last caught up with the leader. They hold only for reminders that were set 10 seconds
//     before that, so a replica may lag for any time.
//   - Exceptions: the reminders for which the time and the claims are not true, each with a time of its own.
//
// A reminder leaves memory when it needs no exception, and its next tick is more than a minute away.
//
// A block may commit after the progress has passed the first ticks of its reminder. So it stores the reminder as
// unconfirmed, and only an exception speaks for such a reminder. After the first tick the holder confirms it, in one
// write for up to 256 grains (confirm.go). A block runs again if it is just then setting a reminder, making a durable
// call or publishing at that grain. Rounds pause while confirmations fall behind.
//
// Earlier releases cannot confirm, so this begins when all silos are upgraded. Until then, only the holder knows which
// reminders are new (newcomers.go). A move of the grain then drops the ticks before a commit that is over 10 seconds
// late.
//
// # Several ledgers
//
// Each replica remembers whose reminders it has written, for about 10,000 writes. Every silo follows these keys at each
// leader, and loads the reminders of its own slots, many with one request (remote.go). It merges the lists of all
// ledgers, and reads them again if it has missed keys, or a ledger has not answered. A reminder may be committed in its
// block's coordinating ledger, and only prepared in its own. So a silo waits for such prepares before it notes that it
// knows all reminders up to a time.
//
// # Calls under way
//
// A slow method takes no room from the plain calls of other grains. These bounds hold for each method on each silo, and
// further work waits in the ledger:
//
//   - To one grain: 64 durable calls, or 512 if the method is reentrant. If it is not, and a call has waited 30
//     seconds for the turn, the bound is 2 for a minute.
//   - In their first five seconds, or on other silos: 4,096.
//   - For longer, on this silo: 32,768 more.
//   - On one other silo: 16 MiB, and 2,048 calls with the default silo.Config.PeerCalls.
//
// Several slow methods share twice the last three amounts, and each leaves as much free as it has.
//
// # Memory
//
// For each method, a silo has at most about this in memory:
//
//   - 16,384 ticks that are due within a minute, until their first try, and those that were just set.
//   - 16,384 durable calls with 64 MiB, until their first try. The oldest come first.
//   - As many again of durable calls that wait for another try, or for a busy grain, even before their first try.
//   - All reminders that tick every minute or more often, and all ticks that fail.
//   - All reminders whose tick has waited for room until their next one was due, until the method has caught up.
//   - 40 bytes for each other recurring reminder from its first tick on, if it had not ticked before its grain's slot
//     came to this silo.
//
// Twice a minute, a silo looks at each different crontab, at each different period of whole seconds, and at each
// reminder with another period. It looks more often if over 16,384 ticks fall within that time. So many reminders
// should share a few crontabs, or periods of whole seconds.
//
// # Postponed calls
//
// Further calls that fail or wait are postponed, the youngest first, so that they hold up no others. Each goes back to
// the ledger for as long as it has waited so far, from five seconds to five minutes, and keeps its count of tries. That
// costs a write for each grain that stores such calls. A postponed call sleeps on even if its receiver becomes free.
//
// # Metrics
//
// martinelli_durable_calls_pending includes the calls on disk, except delayed ones whose time has not come. A silo counts those every 10 seconds, or up to five
// minutes apart if counting takes long. While one of several ledgers does not answer, the count may be too low. The
// other metrics and siloctl status show only what is in memory.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package reminder
