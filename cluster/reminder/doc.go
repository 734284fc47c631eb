// Package reminder calls the methods of grains by their schedules, and makes the durable calls that grains keep.
// It is an engine, and not for applications: see docs/stability.md.
//
// The reminders of a grain are a part of its transactional state, which a silo reads at its replica, or at the leader of their
// ledger. The silo that holds the slot of a grain calls its methods. Twice a second it notes in the ledger, for each slot
// that had ticks, up to when all were delivered; its successor goes on from there. Work that has failed too often
// becomes a dead letter. Work is not in memory until it is nearly due, and there is room for it.
//
// When a grain has no reminder and no call left, the ledger drops their record.
//
// # Calls under way
//
// A slow method takes no room from the plain calls of other grains. These bounds hold for each method on each silo, and
// further work waits in the ledger:
//
//   - To one grain: 64 durable calls, or 512 if the method is reentrant. After a call of a method that is not has
//     waited 30 seconds for the turn, the bound is 2 for a minute.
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
// martinelli_durable_calls_pending includes the calls on disk. A silo counts those every 10 seconds, or up to five
// minutes apart if counting takes long. While one of several ledgers does not answer, the count may be too low. The
// other metrics and siloctl status show only what is in memory.
package reminder
