// Package host, which is internal, coordinates transactions: it runs a transaction's function, collects what its participants
// did, submits the single log entry that decides the transaction, and notifies the participants. Silos and clients run one
// Coordinator each. It is an engine, and not for applications: see docs/stability.md.
//
// Package commit defines the rules of the protocol; this package adds the goroutines, clocks and messages. A submitted
// transaction is followed up until its outcome is known, on a goroutine of its own if necessary, whatever happens to the caller.
// So its participants are always notified.
//
// The package also contains what silos build on transactions: the ledger as a provider of durable state ([States]), the choice of
// a provider for each kind ([Providers], [Move]), and the silos' own records ([Directory]). [Order] and [Cuts] run at the leader
// of a ledger.
//
// # Life cycle of a transaction
//
// [Coordinator.Atomic] gives the transaction an id (ids.go), and makes attempts until one of them ends it (coordinator.go). An
// attempt runs the function. If it has changed something, its commit record goes to the leader (submit.go), or through a router
// if there are several ledgers (ledgers.go). Otherwise its reads are usually only validated (readonly.go). The participants are
// then notified of the outcome (notices.go), or ask for it (outcome_queries.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - Block, in exported names, means transaction.
//   - An attempt is one run of a transaction's function. Its name (commit.Attempt) is the transaction's id and a number from 1.
//     The version of a state is the name of the attempt that wrote it, and zero if the state is absent. The version is tentative
//     until that attempt is decided.
//   - A participant is a grain that an attempt has called.
//   - A decision (commit.Decision) is the commit record of an attempt: the versions that it has read, its writes of states, its
//     operations on variables (Ops), and its checks. A check asserts that no entry has changed a variable since some position.
//   - A position is the number of an entry of a ledger. Ledger 0 holds the variables and the client numbers. With several
//     ledgers, ledgers 1 and up hold the states of grains.
//   - A transaction that spans ledgers commits in two phases. Its coordinating ledger (Home in exported names) decides. Each
//     other ledger first logs a prepare, which holds the transaction's states until a commit.Finish delivers the outcome.
//   - An id consists of a client number, which ledger 0 assigns to a silo or a client, and a sequence number. A commit.Confirm
//     lets the ledger forget the outcomes up to a sequence number. The owner of a client number is the party that may use its
//     ids.
//   - A transaction's age is its timestamp. An older transaction wounds a younger one that holds a lock that it needs: the
//     younger attempt is aborted (wound-wait).
//   - A plan lists the grains that a transaction will call. Planned attempts wait in a queue at each grain (commit.Lines).
//   - A slot is a part of a kind's keys, which one silo holds at a time. Its fencing token grows with each new holder.
//   - A provider (state.Provider) stores the states that grains save outside of transactions.
//   - A format is a version of the encoding of entries. Config.Format is the newest format that all silos support.
//   - An execution is one transaction, from its first attempt to its end. A branch (link.Branch) is the context of one attempt
//     that its calls carry.
//   - The initiator (grainhost.Opener) is the grain's turn in which a transaction was begun.
//   - An external call is a call that no grain has made. It has an id too. A transaction that the call causes, and that has an id
//     of its own, is a part of that call. If the call is retried, each run of it is also called an execution.
//   - An inquiry (commit.Inquire) asks the ledger for an outcome, and aborts the transaction unless it has committed.
//   - If commit.Decision.Late is set, a decision's operations also observe the transactions that committed after the operations
//     were prepared.
//   - A node is a silo or a client. A record is a value that a ledger or a provider stores. The silos' own records are those that
//     silos keep for their own use, outside of the application's states.
//   - A save is a write of a grain's durable state outside of a transaction.
//   - An attempt is doomed when it can no longer commit, as after a wound or a failed call.
//   - A notice is a one-way message about an attempt, between its coordinator and a participant's silo.
//   - A series is the set of ids under one client number. An id is acknowledged (Answered in exported names) when its caller
//     knows the outcome.
//   - A [Guest] is a transaction that a silo coordinates for a client that has no coordinator.
//   - A cut is a consistent snapshot of some states. Copies (link.Copies) are the snapshots of variables that a read-only
//     transaction reads with it.
//   - Pass, in exported names, means early lock release. Forgo means to tell the leader that an attempt will have no commit
//     record.
//   - Lane, in exported names, means serial execution of conflicting transactions.
//   - A claim is the record with the fencing token of the silo that may save the grains of a slot.
//   - The location of a kind ([HomeOf]) records which provider has its states. A provider's id is a random name that is stored in
//     that provider. The registration of a kind records which silos are configured to move its states.
//   - If commit.Router.Whole is set, a grain's ledger also holds its saved states, journals and reminders. A saved state is a
//     grains.State, which is stored outside transactions.
//   - A field named faults holds switches that only tests turn on.
//
// # Phases and results
//
// An execution keeps its attempts in a commit.Block, which it reaches under a lock through Branch.With. An attempt is Running,
// then Submitted, then Asking if the leader's answer was lost, and finally Ended. Each way of ending it yields a commit.Verdict:
//
//	Answer   the transaction has committed: by this attempt if Verdict.Committed is set, and otherwise by an earlier one
//	Again    this attempt is aborted, and another may run
//	Fail     the transaction is aborted permanently
//	Ask      the outcome is unknown: send Verdict.Inquire, which aborts the attempt unless it has committed
//	InDoubt  the outcome is still unknown, and the coordinator has stopped asking
//
// Safety rests on the ledger alone. The ledger commits a decision only if all versions that the decision has read are current,
// and at most one attempt of an id. Locks, queues, serial execution and [Order] only make attempts fail less often.
//
// After wire.ErrNotExecuted a request has had no effect. After wire.ErrUnknown it may have had one.
//
// # Path of a commit record
//
// A commit record (commit.Decision) waits at three points, each named by its field of tuning.Values:
//
//   - At its coordinator, while a request to the leader is unanswered, for 2 ms at most. The waiting records are then sent
//     together in the next request (GatherTime).
//   - At the leader, until the records whose versions it has read have arrived, because it would fail if it overtook them. That
//     lasts 200 ms at most, or 600 ms if those records are waiting themselves (OrderTime, [Order]).
//   - For up to 5 ms more if its transaction has a plan, so that it shares a batch (PlanSlack).
//
// A state of 512 bytes or more is sent, and is logged, as a patch of the version that was read. A reply is kept in the record if
// it is the transaction's value. The reply of a method that continues after its transaction cannot be in the record, so a retry
// of that call gets ErrReplyLost.
//
// Saves of grains share records, because a record costs more than the value in it. If one save is stale, each save is retried
// alone.
//
// The goroutine that reads a connection handles the notices that tell participants an outcome. So their handler must not wait:
// the probes and votes of the cluster's own protocols arrive on the same connection.
//
// # Conflicting transactions
//
// When local attempts keep wounding each other, the coordinator runs them one after another: see serial.go. Planned and read-only
// transactions do not take part, nor do those of clients.
//
// An attempt with a plan first gets a position in the queue of each grain, by its timestamp (commit.Lines). If a silo refuses,
// because a younger attempt has gone ahead, the attempt asks again with a later timestamp. The third retry runs without a plan,
// and keeps its age.
//
// A transaction that spans ledgers keeps its locks until it is decided, for a second at most (KeepLocksTime). The price is a
// lower throughput with few clients.
//
// # Read-only transactions
//
//  1. The first attempt locks each grain only until the call returns. Then it asks the leader whether everything that it has read
//     is still current.
//  2. If not, the leader keeps a snapshot of those states, which the code calls a cut ([Cuts]). The next attempt reads these
//     values. It takes no lock and waits for none, and each state costs one request to the leader. The coordinator accepts the
//     attempt if all versions that it has read are those of the cut.
//  3. If that attempt reads a state that is not in the cut, it is validated like the first. If it reads another state of the same
//     grain too, it fails immediately. The next cut contains both.
//
// A cut lasts until the leader changes, 15 seconds have passed, or 32 MiB of newer cuts have followed. The transaction locks what
// it reads, and has an entry in the log, only in these cases:
//
//   - Five attempts have failed because of their states. Each may have read different states than the previous attempt, lost a
//     silo, lost its cut, or validated a variable that has changed since the cut.
//   - The leader provides no cut, because it does not answer, the values take more than 32 MiB, or their names do not fit into
//     one message.
//   - The states are in several ledgers, and in two or more of them they change continuously. Or transactions that span ledgers
//     hold one of the states continuously.
//   - The transaction has a plan, or calls a method that changes something.
//
// A transaction whose function has failed after only reading is checked through the leader too. A commit record of its own would
// make its id count as committed.
//
// A validated read of a variable holds if no entry has changed the variable since the replica's position. The transaction logs
// one entry if the ledger does not remember such changes far enough back. If other transactions change the variables of a
// txn.ReadAtomic while it runs, its second attempt copies them. The ledger advances the copies to a common position, and a third
// attempt reads those copies. No old versions are needed: a CRDT cannot be rolled back to an earlier position, but it can be
// advanced to a common one.
//
// # Saves in several ledgers
//
// The holder of a slot may have no replica of its ledger, so it reads at the leader (remote.go). Each request names the last
// position that the silo has seen there, and a leader that is behind refuses it. Before its first load, a silo claims the slot in
// that ledger. Each save reads the claim, so an earlier holder can save nothing. If a grain's slot is chosen by its first call,
// and not by a hash of its name, the grains of one slot may be in any ledger. That slot then has a claim in each ledger.
//
// # Moves between providers
//
// A [Move] removes each value from the old provider once it has copied it. So a value that is still there is always the current
// one, a cleared value needs no tombstone, and the move can be reversed halfway. Each silo registers in the ledger before it first
// loads a kind, so no move begins without taking that silo into account (locations.go).
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
