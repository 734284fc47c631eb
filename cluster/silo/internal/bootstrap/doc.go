// Package bootstrap makes a store a member of the cluster's logs. The [Joiner] bootstraps a cluster, or joins one. [Admission]
// admits other stores, and tells the leaders where a silo has moved.
//
// Package silo calls the Joiner at startup, before it opens the logs, in this order:
//
//  1. CheckForOldCopy asks known silos whether the data directory is an old copy (seeds.go).
//  2. RestoreAlone refuses to restore a backup beside another cluster (restore_conflicts.go).
//  3. Belong bootstraps the cluster, or has the store added to the membership log (join.go, init_request.go).
//  4. BelongToLedger does the same for ledger 0.
//
// Package consensus implements the protocols for bootstrapping and joining. This package finds the addresses, sends the messages
// and retries.
//
// # States of a store
//
// A store reports its progress in its consensus.Answer, which link.ServiceFounding serves. Each step is durable before it is
// reported.
//
//   - A bootstrapping store first has a Promise: the list of initial members, once all of them have answered with the same list.
//     A promise is never withdrawn. When all have promised, the store has a ClusterID and the Founders.
//   - A store that joins is first Joining: it has committed itself to one cluster. When the leader has added it, it has a
//     ClusterID, and no Founders.
//
// Store.Founded is true in both cases once there is a ClusterID. Self.Cluster is the ClusterID, or else Joining.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A group is a Raft group: that of the membership log, or that of ledger 0. A store has a separate identity in the group of
//     ledger 0, which consensus.Store.Part returns.
//   - A seed is an address that silo.Config.Join yields.
//   - A join request (consensus.Application) is a store's request to be added to a group.
//   - A silo has moved if it has restarted at a different address.
//   - An old copy is a data directory that lacks progress which its store has already reported to other silos, such as a restored
//     disk snapshot.
//   - The initial members (Founders in exported names) are the silos that bootstrap a cluster together. Each first promises,
//     durably, to bootstrap with exactly that list.
//   - An init request ([Joiner.Invite]) is an administrator's command to bootstrap with a list (siloctl init).
//   - A foreign silo belongs to another cluster, or has a different secret or TLS: see actor.Foreign.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package bootstrap
