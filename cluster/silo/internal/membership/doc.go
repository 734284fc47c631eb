// Package membership keeps an incarnation a member of its cluster. [Membership] holds the state machines of package view, which
// the membership log feeds. A [Driver] executes their effects, and manages which silos vote. A [Watcher] follows the views.
//
// The state machines do no I/O. Their inputs are the entries of the log (fsm.go), messages from other silos, and the Driver's
// ticks. Each step returns effects, which wait in a queue for the Driver's goroutine. Package silo creates all three types, and
// calls Join and Leave.
//
// # Life of an incarnation
//
// A member is Joining, then Active, then Leaving if it shuts down gracefully, and finally Dead. A member is alive in all states
// but Dead. A silo serves only while it has a lease, which it renews through the membership log. Without proof that its process
// has ended, the leader removes a member only when the last renewal is older than view.Times.Wait, which is 1.1 lease durations.
// So the member has stopped serving before others get its slots.
//
// There are three lists of members, and they may differ for a while. The view lists incarnations. The membership log and
// ledger 0 are Raft groups, and each lists the stores that have a replica of it (consensus.Members).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A view (view.Table) is one numbered version of the membership.
//   - The state machines are these. The registry (view.Registry) builds the views from the log. The member FSM (view.Keeper)
//     joins the cluster, renews this silo's lease, and acquires and releases slots. The detector (view.Detector) probes other
//     silos. The leader FSM (view.Lead) runs only on the leader of the log, and decides which silos are admitted or removed.
//   - The serving state (view.Standing) is what this silo may currently serve: its slots and its lease.
//   - A view.Row describes one slot in a view. Sealing a slot keeps new work from starting in it. The slot is drained once its
//     work has ended.
//   - A group is a Raft group. To reconfigure it is to add, promote, demote and remove its members, and to transfer its
//     leadership.
//   - A store is removable (Gone in package view) when it will not come back: an administrator has expelled it, or it was silent
//     for silo.Config.Forget.
//   - A silo has departed when it has handed over its variables, and has been away for five minutes (absence.go).
//   - The silence of a store is the time since the leader's last contact with it.
//   - An idle period is a time during which an in-memory test skips periodic work: see package idle. Views.Lull is the clock of
//     those periods.
//   - A leader is unreachable when most voters answer its heartbeats, but none of their messages arrive (unreachable.go).
//   - [Membership.Vacate] frees an address: it takes the address from a dead or moved store in a group, so that another store can
//     have it.
//   - The leaders' zone is silo.Config.LeaderZone: the zone in which the leaders of the groups should be.
//   - A probe is the detector's message to another silo. A vote, in Voted and view.Verdict, is the detector's report to the
//     leader FSM. It is not a Raft vote.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package membership
