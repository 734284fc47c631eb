// Package consensus, which is internal, hosts one replicated log, a hashicorp/raft group, on each silo of a cluster and
// applies its entries to a state machine.
// It is an engine, and not for applications: see docs/stability.md.
//
// A [Store] is a silo's data directory, with the id by which others know it. Several
// groups share one [Port].
//
// A [Group] is one replica. The replica that leads takes entries by
// [Group.Propose] (or [Group.Submit], which keeps the order of its calls),
// packs those that arrive together into one entry of the log, and returns what
// the state machine answered. Every other replica applies the same entries in
// the same order.
//
// A silo opens one Group for the membership log, one for ledger 0, and one for each further ledger that it has a replica of.
//
// # The way of an entry
//
//  1. [Open] (group.go) builds the storage (storage.go) and the transport (transport.go), and starts hashicorp/raft on them.
//  2. The leader's queue packs waiting entries into a batch, and hands it to raft as one command (propose.go).
//  3. Raft stores the batch (raftlog.go, segments.go) and sends it to the followers (transport.go, pace.go).
//  4. Once the batch is committed, each replica unpacks it and applies the entries to its [FSM] (fsm.go).
//  5. The queue gives each proposer the result of its entry.
//
// # Terms
//
//   - store: a data directory with its id. It outlives processes and addresses.
//   - group: a Raft group. The type [Group] is this silo's replica of it.
//   - raft, raft-wal: the library hashicorp/raft, and the library that keeps its log in files.
//   - batch: one entry of raft's log. It holds any number of this package's entries.
//   - configuration: the list of a group's members. Its version is its index in raft's log.
//   - roster: what one replica knows of the configurations (members.go).
//   - founder: a store of the first configuration. Other stores join.
//   - part: the identity of a store in a further group of its silo, in a subdirectory (part.go).
//   - form: a format version of entries (form.go).
//   - capture: a state of the FSM that is frozen for a snapshot.
//   - base: the last entry that the newest snapshot covers (base.go).
//   - [Run]: one incarnation of a store. Its marks are times that it notes in the directory (incarnations.go). They have
//     nothing to do with disk.Marks, which say how much of a file is durable.
//   - greeting: the handshake that begins each connection (transport.go).
//   - to stand: to start an election as a candidate. [Standing] is unrelated: waiting, nonvoter, voter or removed.
//   - confirmed: a leader is confirmed once it has applied the first batch of its term (leadership.go).
//   - request: an AppendEntries call of raft. It names the entry before its own (PrevLogEntry), and tells the commit index.
//     A heartbeat is a request with a term and nothing else.
//   - pipeline: the stream of requests to one follower, which raft opens once their logs match (pace.go).
//   - segment: one file of raft-wal. Only the last, the tail, is appended to. A full one ends with an index and is sealed.
//   - idle period: simulated time that a test lets pass while periodic work is suspended ([Config.Lull]).
//   - the first release: the oldest release of Martinelli. Its data directories must still open. It is release 0.1, and
//     the previous release is 0.5.
//
// # Inside a replica
//
// A Group has these parts:
//
//   - machine (fsm.go) applies batches, and keeps the replica's first failure. machine.fail stops the replica.
//   - queue (propose.go) has the entries that wait, and the batches in flight: given to raft, and not answered yet.
//   - roster (members.go) has the configurations.
//   - net, the transport (transport.go), carries raft's calls. It keeps each peer's last answer to a heartbeat, a contact.
//   - storage (storage.go) has the log, the snapshots, and the stable store: raft's term and vote.
//
// Raft reaches the log through four layers. watchedLog wakes idle pipelines (idle.go). rosterLog reports configurations
// (members.go). aheadLog lets a leader send during its sync (ahead.go). raftLog is raft-wal on checked files (raftlog.go).
// A log in memory lacks the last two. Snapshots pass rosterSnapshots, and then diskSnapshots or memorySnapshots.
//
// Group.proposable says whether the replica takes entries: nil on a confirmed leader, errUnconfirmed on a new leader, where
// entries wait, and otherwise the error to refuse them with. Group.changing lets one change of the members, or one
// hand-over, run at a time. Close closes Group.closed first, Group.halted when raft has ended, and Group.done last.
//
// Store.now returns what store.json holds, and Store.change replaces that durably. Its fields are set as follows:
//
//	a founder   Promise (whom it will found with), then ClusterID and Founders
//	a joiner    Joining (the cluster that it will join), then ClusterID and JoinedAt when it applies its addition
//	both        Begun once the log holds a configuration, and Removed when the store learns of its removal
//
// Three things serve tests, and can be read as absent. A faults.Switch, in a value called off, turns one rule off; On is
// false in a normal build. Config.Lull, the transport's idleClock, is nil over TCP, and its methods then do nothing.
// tuning.Get returns constants that tests vary; SendAhead and TellCommits are true by default.
//
// # Positions
//
// Entries are numbered 1, 2, 3, … in the order in which they are applied, the
// same on every replica. Such a number is a position; it is the only number
// that this package shows. Indexes of the underlying log are not positions:
// one index holds many entries, and many indexes hold none. The count travels
// inside snapshots, before the state machine's own bytes.
//
// # What an error means
//
// An error of Propose that matches [ErrInDoubt] says that the entry may be
// applied, now or later. Every other error says that it never was and never
// will be: [ErrNotLeader], [ErrNotSubmitted], [ErrClosed], [*TooLarge]. What
// was being committed when leadership was lost, what was pending at shutdown
// and whatever the log's storage reports is in doubt, because the entry may
// already lie on disk here or elsewhere and a later leader may commit it.
//
// # Reading
//
// [Group.ReadIndex] returns a position that covers everything committed before
// the call. A majority confirms the leader, by answering a heartbeat or an entry
// that was sent after the call. Answers to earlier messages never count: the
// leader may have been replaced since.
//
// # Founding
//
// A cluster is founded once, by stores that were all empty and all named the
// same list of addresses: [OpenStore], [Found]. Silence never founds. Once
// founded, a store refuses every other cluster, and connections begin with the
// cluster's id.
//
// # Joining
//
// A store that did not found asks the leader, by way of any silo of the cluster:
// [Join] on its side, [Group.Admit] on the leader's. It promises itself to that
// cluster, durably, before the leader adds it, and is a member from the entry of
// the log on that says so. Its group is opened without founders
// ([Config.Identity] instead), is [Waiting] with nothing in it, and is given the
// log or a snapshot. What the store remembers keeps it from being a member of
// two clusters, and from voting after it has lost what it acknowledged: a log
// that is gone is [*Damaged], a copy of the directory that is older than the
// membership is a [*ForeignStore].
//
// # Copies of directories
//
// A data directory may be restored from a copy, or copied and used twice. Each
// opening of a store is a new incarnation ([Store.Begin]) and notes its progress
// ([Store.Advance]). Stores tell each other of these when connections begin
// ([Config.Guard]) and remember them ([Store.Meet]). One that does not remember
// what others were told is an [*OldCopy]: no vote or entry of it counts, because
// nobody speaks with it.
//
// # Members
//
// [Group.Members] tells who is a member, on every replica, and when that
// changes. The leader changes it, one store at a time: [Group.Add] (without a
// vote; also a new address), [Group.Promote], [Group.Demote], [Group.Remove].
// Each change names the [Members.Version] that it was decided from, so that of
// two concurrent changes only one gets through; what an error means is as for
// entries. Who should vote is not decided here.
//
// The removal of a store is final. The store learns of it from the log, or, if
// it was away, from the first member that it asks: every connection begins with
// the store's id and its newest configuration. From then on its [Standing] is
// [Removed], it calls nobody, and [Open] refuses it with [*StoreRemoved].
//
// The exception is a group with [Config.Returns], whose replicas move among the
// stores of a cluster: there [Store.Recall] lets a store go on from its log.
//
// # Storage
//
// With [Config.Dir] the log lies in Dir/raft (raft-wal, each append forced to
// disk before it counts) and snapshots in Dir/snapshots; without it both are in
// memory and gone with the process. A leader sends a batch to the others while it
// writes it. Nobody applies the batch before it is on the leader's disk and on
// those of a majority.
//
// What is on the disk is compared with its checksums when a group is opened, and
// each entry again whenever it is read. A directory that holds something else
// than was written is refused with [*Damaged], unless an older snapshot and the
// log since make up for it. After the first failure of the disk nothing more is
// written: [Config.Fatal] is told ([*DiskFailed]), the other replicas go on, and
// this one can be opened again when the disk works. The same follows from
// [Config.Halt], for a disk that does not answer at all.
//
// hashicorp/raft would sync a batch before it sends it. Here the log returns early, and holds back all that follows from
// an entry until it is durable (ahead.go). So a commit takes the time of one sync, not two.
//
// # Snapshots with files
//
// A [Checkpointer] keeps most of its state in files. A snapshot has those files by hard links, with their sizes and
// checksums, and the rest of the state in state.bin. A new replica gets the files with Raft's transfer of the snapshot,
// and both ends compare the checksums. After a broken transfer the leader leaves out the files that have arrived whole,
// unless the replica has restarted (resume.go). The leader keeps the log after that snapshot during the transfer, and
// then for twice as long, at least 10 seconds. It keeps nothing for a transfer that stands still for a minute.
//
// # Idle groups
//
// hashicorp/raft looks for commits and sends heartbeats on random timers, and each wakes the process. Longer timers would
// delay commits and elections. So an idle leader holds raft's goroutines in its transport (idle.go):
//
//   - Heartbeats of all groups leave at the same multiples of [Config.Beat] on the wall clock, 100 ms in a silo.
//   - The leader looks for new commits every [Config.CommitLag], until the follower has the whole log and knows that it
//     is committed. Then it waits for the next entry.
//   - Once a second, and after a failed heartbeat, a request repeats what is committed. It finds a broken connection, and
//     informs a follower that has restarted.
//
// Followers learn of a commit with the next batch. With [Config.Prompt] the leader tells them at once if no batch waits
// or is expected ([Group.Expect]).
// Silos set that for the membership log and ledger 0. No call waits for the followers of other ledgers.
//
// # A leader that crashes
//
// Followers do not wait for [Config.Heartbeat] if a majority of the voters finds the leader's port refused (refused.go), or
// if the leader restarts and says so (crashed.go). The voter with the longest log then stands for election at once.
//
// # Distant followers
//
// With [Config.Distant], a follower is distant if none of its answers to heartbeats comes within a quarter of [Config.Beat].
// Its leader then does not wait for one heartbeat or batch before it sends the next (distant.go). Elections and hand-overs
// get more time, because they need new connections.
//
// # Faults of the libraries that this package avoids
//
// These concern hashicorp/raft 1.8.0:
//
//   - It handles heartbeats beside its main loop, so a deposed leader can make an entry in its successor's term
//     (TestADeposedLeaderMakesNoEntryInItsSuccessorsTerm). Here only the main loop gets requests. A follower answers its
//     own leader's heartbeats without that loop, or a slow disk would cost an election. The price: a follower that
//     installs a snapshot or replays its log answers a new leader only afterwards.
//   - After two failed transfers of leadership it can refuse all entries (TestFailedHandOversDoNotStopALeader), and it
//     may choose a dead successor. So a leader hands over by the code in handover.go.
//   - It stores a vote's term and candidate apart, and its followers commit up to the end of their own log. Each can lose
//     or replace a committed entry (TestAVoteIsStoredWholeOrNotAtAll, TestAFollowerCommitsNoEntryThatWasNotCompared).
//     Here a vote is one write, and a request commits nothing beyond its own entries.
//   - It votes only for voters of its own configuration, which may be out of date. A majority could then stay without a
//     leader for ever. Here the logs alone decide (candidates.go).
//   - After it has installed a snapshot, it believes that it still has the entries that followed, and would refuse all
//     further ones. So the log keeps them (base.go).
//   - A leader that is replaced while it sends can wait for ever. So the transport ends the transfer.
//   - It reads a follower's address without its lock when a send fails. So the transport reports that as a lost answer.
//     Two such reads remain: the race detector can report them if a follower answers while its address changes.
//
// raft-wal checks only the last append of a log, so this package checks all of them. It stays at 0.4.1: 0.4.0 could not
// reopen a log that was truncated before a crash (TestTruncatedLogIsOpenedAgain), and 0.4.2 needs an older raft.
package consensus
