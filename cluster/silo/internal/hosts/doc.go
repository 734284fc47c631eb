// Package hosts starts the engines that run an application's code, and connects them with each other: grains, transactions,
// dataflow, streams, reminders, dead letters and the backfill.
//
// Package silo calls [Open] once the logs and the variables are open, and the Start methods once the silo is serving. Packages
// requests, edges, operations and reports reach the engines through the fields of [Hosts]. Apart from hosts.go, each file
// contains the wiring for one subject.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The backfill is the background work that converts stored values to a new version, or moves them to another provider.
//   - A view.Row describes one slot in the membership table, together with its holder. A view.Place identifies a slot. Sealing a
//     slot keeps new work from starting in it, because the slot is moving. The slot is drained once its work has ended. A pin is
//     work that runs elsewhere, but that the seal waits for. Before it is sealed, a slot winds down: it serves calls, but starts
//     no background work (winddown.go).
//   - A view.Standing is a snapshot of what this silo may currently serve: its slots and its lease. A view.Grant is the silo's
//     ownership of one slot, with its fencing token.
//   - An attempt is one run of a transaction's atomic block. A notification (link.Notice) is a message about an attempt, sent
//     between its coordinator and a silo that hosts one of its grains. A wound is the notification that aborts an attempt in
//     favour of an older one (wound-wait).
//   - In stamps.go, a store is a state provider outside the ledgers. A heartbeat is a small record with a timestamp, which is
//     rewritten periodically, and so shows how recent the store's data is.
//   - A process may run once per key of a family. The process's field Of names that family.
//   - The states of a kind are stored in the ledger or in an external provider. txnhost.Ends returns the current provider, and the
//     provider to which the states are moving, or nil. txnhost.Outside returns whichever of the two are not the ledger.
//   - The field Acts is set for a process with side effects, such as an invariant or a trigger. An action is one run of such a
//     process. The process keeps a record for each key, and deletes that record when the key is deleted.
//   - In delete.go, a move is a dataflow.Move: a process that carries the changes of an old variable over to a new one. Elsewhere
//     it is the move of a slot to another silo, or of states to another provider.
//   - The holder of a slot is the silo that serves it. The grace period is the time that background work in a moving slot gets
//     before it is cancelled.
//   - A copy of an indexed state is a duplicate in the ledger of a value that an external provider stores: see package indexes.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package hosts
