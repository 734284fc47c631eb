// Package idempotency stores the idempotency keys of HTTP requests in ledger 0, so every silo and every backup has them.
//
// A request first claims its key, by compare-and-swap. The entry holds the id under which the call then runs, and later its
// answer. A repeated request gets that answer, or waits for it. If the first attempt has ended without an answer, or its silo is
// dead, the repeated request takes over the claim and runs under the same id. The ledger commits only one transaction for an id,
// so that transaction takes effect once even if both attempts run.
//
// So the guarantee does not depend on knowing that the first silo is dead. Other silos need no special support: they see ordinary
// calls and records.
//
// The keys are spread over 65,536 records by their hashes. One more record holds the secret that encrypts pagination cursors.
// Silos that have called Silo.API remove expired keys within ten minutes.
//
// Package gateway calls [Store.Claim] for each request with a key, and ends the claim with Settle, Release or Leave.
//
// # Terms
//
//   - An entry is the stored state of one key. Its name is a hash of the principal and the key, and its owner is a hash of the
//     principal. An entry of the ledger's log is always called a ledger entry.
//   - A bucket is the entries in one record of the ledger.
//   - An attempt is one execution of a request. A claim is the right to make the next attempt.
//   - The ledger of a [Store] is a Directory of package txn/host. It reads from this silo's replica of ledger 0, which may lag
//     until CatchUp. It writes by compare-and-swap, which fails with that package's ErrStale if the record has changed.
package idempotency
