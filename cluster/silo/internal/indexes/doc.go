// Package indexes keeps the pages of each flow.StoreBy beside a silo's replicas of the ledgers, and reads them from all ledgers.
// It also copies the indexed states of providers into the ledgers.
//
// # Stored pages
//
// A replica never calls the application's functions while it applies its log. It queues each write of an indexed state beside its
// lists (txn/commit/derived.go). A keeper turns the queue into sorted rows, whole entries of the log at a time. A checkpoint has
// states, queue and rows as of one moment. The rows are named by a hash of the code that makes them, and a silo drops those of
// other code. A page asks each leader for its position, and then a replica whose keeper has reached that position. An erasure
// waits for the keepers before it rewrites tables.
//
// # Copies
//
// A save marks the copy as in doubt, saves at the provider, and then replaces the copy. The ledger lists the copies in doubt. The
// holder of a grain's slot loads such a value in a turn, which fences a save that is still on its way. Every load mends the copy.
//
// A silo that makes no copies begins a new round before its first load. An index counts only when the backfill has finished the
// present round. The backfill marks the copies that it cannot load as in doubt.
//
// # Use
//
// Package hosts makes one [Pages] and one [Copies] for each incarnation. The dataflow asks [Pages.Answer] for the queries of
// a flow.StoreBy. Grains load and save their states through Copies.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An index is a dataflow source with one state of each grain of a kind: a wire.Index.
//   - An order is one flow.StoreBy: a sorted view of an index that is kept on disk. Its rows are key-value pairs in the
//     ledger's database.
//   - A commit.Derived has the rows of one order at one replica, and the queue of writes that they do not show yet. An empty
//     value removes a row. After the replica was restored from a snapshot, all its methods fail, and Derive gives a new one.
//   - An entry is an element of such a view, unless it is called an entry of the log. Its rank is the bytes by which it is
//     sorted. A group is the entries with one key, which a query pages through.
//   - A keeper is the goroutine that makes the rows of one order at one replica. A round of a keeper brings these up to
//     date.
//   - A copy is the value of an indexed grains.State in a ledger, while a provider has the original. A copy is in doubt if
//     the two may differ.
//   - A state.Owner is a grain with the fencing token of its slot. After a load by an owner, the saves of earlier owners fail.
//   - Copies.Providers reaches the providers and the ledger. Its Self is this incarnation, its Host is the host of grains,
//     and Host.Standing says which slots this silo holds. Blocks.Deletes is false while a silo has an earlier release.
//   - The roll is the record in ledger 0 of all fields that have had copies. An incarnation enrols by adding itself there.
//   - A round of a field is a number on the roll. It grows whenever the copies may have become stale.
//   - The backfill is the background work that visits every stored value of a field: see package backfill.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package indexes
