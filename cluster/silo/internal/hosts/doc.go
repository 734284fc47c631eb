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
//   - A row (view.Row) is one slot in the membership table, together with its holder. Sealing a row keeps new work from starting
//     in it, because the slot is moving. The row is drained once its work has ended. A pin is work that runs elsewhere, but that
//     the seal waits for. Before it is sealed, a row winds down: it serves calls, but starts no background work (winddown.go).
//   - A view.Standing is a snapshot of what this silo may currently serve: its slots and its lease. A grant is the silo's right
//     to serve one slot, and includes the fencing token.
//   - An attempt is one run of a transaction's atomic block. A notice is a message about an attempt, sent between its coordinator
//     and a silo that hosts one of its grains. A wound is the notice that aborts an attempt in favour of an older one
//     (wound-wait).
//   - In stamps.go, a store is a state provider outside the ledgers. A stamp is a small record with a timestamp, which shows how
//     recent such a store is.
//   - A process may run once per key of a family. The process's field Of names that family.
//   - The states of a kind are stored in the ledger or in an external provider. txnhost.Ends returns the current provider, and the
//     provider to which the states are moving, or nil. txnhost.Outside returns whichever of the two are not the ledger.
//   - A process acts (its field Acts) if it has side effects, as invariants and triggers do. An action is one run of such a
//     process. The process keeps a record for each key, and retires the key by deleting that record.
//   - In delete.go, a move is a dataflow.Move: a process that carries the changes of an old variable over to a new one. Elsewhere
//     it is the move of a slot to another silo, or of states to another provider.
//   - The holder of a slot is the silo that serves it. The grace period is the time that background work in a moving slot gets
//     before it is cancelled.
//   - A copy of an indexed state is a duplicate in the ledger of a value that an external provider stores: see package indexes.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package hosts
