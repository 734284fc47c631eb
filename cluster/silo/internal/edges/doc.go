// Package edges serves the devices and the clients that reach an incarnation by WebSocket. It connects package gateway to the
// incarnation, and ends sessions and tickets on all silos.
//
// Package gateway implements the protocol. This package creates its gateway.Host when the first session arrives, and gives it
// functions that reach the ledger, the variables and the other silos. silo.Silo.Edges and silo.Silo.API ask for that host.
// silo.Silo.Revoke and silo.Silo.Recheck send commands through [Edges.OrderAll], and to linked regions through
// [Edges.TellRegions].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A session is one connection of a device or a client. A gateway.Part is the handler of one type of its requests.
//   - A ticket lets the devices of one principal trust each other as peers. It is derived from the cluster's peer key and the
//     principal's ticket epoch, a random value. Replacing the ticket epoch invalidates all tickets of the principal.
//   - A signal is a signaling message, as in WebRTC, by which peers find each other. Silos relay it.
//   - Friends are devices of different principals that exchange variables offline. A grant is the cluster's signed permission for
//     that.
//   - A certificate is the cluster's signed statement of which principal's device has a key.
//   - The revocation list (grant.Bulletin) is the ledger's list of revoked grants and certificates. Its serial number grows with
//     each revocation.
//   - A record is a state of ledger 0 that only silos write. Ledger.Get reads this silo's replica, which may be behind.
//     Blocks.Load asks the leader. Blocks.Write commits only if the versions that were read are current, and otherwise returns
//     ErrStale.
//   - A restore epoch is a period in the history of ledger 0, as package epochs describes. A grant.Lineage is a restore epoch
//     with a position, followed by the end positions of the earlier restore epochs.
//   - A command (an Order in the API) is a request that all live silos must execute: see revoke.go. A silo that may have missed
//     one suspends its sessions: see suspend.go.
//   - To revoke a principal is to end its sessions, tickets and grants. A recheck asks the rules and hooks again about the
//     sessions that read a variable. A hook is silo.Config.Authorize or AuthorizeRead.
//   - A global variable is one that all linked regions share. The origin of a revocation is the region that has created it.
//   - Staff are the people who sign in to the dashboard with the application's login: see silo.Staff.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package edges
