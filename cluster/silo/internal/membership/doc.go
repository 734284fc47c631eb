// Package membership keeps an incarnation a member of its cluster. [Membership] holds the state machines of package view,
// which the membership log feeds. A [Driver] carries out what they ask for, and governs who votes. A [Watcher] follows the
// views.
//
// The machines do no I/O. Entries of the log (fsm.go), messages of other silos and the Driver's ticks are their inputs. Each
// step returns effects, which wait in a queue for the Driver's goroutine. Package silo makes all three types, and calls Join
// and Leave.
//
// # Life of an incarnation
//
// A member is Joining, then Active, then Leaving if it stops in order, and at last Dead. A member is alive, or living, in
// all states but Dead. A silo serves only while it has a lease, which it renews through the membership log. Without proof
// that its process has ended, the leader removes a member only when the last renewal is older than view.Times.Wait, which is
// 1.1 leases. So the member has stopped serving before others get its slots.
//
// There are three lists of members, and they may differ for a while. The view lists incarnations. The membership log and
// ledger 0 are Raft groups, and each lists the stores that have a replica of it (consensus.Members).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The registry makes the views from the log. The keeper joins, renews this silo's lease, and takes and gives slots. The
//     detector probes other silos. The lead, only on the leader of the log, decides who is let in or removed.
//   - The standing is what this silo may serve now: its slots and its lease.
//   - A row is one slot in a view. To seal a row is to let no new work begin there. The row is drained when its work has
//     ended.
//   - A group is a Raft group. To govern it is to add, promote, demote and remove its members, and to hand its lead over.
//   - A store is gone when it will not come back: an administrator has expelled it, or it was silent for silo.Config.Forget.
//   - A silo has departed when it has handed its variables over, and has been away for five minutes (absence.go).
//   - A leader is unreachable when most voters answer its heartbeats, but none of their messages arrive (unreachable.go).
//   - To vacate an address is to take it from a dead or moved store in a group, so that another store can have it.
//   - The leaders' zone is silo.Config.LeaderZone: where the leaders of the groups should be.
//   - A probe is the detector's message to another silo. A vote, in Voted and view.Verdict, is the detector's report to the
//     lead. It is no vote of Raft.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package membership
