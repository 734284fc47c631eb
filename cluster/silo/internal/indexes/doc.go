// Package indexes maintains each flow.StoreBy, a materialized view on disk, next to a silo's replicas of the ledgers, and reads
// pages of it from all ledgers. It also copies the indexed states of external providers into the ledgers.
//
// # Stored views
//
// A replica never calls the application's functions while it applies its log. Instead, it queues each write of an indexed state
// in the ledger's database (txn/commit/index_derived.go). An indexer turns the queue into sorted rows, and always processes whole
// log entries. A checkpoint contains the states, the queue and the rows as of one moment. The rows are named by a hash of the
// code that computes them, and a silo drops rows that were computed by other code. A query asks each ledger's leader for its
// position, and then reads from a replica whose indexer has reached that position. An erasure waits for the indexers before it
// rewrites the database's files.
//
// # Copies
//
// A save marks the copy as dirty, saves the value in the provider, and then replaces the copy. The ledger lists the copies
// that are dirty. The holder of a grain's slot loads such a value in a turn, which fences any save that is still in flight.
// Every load repairs the copy.
//
// A silo that makes no copies begins a new generation before its first load. An index is valid only once the backfill has
// finished the current generation. If the backfill cannot load a value, it marks the copy as dirty.
//
// # Use
//
// Package hosts creates one [Pages] and one [Copies] for each incarnation. The dataflow asks [Pages.Answer] for the queries of a
// flow.StoreBy. Grains load and save their states through Copies.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An index (wire.Index) is a dataflow source that contains one state of each grain of a kind.
//   - A stored view is one flow.StoreBy: a sorted view of an index that is kept on disk. Its rows are key-value pairs in the
//     ledger's database.
//   - A commit.Derived holds the rows of one stored view at one replica, and the queue of writes that the rows do not reflect
//     yet. An empty value removes a row. After the replica was restored from a snapshot, all methods of the Derived fail, and
//     Derive returns a new one.
//   - An entry is an element of a stored view, unless it is called a log entry. Its sort key is a byte string.
//     A group consists of the entries with the same grouping key. A query pages through one group.
//   - An indexer is the goroutine that computes the rows of one stored view at one replica. Each of its updates brings the rows
//     up to the replica's position.
//   - A copy is the value of an indexed grains.State in a ledger, while a provider has the original. A copy is dirty (InDoubt in
//     the API) if the two may differ.
//   - A state.Owner is a grain together with the fencing token of its slot. After a load by an owner, saves by earlier owners
//     fail.
//   - Copies.Providers gives access to the providers and the ledger. Its Self is this incarnation, its Host is the grain host,
//     and Host.Standing reports which slots this silo holds. Blocks.Deletes is false while any silo runs an earlier release.
//   - The registry is the record in ledger 0 of all fields that have had copies. Each incarnation registers itself there.
//   - The generation of a field (Round in the API) is a counter in the registry. It is incremented whenever the copies may have
//     become stale.
//   - The backfill is the background work that visits every stored value of a field: see package backfill.
//   - A page is the part of a stored view that one query returns.
//   - A checkpoint is a snapshot of a ledger's database. A list is a sorted list of states that a ledger maintains.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package indexes
