// Package survivors is the first half of the recovery from a lost quorum: the half that needs none of the application's code.
// A survivor is the data directory of a stopped silo of the old cluster.
//
// [Open] locks and reads some survivors, and reports what they have. [Survey.Prepare] copies the most advanced replica of each
// ledger, and the variables of all survivors, into a new data directory. Neither changes a survivor.
//
// Replaying a log requires the types of the application's variables. So the silo that starts with the new directory does the
// second half (cluster/silo/internal/recovery): it turns the copies into a backup, and restores that.
//
// Everything is below the directory of a pending backup (backup.Pending), where a starting silo looks for a backup to restore:
//
//	restore/survivors/ledger-N      the chosen replica of ledger N
//	restore/survivors/variables-ID  the variables of the store ID
//	restore/survivors/files         stored files, if a single silo has kept them in its directory
//	restore/recovery.json           the [Plan], which is written last
//
// A silo refuses a directory that has something there, but neither a plan nor a backup. Earlier releases do not know about plans.
// So an interrupted copy or an old build cannot bootstrap an empty cluster by mistake.
package survivors
