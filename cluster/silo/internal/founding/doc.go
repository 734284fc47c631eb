// Package founding makes a store a member of the cluster's logs. The [Joiner] founds a cluster, or joins one. [Admission]
// lets other stores in, and tells the leaders where a silo has moved.
//
// Package silo calls the Joiner during a start, before it opens the logs, in this order:
//
//  1. CheckForOldCopy asks known silos whether the data directory is an old copy (seeds.go).
//  2. RestoreAlone refuses to restore a backup beside another cluster (rivals.go).
//  3. Belong founds the cluster, or has the store added to the membership log (join.go, invite.go).
//  4. BelongToLedger does the same for ledger 0.
//
// Package consensus has the protocols for founding and joining. This package finds the addresses, carries the messages and
// retries.
//
// # States of a store
//
// A store says how far it is in its consensus.Answer, which link.ServiceFounding serves. Each step is durable before it shows.
//
//   - A founder first has a Promise: the list of founders, once all of them have answered with the same list. A promise is
//     never taken back. When all have promised, the store has a ClusterID and the Founders.
//   - A store that joins is first Joining: it has promised itself to one cluster. When the leader has added it, it has a
//     ClusterID, and no Founders.
//
// Store.Founded is true in both cases once there is a ClusterID. Self.Cluster is the ClusterID, or else Joining.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A group is a Raft group: that of the membership log, or that of ledger 0. A part of a store is its identity in the
//     second.
//   - A seed is an address that silo.Config.Join yields.
//   - The founders are the silos that found a cluster together. Each first promises, durably, to found with exactly that
//     list.
//   - An invitation is an administrator's order to found with a list (siloctl init).
//   - A foreign silo is one of another cluster, or with another secret or TLS: see actor.Foreign.
//   - A rival is a silo of Config.Join that restores a backup too, or that belongs to an unrelated cluster.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package founding
