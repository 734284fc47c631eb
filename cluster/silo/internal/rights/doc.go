// Package rights reclaims the rights to bounded counters that a store held when it left the cluster.
//
// The host of variables calls [Rights.SuccessorOf] when a write lacks rights. A silo that stops calls [Rights.NoteHandedOver].
// The leader of ledger 0 calls [Rights.Departed] periodically, and siloctl return-rights calls [Rights.Return].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A bounded counter never falls below its bound. To guarantee that, each replica has rights to a share of the counter, and
//     decrements only within that share. A replica that lacks rights borrows some from other replicas.
//   - An actor is the name of a replica within a CRDT. Each store has one: see [ActorOf].
//   - A departed store is one that has left the cluster or was removed from it. Its successor is the store that receives its
//     rights. The ledger's record calls it Heir.
//   - The rights of a removed store are withheld while its silo may still be running and decrementing counters. Otherwise they
//     are free.
//   - An incarnation has handed over once it has stopped decrementing counters, and has replicated all its writes to other
//     replicas. The ledger's record calls it Rested.
//   - The ledger releases a store when it stops keeping changes of variables for it. Until then commit.Ledger.Silos lists the
//     store.
//   - An epoch is a period in the history of ledger 0. An incarnation that becomes leader begins an epoch before it appends
//     anything.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package rights
