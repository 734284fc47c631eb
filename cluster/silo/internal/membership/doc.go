// Package membership keeps an incarnation a member of its cluster. [Membership] holds the state machines of package view,
// which the membership log feeds. A [Driver] carries out what they ask for, and governs who votes. A [Watcher] follows the
// views.
//
// The machines do no I/O. Entries of the log (fsm.go), messages of other silos and the Driver's ticks are their inputs. Each
// step returns effects, which wait in a queue for the Driver's goroutine. Package silo makes all three types, and calls Join
// and Leave.
//
// # Terms
//
//   - An incarnation (Run in types and fields) lasts from one start of a silo until the silo stops or the others remove it.
//     A removed silo begins a new incarnation in the same process. Each incarnation makes its own instance of this package's
//     types.
//   - A store is a silo's data directory, as the cluster knows it. Its id, a view.SiloID, outlasts incarnations.
//   - A view, or table, is one numbered version of the membership: a view.Table. Views.Current returns the newest that this
//     silo has.
//   - Ledger 0, also just "the ledger", is on all silos. Ledgers 1 and up exist only with silo.Config.Ledgers, each on a few
//     silos.
//   - A format is a numbered level of what silos store and send. The cluster uses a format once the builds of its silos know
//     it.
//   - Lull is the clock of idle periods, in which a test in memory skips periodic work: see package idle. It is nil over
//     TCP.
//   - The registry makes the views from the log. The keeper joins, renews this silo's lease, and takes and gives slots. The
//     detector probes other silos. The lead, only on the leader of the log, decides who is let in or removed.
//   - The standing is what this silo may serve now: its slots and its lease.
//   - A row is one slot in a view. To seal a row is to let no new work begin there. The row is drained when its work has
//     ended.
//   - A group is a Raft group. To govern it is to add, promote, demote and remove its members, and to hand its lead over.
//   - A store is gone when it will not come back: an administrator has expelled it, or it was silent for silo.Config.Forget.
//   - To vacate an address is to take it from a dead or moved store in a group, so that another store can have it.
package membership
