// Package consensus, which is internal, hosts one replicated log, a hashicorp/raft group, on each silo of a cluster and
// applies its entries to a state machine.
// It is an engine, and not for applications: see docs/stability.md.
//
// A [Store] is a silo's data directory, together with the id by which other silos know it. Several groups share one [Port].
//
// A [Group] is one replica. The leader accepts entries through [Group.Propose] (or [Group.Submit], which preserves the order of
// its calls), packs the entries that arrive together into one Raft log entry, and returns the state machine's results. Every
// other replica applies the same entries in the same order.
//
// A silo opens one Group for the membership log, one for ledger 0, and one for each further ledger that it has a replica of.
//
// # Lifecycle of an entry
//
//  1. [Open] (group.go) builds the storage (storage.go) and the transport (transport.go), and starts hashicorp/raft on them.
//  2. The leader's queue packs waiting entries into a batch, and hands it to raft as one command (propose.go).
//  3. Raft stores the batch (log_wal.go, log_segments.go) and sends it to the followers (transport.go, transport_pipeline.go).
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
//   - [Bundle]: several entries that one goroutine proposes and waits for together (propose_bundle.go).
//   - initial member: a store in the first configuration, called a founder in the API. Other stores join later.
//   - sub-store: a store's identity in an additional group of its silo, in a subdirectory. The API calls it a part (store_part.go).
//   - format: a version of the encoding of entries, called a form in the API (store_format.go).
//   - [Capture]: a point-in-time view of the FSM's state, from which a snapshot is written.
//   - snapshot base: the last entry that the newest snapshot covers (snapshots_base.go).
//   - [Run]: one incarnation of a store. It periodically saves a progress timestamp in the directory
//     (store_incarnations.go).
//   - hello: the message that identifies the dialling store at the start of each connection (transport.go).
//   - [Guard]: the hook that authenticates and secures each connection before the hello, for example with TLS.
//   - [Standing]: a store's membership status: waiting, nonvoter, voter or removed.
//   - established leader: a leader that has applied the first batch of its term (leadership.go).
//   - request: an AppendEntries call of raft. It identifies the entry that precedes its own (PrevLogEntry), and carries the
//     commit index. A heartbeat is a request with a term and nothing else.
//   - [Config.Beat] is the heartbeat interval, and [Config.Heartbeat] is the heartbeat timeout.
//   - pipeline: the stream of requests to one follower, which raft opens once their logs match (transport_pipeline.go).
//   - segment: one file of raft-wal. Only the last, the tail, is appended to. A full one ends with an index and is sealed.
//   - idle period: simulated time that a test lets pass while periodic work is suspended ([Config.Lull]).
//
// # Inside a replica
//
// A Group has these components:
//
//   - fsmAdapter (fsm.go) applies batches, and records the replica's first failure. fsmAdapter.fail stops the replica.
//   - queue (propose.go) holds the waiting entries, and the batches in flight, which raft has been given but has not answered
//     yet.
//   - memberTracker (members.go) tracks the configurations, as far as this replica knows them.
//   - transport (transport.go) carries raft's RPCs. It records each peer's last heartbeat response as a contact.
//   - storage (storage.go) holds the log, the snapshots, and the stable store with raft's term and vote.
//
// Raft reaches the log through four layers. watchedLog wakes idle pipelines (transport_idle.go). trackedLog reports configurations
// (members.go). asyncLog lets a leader send entries while it syncs them (log_async.go). raftLog is raft-wal on checksummed files
// (log_wal.go). An in-memory log lacks the last two layers. Snapshots pass through trackedSnapshots, and then diskSnapshots or
// memorySnapshots.
//
// Group.checkProposable reports whether the replica accepts entries. It returns nil on an established leader, errNotEstablished
// on a new leader, where entries wait, and otherwise the error to reject them with. Group.changeLock serializes membership changes
// and leadership transfers. Close closes Group.closed first, Group.raftStopped when raft has shut down, and Group.done last.
//
// Store.currentState returns the contents of store.json, and Store.update replaces them durably. The fields are set as follows:
//
//	an initial member  Promise (the stores that it will bootstrap with), then ClusterID and Founders
//	a joining store    Joining (the cluster that it will join), then ClusterID and JoinedAt when it applies the entry that adds it
//	both               Begun once the log holds a configuration, and Removed when the store learns of its removal
//
// Three mechanisms exist only for tests, and can be ignored when reading the code. A faults.Switch, in a value called disabled,
// turns one safety rule off; its On method returns false in a normal build. Config.Lull, which is the transport's idleClock, is
// nil over TCP, and its methods then do nothing. tuning.Get returns constants that tests vary; its switches SendAhead and
// TellCommits are true by default.
//
// # Positions
//
// Entries are numbered 1, 2, 3, … in the order in which they are applied, which is the same on every replica. Such a number is a
// position, and it is the only numbering that this package exposes. Indexes of the underlying Raft log are not positions: one
// index can hold many entries, and many indexes hold none. Each snapshot stores its position before the state machine's own
// bytes.
//
// # What an error means
//
// If Propose returns an error that matches [ErrInDoubt], the entry may be applied, now or later. Every other error means that the
// entry was not applied and never will be: [ErrNotLeader], [ErrNotSubmitted], [ErrClosed], [*TooLarge]. An entry is in doubt if
// it was being committed when leadership was lost, if it was pending at shutdown, or if the log's storage reported an error,
// because it may already be on a disk here or elsewhere, and a later leader may commit it.
//
// # Reading
//
// [Group.ReadIndex] returns a position that covers everything committed before
// the call. A majority confirms the leader, by answering a heartbeat or an entry
// that was sent after the call. Answers to earlier messages never count: the
// leader may have been replaced since.
//
// # Bootstrapping
//
// A cluster is bootstrapped once, by stores that were all empty and were all given the same list of addresses: see [OpenStore]
// and [Found]. Bootstrapping never proceeds without a store just because that store does not respond. Afterwards, a store refuses
// every other cluster, and each connection begins with the cluster's id.
//
// # Joining
//
// A store that is not an initial member asks the leader to add it, through any silo of the cluster. The store calls [Join], and
// the leader calls [Group.Admit]. Before the leader adds it, the store durably promises to join only that cluster. It is a member
// from the log entry that adds it. Its group is opened with [Config.Identity] instead of initial members, starts empty and
// [Waiting], and receives the log or a snapshot. The store's persistent state keeps it from being a member of two clusters, and
// from voting after it has lost entries that it acknowledged: a missing log is reported as [*Damaged], and a copy of the
// directory that predates the membership as [*ForeignStore].
//
// # Copies of directories
//
// A data directory may be restored from a copy, or copied and used twice. Each opening of a store is a new incarnation
// ([Store.Begin]), which records its progress ([Store.Advance]). Stores exchange this information when they connect
// ([Config.Guard]) and remember it ([Store.Meet]). A directory that lacks progress that other stores know about is an [*OldCopy].
// None of its votes or entries count, because the other stores refuse its connections.
//
// # Members
//
// [Group.Members] reports the members, on every replica, and signals when they change. The leader changes the membership one
// store at a time: [Group.Add] (adds a nonvoter, or updates an address), [Group.Promote], [Group.Demote], [Group.Remove]. Each
// change specifies the [Members.Version] that it is based on, so only one of two concurrent changes succeeds. Errors mean the
// same as for entries. This package does not decide which stores should vote.
//
// The removal of a store is final. The store learns of it from the log or, if it was offline, from the first member that it
// contacts: every connection begins with the store's id and its newest configuration. From then on its [Standing] is [Removed],
// it opens no connections, and [Open] refuses it with [*StoreRemoved].
//
// The exception is a group with [Config.Returns], whose replicas move among the stores of a cluster: there [Store.Recall] lets a
// store resume from its log.
//
// # Storage
//
// With [Config.Dir], the log is in Dir/raft (raft-wal; each append is synced before it counts) and snapshots are in
// Dir/snapshots. Without it, both are in memory and are lost when the process ends. A leader sends a batch to its followers while
// it writes the batch. No replica applies the batch before it is on the leader's disk and on the disks of a majority. Data
// directories of the oldest release, 0.1, must still open.
//
// The data on disk is verified against its checksums when a group is opened, and each entry is verified again whenever it is
// read. A corrupted directory is refused with [*Damaged], unless an older snapshot and the log after it can replace the corrupted
// data. After the first disk failure nothing more is written: [Config.Fatal] is called with [*DiskFailed], the other replicas
// continue, and this replica can be reopened when the disk works again. [Config.Halt] has the same effect, for a disk that does
// not respond at all.
//
// hashicorp/raft would sync a batch before it sends it. Here the log returns early, and delays every effect of an entry until it
// is durable (log_async.go). So a commit takes the time of one sync, not two.
//
// # Snapshots with files
//
// A [Checkpointer] keeps most of its state in files. A snapshot holds hard links to those files, with their sizes and checksums,
// and the rest of the state in state.bin. A new replica receives the files in Raft's snapshot transfer, and both ends verify the
// checksums. After an interrupted transfer the leader omits the files that have arrived intact, unless the replica has restarted
// (snapshots_resume.go). The leader retains the log after that snapshot during the transfer, and then for twice the transfer's duration,
// but at least 10 seconds. It retains nothing for a transfer that stalls for a minute.
//
// # Idle groups
//
// hashicorp/raft polls for commits and sends heartbeats on random timers, and each timer wakes the process. Longer timers would
// delay commits and elections. So an idle leader blocks raft's goroutines in its transport (transport_idle.go):
//
//   - Heartbeats of all groups are sent at the same multiples of [Config.Beat] on the wall clock, 100 ms in a silo.
//   - The leader polls for new commits every [Config.CommitLag], until the follower has the whole log and knows that it is
//     committed. Then it waits for the next entry.
//   - Once a second, and after a failed heartbeat, a request repeats the commit index. This detects a broken connection, and
//     informs a follower that has restarted.
//
// Followers learn of a commit with the next batch. With [Config.Prompt] the leader tells them at once if no batch waits
// or is expected ([Group.Expect]).
// Silos set that for the membership log and ledger 0. No call waits for the followers of other ledgers.
//
// # A leader that crashes
//
// Followers do not wait for [Config.Heartbeat] if a majority of the voters finds that the leader's port refuses connections
// (election_refused_port.go), or if the leader restarts and reports its crash (election_leader_crash.go). The voter with the longest log then starts an
// election at once.
//
// # Distant followers
//
// With [Config.Distant], a follower is distant if none of its heartbeat responses arrives within a quarter of [Config.Beat]. Its
// leader then does not wait for one heartbeat or batch before it sends the next (transport_distant.go). Elections and leadership transfers
// get more time, because they need new connections.
//
// # Workarounds for library bugs
//
// These concern hashicorp/raft 1.8.0:
//
//   - It handles heartbeats outside its main loop, so a deposed leader can append an entry in its successor's term
//     (TestADeposedLeaderMakesNoEntryInItsSuccessorsTerm). Here only the main loop gets requests. The transport of a follower
//     responds to its current leader's heartbeats without waiting for that loop, because a slow disk would otherwise cause an
//     election. The cost is that a follower that is installing a snapshot or replaying its log responds to a new leader only
//     afterwards.
//   - After two failed leadership transfers it can reject all entries (TestFailedHandOversDoNotStopALeader), and it may choose a
//     dead successor. So leadership_transfer.go implements leadership transfer itself.
//   - It stores a vote's term and candidate separately, and its followers commit up to the end of their own log. Either can lose
//     or replace a committed entry (TestAVoteIsStoredWholeOrNotAtAll, TestAFollowerCommitsNoEntryThatWasNotCompared). Here a vote
//     is one write, and a request commits nothing beyond its own entries.
//   - It votes only for voters of its own configuration, which may be out of date. A majority could then stay without a leader
//     forever. Here the logs alone decide (election_candidates.go).
//   - After it has installed a snapshot, it assumes that it still has the entries that followed, and would reject all further
//     entries. So the log keeps those entries (snapshots_base.go).
//   - A leader that is replaced while it is sending can block forever. So the transport ends the transfer.
//   - It reads a follower's address without its lock when a send fails. So the transport reports a failed send as a lost
//     response. Two such reads remain: the race detector can report them if a follower responds while its address changes.
//
// raft-wal verifies only the last append of a log, so this package verifies all of them. It stays at 0.4.1: 0.4.0 could not
// reopen a log that was truncated before a crash (TestTruncatedLogIsOpenedAgain), and 0.4.2 needs an older raft.
package consensus
