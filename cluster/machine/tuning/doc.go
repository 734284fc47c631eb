// Package tuning, which is internal, holds the durations, thresholds and switches of the commit path, and some long timeouts. It
// is an engine, and not for applications: see docs/stability.md.
//
// No result depends on them, and nodes need not agree on them.
//
// Only a build with the tag faults can change the values: by [Set], or by [Variable] in the environment.
//
// These stay constants, and have no field here:
//
//   - Values that all replicas of a ledger must agree on, such as how much history the ledger keeps. They are part of the format:
//     a different value would make replicas decide differently.
//   - The sizes of messages and buffers, and commit.CutLife and link.MaxSlack, which bound fields of messages. Only the state
//     cache has a field for its size: StateCache=4000 holds about 16 states.
//   - How much a ledger keeps for idle clients and for one principal.
//   - Grace periods on which a guarantee depends, such as how long a former replica of a variable keeps the ledger's deltas. The
//     simulator instead keeps a cluster idle until they are over.
//   - The timeout and the delay with which a silo tells the ledger what it has stored.
//   - The upper limits of backoffs and of the consecutive successes that an early lock release requires, the size from which a
//     value is sent as a patch, and the heartbeat interval, which the election timeout bounds.
//   - The bits of link.Mode that define the semantics of a transaction: checks, read-only, validated and deletes. Tuning
//     parameters can turn off the effects of the other four bits.
//
// A new mechanism gets a field, and must show its benefit: see integration/bench/README.md.
//
// # Terms
//
// The fields use the terms of the packages that read them, mostly txn/host, txn/commit and grains/host.
//
//   - attempt: one execution of an atomic block. To wound an attempt is to abort it in favour of an older one.
//   - version: the value of a state that one attempt has written. Other attempts may read it before that attempt is decided. The
//     ledger commits an attempt only if all versions that it has read are current. That check is called validation.
//   - coordinator: the silo or client that runs a transaction. A participant is a grain that an attempt has called.
//   - ledger: a Raft log with the states that it decides. Ledger 0 also has the variables, and assigns the ids of clients.
//   - plan: the grains that a transaction declares in advance. A planned attempt first takes a position in each grain's queue.
//   - decision: a commit record. A prepare is the entry that reserves states for a transaction that spans ledgers.
//   - ticket: a number in the leader's reply, with which the sender later asks for the outcomes of decisions that were held back.
//   - delta: a change of a variable. To join it is to merge it into a replica. A dot identifies one addition to a set.
//
// In the names of fields, Block means a transaction, Tries are attempts, Pass is an early lock release (before the attempt's
// outcome is known), Lane is the serial execution of transactions that keep conflicting, Cut is a snapshot read, and Tray is a
// queue of one-way calls to a grain that one goroutine processes.
package tuning
