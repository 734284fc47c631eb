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
package indexes
