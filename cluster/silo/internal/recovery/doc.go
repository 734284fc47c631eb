// Package recovery is the second half of the recovery from a lost quorum. siloctl recover has copied the logs and the variables
// of surviving silos into a new data directory (cluster/internal/survivors). [Run] turns those copies into a backup in the same
// directory, which the silo then restores like any other:
//
//  1. It replays each ledger from a snapshot, with the application's types (replay.go).
//  2. With several ledgers, it rolls back those that are ahead of others, so that no transaction is partially applied (cut.go).
//  3. It merges the ledgers as a backup does. A prepared transaction commits if its coordinating ledger has committed it.
//  4. It writes the variables of all survivors, and the deltas that the replay has produced, without the deleted variables.
//  5. It fetches the stored files, writes the manifest, and removes the copies.
//
// A start that is interrupted before the manifest is written begins again with step 1.
//
// # Variables that are ahead of the log
//
// Replicas of variables pass the changes of transactions on to each other. So a survivor may have changes of an entry that its
// log lacks. Those changes cannot be removed, and the ledger would reuse their dots, which would hide new changes. Run refuses
// such survivors, unless the administrator accepts a partial result (siloctl recover --partial).
//
// # Terms
//
//   - A survivor is a silo whose data directory siloctl recover has copied. The recovery plan (survivors.Plan) describes those
//     copies, and the silos and ledgers that are lost. A ledger is missing if no survivor has its log.
//   - A transaction that spans ledgers commits in two phases. One of them is its coordinating ledger, and the others are
//     participants. A branch, as in XA, is one ledger's part of the transaction. A prepare is a participant's branch while it
//     waits for the outcome.
//   - The transaction counts of a ledger (commit.Tallies) count the transactions that it shares with each other ledger. From
//     format 8 on, they also have hashes of those transactions.
package recovery
