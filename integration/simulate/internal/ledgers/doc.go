// Package ledgers simulates the engine of transactions alone. README.md lists its checkers. It runs the real coordinators, hosts of
// grains, routers and ledgers, over an actor.Network. Everything else is a model:
//
//   - A cluster (cluster.go) lasts from its bootstrap to a restore (backup.go), which replaces it by another.
//   - Its membership (membership.go) is a list of views. It has no leases, so a grain may have two activations.
//   - A group (group.go) stands for the Raft group of one ledger. A replica (replica.go) applies that log with a lag of its own.
//   - A silo (silo.go) has a host of grains, replicas, and a copy of all variables (variables.go). It answers for the ledgers
//     that it leads (leader.go). A client (client.go) has only a coordinator. Both are nodes (node.go).
//
// Each model names the code of a real silo that it stands for. Change both together.
//
// world.go has the course of a seed, faults.go its faults, and the workload files its operations. invariants.go checks each
// entry, recovery.go the cluster after the faults, and check.go the history.
//
// The lock cluster.logs guards all groups of a cluster, so a backup sees them at one moment. Nobody sleeps while holding it.
package ledgers
