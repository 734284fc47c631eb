// Package access decides what clients, devices and administrators may do.
//
// The handlers in packages requests and edges ask the [Policy] before a client or a device reads or changes something. The Policy
// asks the hooks of silo.Config, into which package silo has merged the rules. The handlers of siloctl's requests ask
// [Administrators].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A client number is assigned by the ledger, and begins the ids of one client's calls and transactions. Its owner is the
//     principal that got it.
//   - A decision is a commit.Decision: the commit record of a transaction, with its reads, writes and operations on variables.
//   - A session is the WebSocket connection of a device or a client. Its actor.Peer has no address.
//   - A group of a view is the view's rows with one key.
//   - The hooks are Authorize and AuthorizeRead of silo.Config. Config.Operators and Config.Authorize also refer to silo.Config.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package access
