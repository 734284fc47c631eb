// Package host, which is internal, keeps the replicas of variables that a silo holds. It stores them, serves the reads and writes
// of code on the silo, and synchronises them with the other replicas.
// It is an engine, and not for applications: see docs/stability.md.
//
// Each silo opens one [Host]. The handles of package variable read and write through it, the ledger passes it the deltas of
// transactions, and the hosts of other silos send it requests. It knows the type of a variable only as a wire.Lattice, and it
// treats states, operations and deltas as opaque bytes.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses the following ones.
//
// Membership and placement:
//   - A view (view.Table) is one numbered version of the membership. The output of an operator is always called a dataflow view
//     here. A voter is a silo that votes in the membership's Raft group.
//   - An incarnation is one run of a silo. In a view it is Joining, Active, Leaving or Dead. "Up" means not Dead. Fields named
//     Run hold an incarnation.
//   - A storage silo is a silo on which the membership places variables, because it serves or still votes (view.Member.Keeps,
//     listed by view.Table.Keepers). A dead voter counts because it may come back with its data. A dead silo that is not a
//     storage silo still has data until it is retired, which means that it has handed its variables over or that its store was
//     removed.
//   - An epoch is a sequence of consecutive views with the same storage silos.
//   - The ranking of a variable is the order of the storage silos that a view computes for it: first the silo with the highest
//     rendezvous hash of each zone, then the second of each, and so on. The replicas of the variable are the first storage silos
//     in its ranking, whether they are up or down. A follower keeps an additional copy, for which no write waits.
//   - To catch up is to fetch the changes that this silo lacks, above all when it has become a replica of a variable. To hand a
//     variable over is to send it to the silos that keep it from now on. A leaving silo is frozen during its last handover, and
//     then refuses reads and writes (departure.go).
//   - The history lists the epochs whose replicas may have writes that this silo lacks. Earlier epochs are dropped from it once
//     this silo has fetched their writes (level_history.go).
//   - An epoch is divided into sub-epochs, each of which ends when a storage silo changes its state (ledger_marks.go).
//   - A view marker ("mark" in exported names) is a ledger entry that holds the number of a view. It orders the two logs against
//     each other (ledger_marks.go).
//   - A region is one of several linked clusters. Regions share the variables that are declared global.
//
// States and deltas:
//   - A kind is one declaration: a single variable, or a family. It is undeclared if this build lacks that declaration. An object
//     (wire.Object) is a decoded state. An operation is an encoded write. It is first prepared, which means completed with the
//     state that it observes, and then turned into a delta.
//   - A dot identifies one change. It consists of an actor and a number from that actor's counter. To mint a dot is to allocate
//     the next number. A state's context is the set of dots that it has seen.
//   - To join a delta is to merge it into a state. A novelty is the part of a delta that was new to the state.
//   - A digest is a compact description of a state, from which another replica computes the delta that the state lacks.
//   - A large state or delta is split into chunks ("pieces" in exported names). Each chunk is itself a delta.
//   - Rights are the amount that an actor may subtract from a bounded counter. An actor can transfer rights to another actor. The
//     rights of a store that has left the cluster go to its successor, which [Config.Heir] returns.
//
// Storage:
//   - A store is a silo's database of variables, which is a Pebble database. Its id is the silo's view.SiloID, so "store" also
//     stands for a silo across all its incarnations. Its actor mints the dots of the writes that the silo makes. The ledger has a
//     separate actor, for transactions and for the changes that devices push through a silo's gateway, which is the part of a
//     silo that serves devices.
//   - The writer state of a variable is the data that is private to one store, such as its dot counter or its row of a counter
//     (the totals that this store has contributed).
//   - A variable is stored as a base state and a log of deltas. To log a delta is to write it to the store. An unlogged delta
//     came from the ledger, and is not in the store yet.
//   - An unloaded variable is only in the store, and has a stub in memory, which holds its hash and whether it is empty.
//     A variable is large if its stored size exceeds largeBytes.
//   - A position is an index in the ledger's log. A silo omits a delta of the ledger if it skips the delta because it does not
//     hold the variable. The field Position of a [Progress] is something else: a count of fsyncs.
//   - A host is unverified ([Config.OnTrial]) from its start until its silo has checked that the directory is not an outdated
//     copy, such as an old snapshot of the disk. This check compares dependency vectors (the type [Seen]), which record the states
//     of the ledger and of the stores on which a store depends.
//
// Replication, reads and writes:
//   - The state machine is the replica.Machine, which implements the replication protocol without doing any I/O. A peer is
//     another silo that is up, not a device as in the glossary.
//   - To pull from a silo is to compare the hashes of one variable with it, and to fetch the changes that are missing here.
//   - The guarantees of a read or a write are its level (wire.One, wire.Majority or wire.All), its session token
//     and its idempotency id. A receipt records that the write with a given id was made.
//   - The freshness of a read or a write is the ledger position that the replica must have applied (ledger_freshness.go).
//   - To replicate a write is to send it to other replicas, and to wait until they have logged it.
//   - A stamp identifies a state that a replica has served. Session tokens consist of stamps. A replica confirms its stamps to
//     another replica once that replica has the stamped states.
//   - A watch buffer holds the latest novelties of one variable, for callers of Watch. Their wire.Tail is a cursor into it, and
//     Tail.Trail is its id.
//   - An interest is a silo's subscription to one variable, on behalf of its devices. Its source is the replica that serves it.
//     The type changeNotice is one notification from that source.
//   - The writes of untrusted users (Stranger in crdt.Admission) are checked more strictly than others.
//   - A process is a dataflow process, as in the glossary, and a job is that process for one key. A grant (view.Grant) is a
//     silo's right to run the jobs of one slot. It carries a fencing token, by which replicas recognise an outdated grant.
//   - A cause (wire.Cause) is the transaction that has started some background work. That work must see the transaction's writes.
//   - Views.Lull suspends periodic work while a test skips idle time. It is nil except for in-memory nodes.
//
// # A write
//
//  1. The operation goes to the nearest replica. That is this silo, or else the first replica that is up and serves the variable.
//     With [Config.OwnZoneFirst] or [Client.InZone], replicas in the caller's zone come first.
//  2. The replica admits the operation, which means that it validates it against its state. If the replica lacks changes that the
//     writer has observed, it leaves the write to the next replica. New dots are numbered above all dots of this store that the
//     state has seen.
//  3. Under the variable's lock, the operation is turned into a delta and a new writer state. Both go into the queue.
//  4. The committer writes all queued entries as one batch, with one fsync.
//  5. Only then does the committer join the delta, pass the novelty to the state machine and the watchers, and answer the writer.
//  6. The state machine sends the novelty to the other replicas, which join it immediately and queue it. Once it is durable, they
//     acknowledge it and notify their watchers. A replica that was offline is repaired by comparing hashes, and then digests.
//
// A write in a transaction is only admitted and prepared here. The ledger computes its delta, and passes it to [Host.ApplyAt] on
// every silo. The same applies to every write of a global variable: see global.go.
//
// # Parts
//
// [Host] routes calls and requests to its parts. Each part owns some state, and has a field for each other part that it uses.
// assemble.go connects them, and a part uses only parts that are created before it.
//
//	part          state or responsibility (file)
//	table         the variables in memory, the stubs of unloaded ones and the tombstones of deleted ones (table.go)
//	queue         the entries that are waiting to be written to disk (queue.go)
//	position      how much of the ledger's log the variables reflect (ledger_position.go)
//	Late          the global variables that may have regained writes which the region had lost (global_late.go)
//	receipts      the ids of recent writes, so that a retried write is applied only once (receipts.go)
//	watchers      the callbacks on this silo that are notified of novelties (watch.go)
//	progress      the count of fsyncs of each incarnation (rollback_progress.go)
//	dependencies  the states of the ledger and of other stores on which the variables depend (rollback_seen.go)
//	watchBuffers  the latest novelties of the variables that remote callers watch (watch_buffer.go)
//	pagedReads    the encodings of large states that are being read (pagedread.go)
//	unlogged      the deltas of the ledger that are not written yet (ledger_unlogged.go)
//	exchange      compares and transfers single variables synchronously, also for levels (exchange.go, level.go)
//	replicator    the state machine, the peers, and chunked transfers (replicator.go, replicator_large.go)
//	auditor       compares checksums of whole states with every other silo after a start (audit.go)
//	announcer     tells the other silos what this silo follows (follow.go)
//	placer        the placement: the view, the followers and the pending catch-ups (placer.go)
//	handover      hands over the variables that this silo no longer holds (handover.go, handover_transfer.go)
//	departure     hands over all variables when this silo leaves (departure.go, handover_transfer.go)
//	catchUp       fetches the variables of which this silo has become a replica (catchup.go, catchup_hashes.go)
//	collector     fetches the writes of earlier epochs from all stores (level_collector.go)
//	unloader      evicts unused variables from memory (unload.go)
//	committer     writes batches, and compacts the logs of variables (committer.go)
//	sessions      the stamps that this silo has issued, and those that other silos have confirmed (session.go)
//	fence         the newest fencing tokens of processes (fence.go; process.go has their reads)
//	admitter      admits writes, and tracks the counter amounts that it has reserved for untrusted users (admit.go)
//	writer        turns operations into queued deltas (writer.go)
//	rightsManager borrows, lends and reclaims rights to bounded counters (rights.go, rights_reclaim.go)
//	lister        lists the keys and hashes of the variables that this silo holds (list.go)
//	subscribers   the novelties that other silos need for their devices (interest_subscriber.go)
//
// No method of a part mentions a pebble type in its signature: see storeRef. For that reason, the records of progress and
// receipts are read and written by methods of the store, and by plain functions that take a batch.
//
// Two types use a host from outside. [Client] is for nodes that keep no variables. [Interests] receives the novelties of single
// variables for a silo's devices.
//
// # Conventions that all files share
//
// Errors report the outcome of a request. After a wire.ErrNotExecuted nothing was done, so the caller may try the next replica.
// After a wire.ErrUnknown a write may have been applied. notExecuted tests for the first error without the second. isErrorReply
// reports whether an error is the other silo's reply, as opposed to a failure to reach it. firstError returns the first error
// that is not nil.
//
// A placement is an immutable snapshot of which silos keep which variables. The fields target.placement and entry.placement hold
// one. Its view is nil until the first view arrives. This silo holds a variable if it is a replica or a follower. It serves the
// variable if it is a replica that has caught up. placement.placementChanges lists the changes of the storage silos with which the
// silo has yet to catch up. A target is one variable together with its kind and a placement. placer.runAtNearest calls its first
// function if this silo serves the variable. Otherwise, or if the first function has executed nothing, it calls the second, which
// asks other silos.
//
// The table has a value of type variable for each variable in memory:
//
//   - get loads an unloaded variable, and counts as a use. getOrCreate also creates a missing variable. peek does neither, and
//     returns a temporary copy of an unloaded variable. hash and hasHash read nothing from the store.
//   - A variable that was never written has the hash 0. An empty variable has no content for readers, but its state may record
//     removals.
//   - A variable whose unloaded flag is set has left the table. To change it, look it up in the table again.
//   - A variable that cannot be read from the store appears to be absent, so callers check table.err before they trust an
//     absence.
//   - variable.lock acquires variable.mu, and then joins the unlogged deltas that the state lacks.
//   - variable.writerState is current as of the last queued write, and variable.joinedWriterState as
//     of the last joined write.
//
// The queue holds entries, usually with one delta each. The second argument of put selects whether to wait while the queue is
// full. Bulk entries come from other replicas, and have a separate list so that they do not delay writers. An entry without a
// variable is a barrier: once it is done, so are all earlier entries of its list. queue.awaitDurable waits for both lists.
//
// position.await waits until the variables reflect the ledger up to a position. It gives up after half a second, and reports
// whether the position was reached. Client.recent has the positions of this node's latest transactions, so that callers read
// their own writes. Background work requires the position of its wire.Cause. ledger_freshness.go finds a replica that has reached either
// position.
//
// Parts call other silos through two Clients: remote for most requests, and bulk for large transfers that are not urgent. All
// operations share the types request and reply (message.go), so a field's meaning depends on the operation. For example,
// request.applied is a ledger position to wait for, and request.resumed usually marks every request of a series except the first.
// A message has at most Config.Limit bytes, of which messageOverhead is reserved for names and framing.
//
// Tests use Config.hooks to disable individual safety measures. Outside of tests, every On() returns false.
//
// # Goroutines
//
// Callers and the transports call the host from any goroutine. In addition, there are these goroutines:
//
//   - The committer writes the batches. Only the committer changes the logs of declared variables, runs the unloader, removes
//     deleted variables and calls watchers. Other goroutines submit work to it with queue.betweenBatches.
//   - One goroutine of the ledger calls ApplyAt, in log order.
//   - Host.runTicker, the announcer, the handover, the catchUp, the collector and the auditor have one goroutine each.
//   - Each peer has a goroutine that sends its messages while it is up. It has another during chunked transfers, and another
//     while there are stamps to confirm.
//
// Close lets the committer drain the queue, then stops the other goroutines (lifetime.go), and then closes the store.
//
// # Locks
//
// Locks are taken from left to right:
//
//	sessions.mu or replicator.receiving, replicator.mu, variable.mu, table.mu
//	family.sorting, table.mu
//	watchBuffers.publishing, replicator.mu, variable.mu
//	watchBuffers.publishing, watchers.mu, watchBuffers.mu, unlogged.mu
//
// The ledger's goroutine holds watchers.mu, watchBuffers.mu and unlogged.mu together, and meanwhile only calls TryLock on a
// variable. unlogged.mu may also be taken under replicator.mu. The locks of the queue, the receipts, the idle lists and the
// tombstones are leaves: no other lock is taken under them. No goroutine holds any of these locks while it waits for an fsync or
// the network. If a peer's message refers to an unloaded variable, the variable is read from the store under replicator.mu.
//
// # Why it is safe
//
// No dot is minted twice. A dot of this store is not visible, even to a local reader, before the writer state that
// counts it is durable. A dot that was visible and then lost in a crash would be minted again, and the second element with that
// dot would vanish everywhere. For the same reason, an empty variable keeps its state and its writer state until it is
// deleted (unload.go).
//
// A membership change loses no write. A silo that ceases to be a replica hands over the changes that the other replicas lack
// (handover.go). A silo that leaves hands over everything before it ceases to be a replica (departure.go). A new replica refuses
// to serve a variable until it has fetched it from a quorum of the earlier replicas, or from all of them that are up. If none is
// up, it asks all storage silos (catchup_new_replica.go). A storage silo that moves to another zone also counts as a membership
// change. Clients of earlier releases are not aware of zones, so silos forward their requests (serve_proxy.go).
//
// Levels are guaranteed because the nearest replica first fetches the changes of enough other replicas, and after a write waits
// until enough of them have logged its state (level.go). After a change of the storage silos it also asks the earlier replicas, and
// fails if a majority of them is unreachable (level_history.go). The level All also requires the silo's lease. Session tokens are
// guaranteed because a replica serves a session only once it has the stamped states (session.go).
//
// A process never reads an older state than it has read before (process.go), and a silo that has lost a process cannot write on
// its behalf (fence.go).
//
// A directory that is an outdated copy is detected. Its store would reuse the dots of the lost writes, and other replicas would
// drop the new writes. Each batch therefore records the progress of the ledger and of each store, and messages between replicas
// carry the same information (rollback_seen.go). With Config.OnTrial, a host exchanges no variable until its silo has compared these
// records. Stamps carry the count of fsyncs, so a store can detect that it has lost a stamped state (rollback_progress.go). All of these
// refer only to durable states, so a power failure causes no false alarm.
//
// A replica that has lost fields of elements is detected. The hashes and digests of sets cover only dots, because silos of
// earlier releases compare those hashes. A separate audit therefore compares the bytes (audit.go).
//
// # Deltas of the ledger
//
// The ledger retains a delta until all silos have logged it. If a variable is replicated on all silos, a replica can therefore
// save work (see ledger_unlogged.go and package replica):
//
//   - It makes the deltas visible before it writes them, and merges the deltas of each variable into one record. It writes them
//     before the next fsync, which happens at the latest before its next report to the ledger, once per second.
//   - If no variable of the silo is watched, it defers joining a delta until the variable is used or written. A transaction that
//     adds one new element to a set does not count as a use, unless more than 32 deltas are pending.
//   - It sends the deltas to another replica only if that replica has not received them from the ledger after 250 ms. It sends
//     them immediately if the other replica's build does not report its position.
//
// This has two costs. First, a write outside of transactions waits for the unwritten records. For a minute after such a write, at
// most 64 variables therefore stay unwritten. The first write in a minute may wait 0.1 s if transactions change thousands of
// variables per second. Second, after a crash the replica gets the missing deltas from the ledger again, which requires a
// majority. Until then its reads may lack the last second of transactions. Package tuning has the thresholds that ledger_unlogged.go
// uses.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
