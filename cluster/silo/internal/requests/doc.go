// Package requests takes what other nodes send to the hosts and the ledgers of an incarnation. It asks package access about
// all that comes from a client.
//
// Package silo calls [Server.Handle] once the engines are open. Each handler gets the authenticated sender as an actor.Peer.
// Silos trust each other, so a request with from.Silo is not checked again. The sessions of devices come through package
// edges instead.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An entry is what is appended to a ledger: one or more commands. A decision is the command that commits an atomic
//     block.
//   - A client number is given out by the ledger, and begins the ids of one client's calls and blocks.
//   - A cut is a snapshot read: the values of one moment, which a leader keeps for a read-only block.
//   - An attempt is one try of a block, and a notice is a message about it. A wound is the notice that aborts it for an
//     older block.
//   - The Policy asks silo.Config.Authorize what a principal may do, and knows which principal owns each client number.
//   - The coordinator of a block is the node that runs it and proposes its decision. That may be a client.
//   - The form of an entry is the lowest format that can read it.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package requests
