// Package deletions deletes accounts: see grains.DeleteAccount.
//
// A deletion has two parts. The first happens at once: [Deleter.Delete] adds the principal to a queue in ledger 0, ends its
// login, and records that. The second is the erasure, which replaces files on every silo and drops the stored transaction replies
// of all principals. It therefore runs in batches, and a batch begins only if the last one began long enough ago.
//
// One silo runs [Deleter.Run], which finishes both parts. Each step can be repeated, and an account leaves the queue only after
// all silos have replaced their files. So a crash loses nothing, and it does no harm if two silos overlap. Backups include the
// queue, and a restored cluster continues it.
//
// The steps are those of siloctl erase, which package operations implements. Files differ: they are found by their owner, and
// their keys are not recorded anywhere. Instead, each batch purges all deleted records of the file stores.
package deletions
