// Package stamps gives all last-writer-wins writes that a transaction makes to global variables (those that linked regions share)
// one timestamp. Of two concurrent transactions in linked regions, one then wins all registers and map keys that both wrote. If
// the timestamps are equal, the regions' CRDT replica ids (actors) decide, with the same result everywhere.
//
// Replicas prepare the writes of a transaction one by one, each with its own clock. When the ledger applies them, it raises the
// timestamp of a write that would lose against an earlier entry, or against an earlier write of the same transaction. The ledger
// cannot raise the other writes with it, because all builds must apply a log identically.
//
// So the leader of ledger 0 rewrites the operations just before it appends them, when their place in the log is known. It chooses
// a timestamp that is above the greatest one of the transaction, and so high that the ledger has nothing to raise. The result is
// an ordinary entry.
//
// The package keeps no state between batches. It reads the ledger's recent deltas, and the entries that are not applied yet.
package stamps
