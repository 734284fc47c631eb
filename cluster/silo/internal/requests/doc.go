// Package requests handles the messages that other nodes send to the ledgers of an incarnation, and to its hosts (the engines
// that run grains, variables and dataflow). It uses package access to authorize everything that comes from a client.
//
// Package silo calls [Server.Handle] once the engines are open. Each handler gets the authenticated sender as an actor.Peer.
// Silos trust each other, so a request with from.Silo is not checked again. The sessions of devices come through package
// edges instead.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An entry is what is appended to a ledger: one or more commands. A decision is the command that commits a transaction.
//   - A client number is allocated by the ledger, and is the first part of the ids of one client's calls and transactions.
//   - A snapshot read (Cut in the API) returns the values at one moment, which a leader keeps for a read-only transaction.
//   - An attempt is one execution of a transaction, and a link.Notice is a notification about an attempt. A wound is the
//     notification that aborts an attempt in favour of an older transaction.
//   - The Policy asks silo.Config.Authorize what a principal may do, and knows which principal owns each client number.
//   - The coordinator of a transaction is the node that runs it and proposes its decision. The coordinator may be a client.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package requests
