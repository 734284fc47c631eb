// Package rights returns the rights to bounded counters that a store had when it went.
//
// The host of variables calls [Rights.SuccessorOf] when a write lacks rights. A silo that stops calls
// [Rights.NoteHandedOver]. The leader of ledger 0 calls [Rights.Departed] periodically, and siloctl return-rights leads to
// [Rights.Return].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A bounded counter never falls below its bound. For that, each replica has rights to a share of it, and takes only from
//     that share. A replica that lacks rights borrows some from others.
//   - An actor is the name of a replica within a CRDT. Each store has one: see [ActorOf].
//   - The successor of a store that is gone is the store that gets its rights. The ledger's record calls it the heir.
//   - The rights of a removed store are held back while its silo may still run and take. Otherwise they are free.
//   - An incarnation has rested when it takes nothing any more, and has brought all its writes to other replicas.
//   - To take is to lower a bounded counter, which uses up rights.
//   - The ledger lets a store go when it stops keeping changes of variables for it. Until then commit.Ledger.Silos lists the
//     store.
//   - An era is a stretch of the history of ledger 0. An incarnation that leads begins one before it appends anything.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package rights
