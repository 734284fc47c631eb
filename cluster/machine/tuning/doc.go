// Package tuning, which is internal, has the durations, thresholds and switches of the commit path, and some long timeouts.
// It is an engine, and not for applications: see docs/stability.md.
//
// No result depends on them, and nodes need not agree on them.
//
// Only a build with the tag faults can change the values: by [Set], or by [Variable] in the environment.
//
// These stay constants, and have no field here:
//
//   - What all replicas of a ledger must agree on, such as how much of the past it keeps. That is format: another value
//     would make replicas decide differently.
//   - The sizes of messages and buffers, and commit.CutLife and link.MaxSlack, which bound fields of messages. Of the
//     caches, only that of states has a field: StateCache=4000 leaves room for about 16 states.
//   - How much a ledger keeps for quiet clients and for one principal.
//   - Grace periods on which a guarantee depends, such as how long a former replica of a variable keeps the ledger's deltas.
//     The simulator lets a cluster age instead.
//   - The timeout and the pause with which a silo tells the ledger what it has stored.
//   - The caps of growing pauses and streaks, the size from which a value gets a patch, and the heartbeat, which the time
//     of an election bounds.
//   - The bits of link.Mode that say what a block means: checks, read-only, validated and deletes. Tunings turn off what
//     the other four do.
//
// A new mechanism gets a field, and must show its gain: see integration/bench/README.md.
//
// # Terms
//
// The fields use the words of the packages that read them, mostly txn/host, txn/commit and grains/host.
//
//   - attempt: one try of an atomic block. To wound an attempt is to abort it in favour of an older one.
//   - version: the value of a state that one attempt has written. Others may read it before that attempt is decided. The
//     ledger commits an attempt only if all versions that it has read are current. That check is called validation.
//   - coordinator: the silo or client that runs a block. A participant is a grain that an attempt has called.
//   - ledger: a Raft log with the states that it decides. Ledger 0 also has the variables, and gives out the ids of clients.
//   - plan: the grains that a block names in advance. A planned attempt first takes a position in the queue of each.
//   - pass: an early lock release, before the attempt's outcome is known.
//   - lane: serial execution of blocks that keep colliding.
//   - cut: a snapshot read.
//   - decision: a commit record. A prepare is the entry that reserves states for a block that spans ledgers.
//   - ticket: a number in the leader's reply, with which the sender asks later for the outcomes of decisions that were held.
//   - delta: a change of a variable. To join it is to merge it into a replica. A dot identifies one addition to a set.
//   - tray: a queue of one-way calls to a grain that one goroutine works off.
package tuning
