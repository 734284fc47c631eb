// Package commit, which is internal, implements the commit protocol for transactions: locking, commit decisions and recovery. It
// is an engine, and not for applications: see docs/stability.md.
//
// [Block], [Turnstile], [Versions] and [Lines] are state machines without I/O, clocks or goroutines. [Ledger] is a deterministic,
// replicated state machine, which may keep its data in a [Store] on disk. [Router] and [Recovery] are not state machines. They
// are ordinary sequential code that sends requests and waits for replies through the [Logs] interface.
//
// Package txn/host drives [Block], [Router] and [Recovery]. Package grains/host drives [Turnstile], [Versions] and [Lines]. A
// silo applies the Raft log of each ledger that it replicates to a [Ledger].
//
// # Files
//
// Most file names begin with the part of the package that they belong to:
//
//	transaction  the identifiers and the commit record, which all parts share
//	coordinator  the coordinator's side of a transaction
//	lock         the participant's side: turns, locks and tentative versions
//	command      log entries, their results and their encodings
//	ledger       applying entries, deciding transactions and remembering outcomes
//	client       client numbers, their owners and their quotas
//	read         validation of reads, and snapshot reads
//	states       committed states
//	store        the interface to the ledger's database, and the catalog of stored records
//	index        secondary indexes over states
//	variables    operations on variables, and the resulting deltas
//	router       transactions and inquiries across several ledgers
//	twophase     each ledger's side of two-phase commit, and recovery
//	devices      changes that devices push
//	erase        erasure of data
//	regions      replication of global variables between regions
//	snapshot     snapshots and backups
//
// # Terms
//
// The [glossary] defines the common terms. In exported names, "Block" means a transaction and "HandIn" means a push. This package
// also uses these terms:
//   - A state ([StateKey]) is a value that a ledger stores under a grain's id (kind and key) and a state number. Fields, journals
//     and reminders (wire.ReminderState) are application states. [SlotState] and the numbers just above wire.ReminderState, such
//     as wire.PlaceState, are for system records, which silos store for their own use: see [OfApplication].
//   - The state of a variable is kept by replicas outside the ledger. An operation describes a change. The ledger turns it into a
//     delta, a small state that replicas join (merge). A dot identifies one addition by an actor (a writer's id) and a counter,
//     and a crdt.Run is a range of one actor's dots.
//   - The writer state of a variable is the private state that the ledger's [Actor] must remember to create its next delta of
//     that variable.
//   - An [Attempt] is one execution of a transaction. It consists of the transaction's [ID] (a client number and a sequence
//     number) and the attempt number N. A version of a state is named after the attempt that wrote it. A read is stale if its
//     version is not the current one.
//   - An external call is a call that no grain has made. It has an ID too. A transaction that the call causes may have an ID of
//     its own, and its commit record then names that call (Decision.Call). Exported names call such transactions the call's Parts.
//   - The coordinator is the silo or client process that runs a transaction. Its participants are the grains that it calls. In
//     two-phase commit, the participants are the ledgers other than the coordinating ledger.
//   - An inquiry ([Inquire]) asks the ledger for an outcome, and aborts the transaction unless it has committed.
//   - A [Check] is a read of a variable that must still be current when the transaction commits. A patch is a new value of a
//     state, encoded as its difference from the version that was read ([Diff]).
//   - An attempt is doomed when it can no longer commit, as after a wound or a failed call.
//   - A version is tentative until the outcome of the attempt that wrote it is known.
//   - A claim ([ClaimOf]) is the record that says which silo may save the grains of a slot. A save is a write of a grain's
//     durable state outside of a transaction. A chosen slot is one that a grain's first call has picked, instead of a hash of its
//     name.
//   - A [Decision] is the commit record of an attempt: its reads, its writes, and its operations on variables. If Decision.Late
//     is set, its operations also observe the transactions that committed after the operations were prepared.
//   - A log entry contains one or more commands ([Command]). Positions increase with each entry. The first byte of an entry is
//     its format, which determines which builds can apply it.
//   - A format is a version of the encodings. The Format of the membership (cluster/view) is the newest that all silos support.
//   - A client number is the number under which a coordinator names its transactions. The ledger's clients are the coordinators,
//     which may be silos too. An [Owner] identifies the principal that may use a client number, or that a device belongs to.
//   - A [Cut] is a snapshot read: the versions of a set of states at one moment.
//   - The coordinating ledger of a transaction (Home in exported names) is the one whose log decides its two-phase commit.
//   - A branch of a transaction (Share in exported names) is the part of its decision that concerns one ledger. It is
//     unrelated to link.Branch, which txn/host uses for the context of an attempt.
//   - A prepare is a branch that a ledger has voted to commit, and whose outcome it awaits ([Prepare]). A commit is settled once
//     all participating ledgers have applied that outcome ([Settled]).
//   - The decision of a transaction that spans ledgers is identified by its hash, a [Sum]. A [Tally] counts the transactions that
//     two ledgers have in common.
//   - To wound an attempt is to have its coordinator abort it, because an older transaction needs a lock or turn that it holds
//     (wound-wait).
//   - A [Turnstile] is the admission queue and the lock of one activation. An initiator is a call that began a transaction in its
//     own turn. Plain, in exported names, means non-transactional.
//   - A plan lists the grains that a transaction will call. [Lines] keeps a queue of planned attempts for each grain, and a
//     [Place] is an attempt's position in such a queue.
//   - A horizon is the point up to which the ledger has forgotten the ids of a client, or the incarnations of a device.
//   - The outbox keeps the ledger's deltas until all silos have logged them, which means stored them durably ([Logged]). Exported
//     names call such deltas owed. To drain deltas is to deliver them to the silo's replicas of variables ([Ledger.Drain]).
//   - The deletion watermark of a state (Floor in exported names) is the last position at which it may have been deleted. The low
//     watermark of the outbox is the position up to which all silos have logged their deltas.
//   - [MarkView] records a membership view in the log. After the first such command, a large outbox spills to the [Store].
//   - A capture is a cheap, read-only, point-in-time copy, which must be released.
//   - A store is a ledger's database ([Store]), and a row is a key and a value in its ordered map ([Rows]). A checkpoint is a
//     snapshot that leaves the store's contents in the store's own files. The stream of a snapshot is the bytes that it writes.
//   - A kind is the name of a type of grain or variable. A family is all variables of one kind. A state type is a grain kind
//     together with a state number.
//   - A [Mark] is a state's entry in a sorted index (List in exported names). An entry listener ([Trail]) receives the writes of
//     each log entry, and a feed ([Ledger.Feed]) receives its deltas.
//   - A browser build uses the build tag martinelli_page. It needs the encodings in this package but runs no ledger, and omits
//     the files that need SHA-256.
//
// For devices:
//
//   - The gateway is the part of a silo that serves devices.
//   - A [Change] is one operation of a device. A [Group] is a set of changes that take effect atomically. A unit is either a
//     group or an ungrouped change.
//   - An incarnation of a device ([Opening]) lasts from one opening of its database to the next. It has a start time (Born) and a
//     random name, which is the actor of the dots that the device creates during that time.
//   - A [Sequence] consists of the changes that one incarnation has made to one variable. A change is processed once it has been
//     applied or refused.
//   - A [Receipt] records how far the ledger has processed a sequence. Each dot mapping ([Fold]) in it maps a range of the
//     device's dots to the ledger's dots.
//   - A sequence has forked if two different changes have the same number in it, for example after a running device was cloned.
//   - A device is expired if the ledger has forgotten it but has not purged it yet. Purging replaces its receipts with a
//     [Tombstone].
//   - A [Tag] is a hash that stands for a variable's name. A hashed name replaces the name of a deleted variable in pushes and
//     receipts ([HandIn.Hide]).
//   - A denial is a refusal for lack of permission ([CauseDenied]).
//   - The dependencies of a variable ([Ties]) are the other variables that recent groups have changed together with it. The
//     stored records for them are the types variableSet and setMembership.
//   - A tap ([Ledger.Tap]) is a temporary subscription to the deltas of some variables. A [Trace] is what it has collected for
//     one variable.
//
// For regions:
//
//   - A global variable is one that linked clusters (regions) replicate to each other. Other variables are local.
//   - An [Origin] is a region between two restores. A [Serial] identifies one entry of an origin, and a [Vector] is a version
//     vector. A vector covers an entry if it includes that entry.
//   - An epoch (Era in exported names) is a stretch of a ledger's log under one random name. The name changes whenever the ledger
//     may have been rolled back (see cluster/internal/history).
//   - The staging area ([Staged]) holds the chunks of a state transfer that have been received but not yet joined.
//   - To trim is to drop old entries from a region's log. To scrub is to remove the key and the deltas of a deleted variable from
//     that log.
//   - [Tidy] is the command that performs a bounded amount of such background work.
//
// # Life of a transaction
//
// A coordinator obtains a client number from the log ([Register]), and begins a [Block] under its next [ID]. Its calls carry the
// attempt and the transaction's timestamp ([Holder]). Each activation that they reach admits them through its [Turnstile], which
// allows one turn at a time and has one lock for the transactional state. An older transaction wounds a younger one that blocks
// it, so transactions never wait in a cycle. An activation tracks the version of each state that it reads ([Versions]), and
// reports what it did in a [Record] with every reply.
//
// When the atomic block has returned, the coordinator combines the records into one [Decision] and submits it to the log. The
// participants release their locks at that moment, before the outcome is known. Later transactions read the tentative version,
// name it in their reads, and fail if it fails. A busy grain may release its lock even sooner ([Turnstile.Pass]). Attempts that
// declare their calls in advance take their turns in a single order ([Lines]).
//
// The [Ledger] applies the log. It commits a decision if every version that the decision read is the current one. It remembers
// the outcome, so that a retry, a duplicate or an inquiry gets the same answer:
//
//	entry := commit.EncodeEntry(decision)           // many decisions may share an entry
//	results, err := commit.DecodeResults(ledger.Apply(pos, entry))
//
// A read-only transaction has no log entry: the leader validates its reads ([Ledger.Validate], [Ledger.Since]). If they are
// stale, the leader retains the values at one position ([Ledger.Cut]), and the next attempt reads those values without locks.
//
// # Guarantees
//
// Committed transactions are strictly serializable, in log order. This rests on two things. First, the ledger compares versions
// by name, which makes a stale activation, a lost lock or a crashed participant harmless. Second, each name stands for exactly
// one value: an attempt is executed once, by one coordinator (see [Inquire] for how a transaction is taken over), and it changes
// nothing after it has been submitted. Locks and the queues in [Lines] only make transactions fail less often.
//
// A deleted state leaves no record, and has the zero version again. Reads across several ledgers take this into account: see
// [Absence].
//
// At most one attempt of an ID commits. An attempt that was refused once stays refused. When asked about an unknown ID, the
// ledger records an abort before it answers. An outcome that was dropped is reported as Forgotten, never as aborted.
//
// A transaction's operations on variables observe the effects of all earlier transactions, even if the replica that prepared the
// operations had not received those effects. For this purpose the ledger keeps the recent deltas ([Config.Past]). The transaction
// is retried if these deltas do not go back far enough, or if the variable's type cannot determine what the operation would have
// been. The operations become deltas when the entry is applied, under the ledger's own [Actor]. The ledger keeps a delta until
// all silos that it waits for have logged it. It waits for the silos that have reported [Logged] at least once and have not
// [Left].
//
// All replicas, including those that run the previous release, produce the same results, the same [Ledger.Hash] and the same
// snapshot bytes. So the text of a refusal, the limits in [Config], and the points at which outcomes and devices are forgotten
// are all part of the format. A replica halts if its build cannot apply an entry, or if its [Store] fails ([Ledger.Halted]).
//
// # The parts of a ledger
//
// [Ledger] owns the lock, dispatches each command to a part, and answers queries from the parts. The fields of a part are changed
// only by its own methods. These core parts decide transactions:
//
//	decider    the commit rules; the prepares, unsettled commits and tallies of transactions that span ledgers (twoPhase)
//	outcomes   the clients, and the outcomes of their transactions
//	states     the committed states, in memory or in the Store; their sorted indexes, derived rows and deletion positions
//	variables  the writer state of each variable; deltas that are new, not yet logged by all silos (outbox) or recent
//	progress   the position, the hash and the format, and why the replica has halted
//	watchers   the callbacks and the entry listener that are notified of writes
//
// The core parts know nothing about devices, quotas, erasure and regions. The following parts implement those features on top of
// the core parts:
//
//	pushes            the rules for applying the changes of devices
//	devices           devices with their incarnations, receipts and tombstones
//	groups            which variables have been changed together by a group
//	usages            how much storage each owner's devices use
//	taps              deltas that are collected for a reader of receipts
//	eraser            the rules for Erase
//	deletedVariables  which variables are deleted
//	regions           which variables are global, the other regions, and the log that they read
//
// The core parts reach the other parts only through the four functions in variableHooks. Two of them return the position from
// which a variable accepts no operations, and the actor under which it is changed. The other two are notified of each delta, and
// of the global deltas of each transaction. A test enforces this separation. Client quotas have no state: [Ledger.Surplus] and
// [Ledger.Excess] read the outcomes, and return commands for a silo to append.
//
// # State that several files share
//
// For each client, outcomes keeps a horizon and the outcomes of the sequence numbers after it, which range from lowest to
// highest. The field records counts these outcomes, bytes is the size of their replies, and touched is the position of the
// client's last entry. A storedOutcome records either that attempt n has committed, or that all attempts up to n are aborted. N =
// [AllAttempts] aborts a transaction permanently. [Confirm] raises the horizon, and [End] drops the client. A Confirm with UpTo 0
// only marks the client as active, or makes a ledger other than ledger 0 admit the client's number.
//
// In twoPhase, prepared holds this ledger's votes as a participant. For each state that those prepares have read, locks counts the
// prepares and points to the one that writes the state, if any. decided holds this ledger's commits as the coordinating ledger
// until they are settled. A command that conflicts with a prepare gets the result [Held], and is sent again. Only a result with
// Result.Decided lets a participant commit.
//
// A device consists of its remembered incarnations, oldest first, and a horizon: the latest start time among its forgotten
// incarnations. An incarnation records the time of its last push (touched), whether peers may have seen its changes (shared), and
// how many bytes its receipts count against the owner's quota (bytes, and denied for receipts that began with a refusal).
// devices.all holds the live devices, and devices.expired the expired ones. Times come from HandIn.Now. An adjusted time excludes
// large jumps of that clock: see deviceTimes.
//
// While a push is being applied (pendingPush), answerOf gives each sequence a working copy of its receipt, and a Stop field. Once
// Stop is set to a [Cause], this push processes no further change of that sequence. Receipt.hasProcessed reports whether a change
// is already processed, isNext reports whether it is the next one, and advance records it as processed.
//
// The [Region] has an [Origin] for each origin that it knows. The ledger has applied the origin's entries up to Number, and the
// region's log contains those after Trimmed. Others lists the linked regions, each with the vector that it last reported (Has).
// Founded is false between a restore and the next [SetRegion]. Stage.Whole is set while all chunks of a transfer have arrived and
// are being joined.
//
// In a [Turnstile], turn holds the running call, the calls nested in it, and the transaction that the turn belongs to (holder).
// readers are non-transactional calls that share the turn. lock is the attempt that holds the lock. IsPlain is true for the zero
// [Holder], which in the lock field means that the lock is free. The calls in queue wait for the turn, and those in lockQueue
// have the turn and wait for the lock. An initiator whose attempt was aborted yields its turn, and queues to get it back.
//
// A table is a map that can be captured. The capture, a capturedTable, reads a frozen map (base) and the changes made since it was
// frozen (overlay). systemRecords are the records that the ledger writes itself. Ledger.generation counts restores, so that code
// which has released the lock can detect that the parts were replaced. Errors of the [Store] are often ignored where they occur:
// the store remembers the first error, and the ledger is halted from then on. progress.haltOn halts the ledger on an [Unknown]
// error.
//
// Fields of type mutations.Switch, such as those of faults, turn a safety check off in tests. In production, On always returns
// false.
//
// # Encodings
//
// Messages are Protocol Buffers. codegen/internal/formatc generates their codecs into format_gen.go from the pb tags and pb
// directives. It generates putName and takeName for each message, and the methods and functions that the options append and
// decode specify. wire.Sealed fills in the length of a field, for which one byte was reserved. meter.Grow works like slices.Grow.
// Both it and meter.Take count memory against a limit while a receiver performs a trial decoding of untrusted bytes.
//
// # Goroutines and locks
//
// A single goroutine calls [Ledger.Apply], [Ledger.Drain] and [Ledger.Restore]. Any goroutine may call the other methods. One
// read-write lock guards all parts, and a method that holds it for reading changes no part. The only exception is the index of
// recent deltas, which readers build on demand under the lock of its segment (deltaSegment.mu). That lock, and the locks of [Rows] and the
// [Store], are acquired after the ledger's lock. No method holds the locks of two ledgers at once. The functions in [Config],
// watchers and feeds run under the ledger's lock, so they must not call the ledger.
//
// A [Snapshot] captures the parts under the lock, and is written without it. A restore reads new parts without the lock, and then
// replaces all parts at once. Watchers, taps and the feed survive a restore.
//
// [Block], [Turnstile], [Versions] and [Lines] have no locks: their hosts guard them.
//
// # Storage layout
//
// A ledger with a [Store] keeps application states in the store, and system records in memory. The store also contains ordered
// [Rows]: the sorted indexes ([Lister]), the indexes that the application's code computes ([Derived]), the receipts of devices
// and the log of a region. A write changes the state and its rows together, so a [Ledger.Checkpoint] has all of them as of one
// moment. A [Ledger.Snapshot] writes states, receipts and the region's log as one stream, but no sorted indexes: a restore
// rebuilds those from the states. [AllStored] declares how backups, exports and erasures treat each record.
//
// # Several ledgers
//
// A cluster may shard the states of grains across ledgers 1 and up. Ledger 0 keeps everything else, and assigns the client
// numbers. A [Router] makes the ledgers behave like a single one. A transaction within one ledger is one entry in that ledger.
// Any other transaction uses two-phase commit:
//
//  1. The coordinating ledger is ledger 0 if the transaction touches it, and otherwise the ledger of the first write. So ledger 0
//     never holds a prepare.
//  2. Each other ledger logs a [Prepare], and votes to commit if the reads of its branch are committed and current. Until the
//     prepare is finished, no other transaction writes the states that it has read, and loads and validations wait for the states
//     that it writes.
//  3. The coordinating ledger logs the commit ([Conclude]), or an [Abort] after a vote to abort. Participants are told only what
//     the coordinating ledger has logged ([Finish]). These commands carry a [Sum] of the whole transaction, so an id that is used
//     twice cannot commit a part of another transaction.
//  4. The router may crash. So the leader of a participant asks the coordinating ledger about each old prepare, and the
//     coordinating ledger logs an abort unless it has committed. The coordinating ledger keeps a commit until all participants
//     have finished it ([Settled]). [Recovery] implements both steps.
//
// Reads across several ledgers are validated in two rounds ([Router.Validate]). An inquiry about an outcome goes to all ledgers,
// because each attempt may have a different coordinating ledger ([Router.Inquire]). Each ledger counts the transactions that it
// has in common with each other ledger, which reveals when ledgers were started from copies of different ages ([Tally]). From
// format 8 on, it also hashes these transactions ([Ahead]).
//
// Ledger 0 also ends client numbers. Every 10 seconds, the other ledgers compare their clients with those of ledger 0.
//
// [Router] and [Recovery] wait only inside [Logs], so the simulator can run them as coroutines.
//
// # Changes of devices
//
// A device that is offline keeps its changes, and identifies each by its [Sequence] and a number. Any device of the same
// principal may push a change ([HandIn]), any number of times. The ledger applies the change once, under its own actor, and keeps
// a [Receipt]. The receipt records how many changes of the sequence the ledger has processed, which of them it has refused, and
// which dots have replaced their dots. So no variable state on a silo contains the name of a device.
//
// The ledger computes the effects of all changes in a [Group] before it applies any, and processes no change of a group that
// arrives incomplete. It remembers the latest groups of each variable ([Ties]). A device's changes are totally ordered, and no
// change overtakes a group in that order. This provides the causal order of SwiftCloud's transactions without a dependency
// vector.
//
// Once a day, a push scans all devices and expires those that have changed nothing for [DeviceTime]. Later pushes replace the
// receipts of each expired device with a [Tombstone], which tells a returning device which of its changes were processed.
//
// The ledger itself enforces almost no quotas. Silos read the [Usage] at their replica, and keep pushes that exceed a quota out
// of the log.
//
// # Erasure
//
// A transaction can delete states. [Erase] removes what no transaction can: a variable with its deltas, the chosen slot of a
// grain, stored replies, and the reasons for denials. A deleted variable stays deleted, and its receipts are kept under a hash of
// its name.
//
// # Regions
//
// Linked clusters share their global variables with transactional causal consistency, as in Cure (Akkoorath et al., ICDCS 2016).
// Each cluster is a [Region], and its ledger 0 orders all changes to global variables in that region. The link that carries
// entries between regions is in cluster/internal/region.
//
// An [Origin] is a region from its bootstrap, or from a restore, until its next restore. It is also the actor of the region's
// dots. A backup has no origin, so a restored ledger can never create the same dot twice. All changes that one transaction makes
// to global variables form one [GlobalEntry], which gets the next number of its origin. A [Vector] records how many entries of
// each origin a ledger has applied.
//
// The ledger appends each global entry that it applies, whether local or remote, to the region's log. That order is causal.
// [Ledger.Export] gives another region the entries that it lacks, in this order, so the writes of a failed region are forwarded
// too. The [Import] names the entries that the sender has omitted, and the receiver accepts the Import only if it already has
// them. The receiver applies each remote entry within one entry of its own ledger, and publishes the deltas like those of a local
// transaction. So checks of variables, and later operations, see no difference. An Import also reports which entries its sender
// has. The log drops the entries that all regions have, and also its oldest entries when it exceeds its size limit.
//
// A region that lacks a dropped entry receives a state transfer instead, in chunks ([Piece]):
//
//  1. The sender records its vector, and reads each variable at some later time. So the states include the entries of that
//     vector, and parts of later entries.
//  2. The sender then sends the changes of all later entries, followed by its vector ([Ledger.ExportRest]). The join of all
//     chunks is exactly the states at that vector.
//  3. The receiver stores the chunks, and continues to serve. When it has all chunks, it joins one per [Tidy], and then adopts
//     the vector. Global reads and writes wait only during this step ([Region.Serves]). The step needs no other region, so two
//     regions never wait for each other.
//
// The states of a region that has lost replicas may lack writes that its vector counts. If a silo gets such a write back, it logs
// the write again, as a new entry ([Republish]).
//
// A deletion is sent as the variable's tag. It removes the key and the deltas from the log, and is sent in place of each such
// delta from then on. So a deletion wins over concurrent writes, and no region shows a transaction with that delta missing. The
// price is that a region may show a deletion before entries that preceded it. [Purge] makes all regions replace their files and
// confirm that they have done so.
//
// An administrator may drop a global family ([SetRegion]). Each Import lists the dropped families, so a region learns of a drop
// before it receives any entry that lacks their changes. From then on the region accepts no change to those families, and deletes
// their variables, a batch per Tidy.
//
// A ledger that is started from copies of its data directories reuses its entry numbers, but in a new epoch ([HistoryKey]). Each
// ledger keeps the latest epochs of each origin, and compares them at every contact. The link stops if they differ, or if another
// region has more of this region's entries than this region has.
//
// # Design decisions
//
//   - The ledger, not the build, determines which variables are global ([SetRegion]). So all replicas decide a transaction, and
//     refuse a remote entry, in the same way. A replica whose build cannot store a delta halts.
//   - The chunks of a state transfer are not visible until all have arrived. Otherwise a sender that fails midway would leave
//     partial transactions visible forever.
//   - The history of an origin is identified by epochs, not by a hash chain. A short list of epochs can verify any entry number,
//     even one that is no longer in the log.
//   - A replica remembers deletions by their positions, in memory, and not by versions. So nothing has to be stored or sharded
//     across ledgers, and a deletion does not fail the commit record of a transaction that concerns another state.
//   - Patches of states are implemented in this package. Every replica must be able to apply them forever, so their format must
//     not change with a library. The implementation also bounds the size of the result.
//   - A commit record that conflicts with a prepare gets the result Held, and is sent again. It does not wait in the log, so each
//     entry has its result as soon as it is applied.
//   - No record states which ledger coordinates a transaction. Such a record in ledger 0 would cost every transaction an entry on
//     every silo.
//   - Ledgers compare counts of common transactions, not positions. A ledger that was rolled back reaches its old position again
//     with other entries, but a difference in counts persists.
//   - The ledger keeps the counts of a forgotten device forever, up to 256 KiB. A device cannot tell that it is a copy, so only
//     the ledger knows which changes were never applied. The counts must fit into a message. Beyond that size the ledger drops
//     them, and records that they are unknown.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package commit
