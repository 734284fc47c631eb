// Package ledgers hosts a silo's replicas of the ledgers. The [Set] holds the replicas. [Leaders] answers requests for the
// ledgers that this silo leads, and reaches the leaders of the others. The [Keeper] does the ledgers' background work, and moves
// their replicas between silos.
//
// A replica is a Raft group (package consensus) that feeds a commit.Ledger through an [FSM]. Package silo opens the
// membership log and ledger 0, and passes them to [Open], which opens the others. Requests for a leader come to
// [Leaders.Lead], from package requests or from this silo's own link.Leader.
//
//	set.go                     opens the replicas
//	fsm.go, gate.go            apply the log; a backup can pause them
//	leaders.go, leader_*.go    answer a link.LeaderRequest
//	index.go, copies.go        provide what indexes need from the ledgers
//	txn_counts.go              detects ledgers that have started from copies of different ages
//	keeper.go, keeper_*.go     open, close and move replicas; log the view markers that decide which silos
//	                           store a change to a variable; let ledger 0 drop data that it no longer needs
//
// # Shared state
//
// The Set holds ledger 0 in three fields: LedgerLog is its Raft group, Ledger holds its states, and FSM connects the two. For
// ledgers 1 and up, a [Replica] has the same three fields, named Group, Ledger and FSM. Layout.Count is the number of those
// ledgers, which is 0 if there is only ledger 0. Blocks is this silo's transaction coordinator. Blocks.Leader and Leaders.Link
// send a request to the leader of a ledger.
//
// The status of a link.LeaderReply tells the caller what has happened:
//
//	LeaderOK          done
//	LeaderElsewhere   not executed: ask the leader, whom the reply names if it is known
//	LeaderRefused     not executed
//	LeaderDenied      not executed: the request is not allowed, or malformed
//	LeaderTooLarge    not executed, and never will be
//	LeaderInDoubt     the entry may or may not be in the log
//	LeaderHeld        the entry waits for another: ask with the ticket
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A group is a Raft group. A store has a separate identity in each ledger's group, which consensus.Store.Part returns.
//   - A consensus.Seed is the initial snapshot of a ledger after a restore.
//   - An open request (link.ServiceRecall) is a leader's message that tells a silo to open its replica.
//   - A decision is the commit record of a transaction. A prepare is a ledger's part of a transaction that spans several ledgers,
//     while it waits for the outcome.
//   - Cut, in the API, means a snapshot read: the values as of one moment, for a read-only transaction.
//   - An entry is held back while the leader delays appending it, because it builds on a decision that has not arrived yet. A
//     ticket lets a proposer ask later for the outcomes of such entries.
//   - A list is a sorted list of states that a ledger maintains, such as the reminders. A commit.Mark is a state's entry in a list.
//   - A feed contains the changes of one indexed field. The reminder log (News in the API) names the grains whose reminders have
//     changed. Other silos poll both at the leader.
//   - The transaction counts of a ledger (commit.Tallies) count the transactions that it shares with each other ledger.
//   - A view marker (commit.MarkView) is an entry of ledger 0 that contains the number of a membership table. It determines which
//     silos store later changes to variables.
//   - An epoch (Era in the API) is a period in the history of ledger 0: see package epochs.
//   - A position is the index of an entry in a ledger's log.
//   - A state is one stored field of a grain. Its commit.StateKey consists of the grain and a number. The version of a state
//     identifies the transaction attempt that last wrote it, and is zero if the state is absent.
//   - A kind is the declared name of a grain type, or of a variable.
//   - The members of a group are its replicas. Their version (consensus.Members.Version) increases whenever they change.
//   - The placement lists the silos that should have each ledger, starting with the intended leader. Each silo computes it from
//     its membership table.
//   - The outbox of ledger 0 holds the deltas that transactions have produced for variables, until each store has confirmed that
//     they are durable.
//   - A silo hands its variables over by passing them to the other replicas before it leaves. It has departed if it has done so
//     and has stopped.
//   - An erasure removes deleted data from the files on disk, as siloctl erase does.
//   - An index (wire.Index) is a dataflow source that contains one field of all grains of a kind. That field is indexed.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package ledgers
