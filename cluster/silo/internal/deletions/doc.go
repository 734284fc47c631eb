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
// The steps are those of siloctl erase, which package operations implements. Uploaded files are handled differently: they are
// found by their owner, and their keys are not recorded anywhere. Instead, each batch purges all deleted records of the file
// stores.
//
// # Terms
//
//   - An erasure removes deleted data down to the bytes on the silos' disks. To purge is its last step, in which each silo
//     rewrites its logs and database files. A batch is one erasure of all accounts that are due.
//   - The owner of the queue is the silo that processes it. It is the first live silo that has silo.Config.Accounts.
//   - An account is urgent if an administrator waits for its erasure, so its batch begins without delay.
//   - An alias is another principal of the same person, which a linked region has assigned.
//   - A file store is a declared collection of uploaded files: see package grains/files.
package deletions
