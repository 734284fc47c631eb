// Package commit holds the machines of atomic blocks: locks, decisions, recovery. They are plain state
// machines without I/O, clocks or goroutines; hosts drive them over a log and a network.
// It is an engine, and not for applications: see docs/stability.md.
//
// # The way of a block
//
// A coordinator (a silo, or a client process) has a client number from the log ([Register]) and begins
// a [Block] under its next [ID]. Its calls carry the attempt and the block's age ([Holder]). Each grain
// activation that they reach admits them through its [Turnstile]: one turn at a time, one lock on its
// transactional state, and an older block wounds a younger one that is in its way, so that blocks never
// wait in a ring. What an activation reads it names by version ([Versions]); what it did it reports as a
// [Record] with every answer. When the function of the block has returned, the coordinator makes one
// [Decision] of the records and submits it to the log. At that moment, and not when the outcome is
// known, the participants release their locks: successors read the tentative version, name it, and
// fail with it.
//
// A hot grain may release its lock sooner ([Turnstile.Pass]), and attempts that know their calls beforehand take their turns
// in one order ([Lines]).
//
// The [Ledger] applies the log. It commits a decision if every version that it read is the current
// one, and keeps the outcome, so that a retry, a duplicate or a question gets the same answer:
//
//	entry := commit.EncodeEntry(decision)           // many decisions may share an entry
//	results, err := commit.DecodeResults(ledger.Apply(pos, entry))
//
// # What it promises
//
// Committed blocks are strictly serializable, in the order of the log. That rests on two things: the
// ledger's check by version name, which makes a stale activation, a lost lock or a crashed participant
// harmless, and that a name stands for one value: an attempt is made by one coordinator, once (see
// [Inquire] for taking a block over), and changes nothing after its submission. Locks are there so that
// blocks seldom fail.
//
// A deleted state leaves no record, and has the zero version again. Reads in several ledgers mind that: see [Absence].
//
// At most one attempt of an ID commits. An attempt that was refused once stays refused. Whoever asks
// for an unknown ID has its abort recorded before the answer. What was dropped is Forgotten, never
// aborted.
//
// A block's operations on variables observe what the blocks before it did, also where the replica that prepared them
// lacked that: the ledger keeps it for a while. They become deltas when its entry is applied, under the ledger's own
// actor, and stay in the ledger until all silos that it waits for have logged them: those that have reported
// [Logged] once and have not [Left].
//
// # Several ledgers
//
// A cluster may divide the states of grains among ledgers 1 and up. Ledger 0 keeps all else. A [Router] makes them answer
// as one would. A block within one ledger is one entry there. Of a block that spans several, each participant logs a
// [Prepare] and holds what that reads and writes. Then the home logs the decision ([Conclude]), and the participants
// [Finish]. They hear of no outcome that the home has not logged. [Recovery] does the rest for routers that have died.
//
// The router and the recovery are straight code that waits only in [Logs], so the simulator runs them as coroutines.
//
// # Changes of devices
//
// A device that is offline keeps its changes, and names each by its [Sequence] and a number. Any device of the same
// principal may [HandIn] a change, any number of times. The ledger applies it once, under its own actor, and keeps a
// [Receipt]: how many changes of the sequence it has applied, and what their dots have become. So no state on a silo
// contains the name of a device. The changes of a [Group] are applied in one entry, or all are refused.
package commit
