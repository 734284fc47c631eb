// Package edges serves the devices and the clients that reach an incarnation by WebSocket. It connects package gateway with
// the incarnation, and ends sessions and tickets on all silos.
//
// Package gateway has the protocol. This package makes its gateway.Host when the first session comes, and gives it functions
// that reach the ledger, the variables and the other silos. silo.Silo.Edges and silo.Silo.API ask for that host.
// silo.Silo.Revoke and silo.Silo.Recheck send orders through [Edges.OrderAll], and to linked regions through [Edges.TellRegions].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A session is one connection of a device or a client. A gateway.Part serves one sort of its requests.
//   - A ticket lets the devices of one principal trust each other as peers. It is derived from the cluster's peer key and
//     the principal's epoch, a random value. Replacing the epoch ends all tickets of the principal.
//   - A signal is a message by which peers find each other. Silos relay it.
//   - Friends are devices of different principals that exchange variables offline. A grant is the cluster's signed
//     permission for that.
//   - A certificate says, with the cluster's signature, whose device has a key.
//   - The bulletin is the ledger's list of revoked grants and certificates. Its serial grows with each revocation.
//   - A record is a state of ledger 0 that only silos write. Ledger.Get reads this silo's replica, which may be behind.
//     Blocks.Load asks the leader. Blocks.Write commits only if the versions that were read are current, and otherwise
//     returns ErrStale.
//   - An era is a stretch of the history of ledger 0, and a mark is an era with a position: see package eras. A lineage is a
//     mark, followed by the ends of the eras before it.
//   - An order is a request that all living silos must carry out: see revoke.go.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package edges
