// Package idempotency keeps the idempotency keys of HTTP requests in ledger 0, so every silo has them, and so has a backup.
//
// A request first claims its key, by compare-and-swap. The entry has the id under which the call then runs, and later its
// answer. A repetition gets that answer, or waits for it. If the first try has ended without one, or its silo is dead, the
// repetition takes the claim over and runs under the same id. The ledger commits one atomic block for an id, so that block takes
// effect once even if both tries run.
//
// So the promise does not depend on knowing that the first silo is dead. Other silos need nothing new: they see ordinary calls
// and records.
//
// The keys are spread over 65,536 records by their hashes. One more record has the secret that encrypts the cursors of pages.
// Silos that have called Silo.API remove expired keys within ten minutes.
//
// Package gateway calls [Store.Claim] for each request with a key, and ends the claim with Settle, Release or Leave.
//
// # Terms
//
//   - An entry is what is known of one key. Its name is a hash of the principal and the key, and its owner a hash of the principal.
//   - A bucket is the entries of one record of the ledger.
//   - A try is one execution of a request. A claim is the right to make the next one.
//   - The ledger of a [Store] is a host.Directory. It reads at this silo's replica of ledger 0, which may lag until CatchUp. It
//     writes by compare-and-swap, which fails with host.ErrStale if the record has changed.
package idempotency
