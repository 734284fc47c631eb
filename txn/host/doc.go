// Package host, which is internal, coordinates atomic blocks: it runs a block's function, collects what its
// participants did, submits the one entry that decides, and tells the participants. Silos and clients run one
// Coordinator each.
// It is an engine, and not for applications: see docs/stability.md.
//
// The rules are package commit's; this package gives them goroutines, clocks and messages. A block that
// is submitted belongs to a goroutine of its own until its outcome is known, whatever becomes of the
// caller: its participants are always told.
//
// The package also has what silos build on blocks: the ledger as a provider of durable state ([States]), the choice of a provider
// for each kind ([Providers], [Move]), and the silos' own records ([Directory]). [Order] and [Cuts] run at the leader of a ledger.
//
// # The way of a block
//
// [Coordinator.Atomic] gives the block an id (number.go), and makes attempts until one ends it (coordinator.go). An attempt runs the
// function. If it has changed something, its commit record goes to the leader (submit.go), or through a router if there are several
// ledgers (ledgers.go). Otherwise its reads are usually only validated (reading.go). The participants then hear the outcome
// (notices.go), or ask for it (answers.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An attempt is one try of a block. Its name (commit.Attempt) is the block's id and a number from 1. The version of a state is
//     the name of the attempt that wrote it, and zero if the state is absent. It is tentative until that attempt is decided.
//   - A participant is a grain that an attempt has called.
//   - A decision (commit.Decision) is the commit record of an attempt: the versions that it has read, its writes of states, its
//     operations on variables (Ops), and its checks. A check says that no entry has changed a variable since some position.
//   - A position is the number of an entry of a ledger. Ledger 0 has the variables and the client numbers. With several
//     ledgers, ledgers 1 and up have the states of grains.
//   - A block that spans ledgers commits in two phases. Its home is the ledger that decides. Each other one first logs a prepare,
//     which holds the block's states until a commit.Finish brings the outcome.
//   - An id is a client number, which ledger 0 gives to a silo or a client, and a sequence. A commit.Confirm lets the ledger forget
//     the outcomes up to a sequence. The owner of a number is who may use its ids.
//   - A block's age is its timestamp. An older block wounds a younger one that holds what it needs: the younger attempt is aborted.
//   - A plan names the grains that a block will call. A line is the queue of planned attempts at one grain.
//   - A slot is a part of a kind's keys, which one silo holds at a time. Its fencing token grows with each new holder.
//   - A provider (state.Provider) stores the states that grains save outside of blocks.
//   - A format is a version of the encoding of entries. Config.Format is the newest that all silos know.
//   - An execution is one block, from its first attempt to its end. A branch (link.Branch) is one attempt as its calls carry it.
//   - The opener is the grain's turn in which a block was begun.
//   - An attempt is doomed when it can no longer commit, as after a wound or a failed call.
//   - A notice is a one-way message about an attempt, between its coordinator and a participant's silo.
//   - A series is the ids under one client number. An id is answered when its caller knows the outcome.
//   - A [Guest] is a block that a silo coordinates for a client that has no coordinator.
//   - A cut is a snapshot read. Copies (link.Copies) are the variables that a read-only block reads with it.
//   - To pass a lock on is early lock release. To forgo is to tell the leader that an attempt will have no commit record.
//   - Lane, in exported names and in tunings, means serial execution of blocks that collide.
//   - A claim is the record with the fencing token of the silo that may save the grains of a slot.
//   - The location of a kind ([HomeOf]) says which provider has its states. A mark is a provider's random name. The enrolment of a
//     kind says which silos would move its states.
//   - Ledgers have whole grains (commit.Router.Whole) if a grain's ledger also has its saved states, journals and reminders.
//   - "The tuning X" is the field X of tuning.Values. A field named faults has switches that only tests turn on.
//
// # Phases and verdicts
//
// An execution keeps its attempts in a commit.Block, which it reaches under a lock through Branch.With. An attempt is Running, then
// Submitted, then Asking if the leader's answer was lost, and at last Ended. Each way to end it gives a commit.Verdict:
//
//	Answer   the block has committed: by this attempt if Verdict.Committed is set, and else by an earlier one
//	Again    this attempt is aborted, and another may run
//	Fail     the block is aborted for good
//	Ask      the outcome is unknown: send Verdict.Inquire, which aborts the attempt unless it has committed
//	InDoubt  the outcome is still unknown, and nobody asks any more
//
// Safety rests on the ledger alone. It commits a decision only if all versions that it has read are current, and at most one attempt
// of an id. Locks, lines, serial execution and [Order] only make attempts fail less often.
//
// After wire.ErrNotExecuted a request has had no effect. After wire.ErrUnknown it may have had one.
//
// # The way of a commit record
//
// A commit record (commit.Decision) waits at three points, each named by its field of tuning.Values:
//
//   - At its coordinator, while a request to the leader is unanswered, for 2 ms at most. Records then travel together in
//     the next request (GatherTime).
//   - At the leader, until the records whose versions it has read have arrived, because it would fail if it overtook
//     them. That lasts 200 ms at most, or 600 if those wait themselves (OrderTime, [Order]).
//   - For up to 5 ms more if its block has a plan, so that it shares a batch (PlanSlack).
//
// A state of 512 bytes or more travels, and is logged, as a patch of the version that was read. A reply is kept in the
// record if it is the block's value. The reply of a method that goes on after its block cannot be there, so a retry of
// that call gets ErrReplyLost.
//
// Saves of grains share records, because a record costs more than the value in it. If one save is stale, each is tried
// alone.
//
// The goroutine that reads a connection handles the notices that tell participants an outcome. So their handler must not
// wait: probes and votes arrive on the same connection.
//
// # Blocks that collide
//
// When local attempts keep wounding each other, the coordinator runs them one after another: see serial.go. Planned and
// read-only blocks do not take part, nor do those of clients.
//
// An attempt with a plan first gets a position in the queue of each grain, by its timestamp (commit.Lines). If a silo
// refuses, because a younger attempt has gone ahead, it asks again with a later time. The third retry runs without a
// plan, and keeps its age.
//
// A block that spans ledgers keeps its locks until it is decided, for a second at most (KeepLocksTime). The price is a
// lower rate with few clients.
//
// # Blocks that only read
//
//  1. The first attempt locks each grain only until the call returns. Then it asks the leader whether all that it has
//     read is still current.
//  2. If not, the leader keeps the values that those states have at one moment: a snapshot read, which the code calls a
//     cut ([Cuts]). The next attempt reads these values. It takes no lock and waits for none, and each state costs one
//     request to the leader. The coordinator accepts the attempt if all versions that it has read are those of the cut.
//  3. If that attempt reads a state that is not in the cut, it is validated like the first. If it reads another state of
//     the same grain too, it fails at once. The next cut has both.
//
// A cut lasts until the leader changes, 15 seconds have passed, or 32 MiB of newer cuts have followed. The block locks
// what it reads, and has an entry in the log, only in these cases:
//
//   - Five attempts have failed because of their states. Each may have read other states than the last, lost a silo, lost
//     its cut, or validated a variable that has changed since the cut.
//   - The leader gives no cut. It does not answer, the values take more than 32 MiB, or their names do not fit one
//     message.
//   - The states lie in several ledgers, and those in two or more change all the time. Or blocks that span ledgers hold
//     one of them all the time.
//   - The block has a plan, or calls a method that changes something.
//
// A block whose function has failed after it only read is checked through the leader too. A commit record of its own
// would make its id count as committed.
//
// A validated read of a variable holds if no entry has changed the variable since the replica's position. The block has
// one entry if the ledger does not remember such changes far enough back. If blocks change the variables of a
// txn.ReadAtomic while it runs, its second attempt copies them. The ledger brings the copies to one moment, and a third
// attempt reads those. No old versions are needed: a CRDT cannot be taken back to an earlier position, but it can be
// brought forward to a common one.
//
// # Saves in several ledgers
//
// The holder of a slot may have no replica of its ledger, so it reads at the leader (remote.go). Each request names the
// last position that the silo has seen there, and a leader that is behind refuses it. Before its first load, a silo
// claims the slot in that ledger. Each save reads the claim, so an earlier holder saves nothing. Grains that have chosen
// one slot may be in any ledger, so their slot has a claim in each.
//
// # Moves between providers
//
// A [Move] removes each value from the old provider once it has copied it. So a value that is still there is always the
// right one, a cleared value needs no tombstone, and the move can be reversed in the middle. Each silo enrols in the
// ledger before it first loads a kind, so no move begins without regard to it (locations.go).
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
