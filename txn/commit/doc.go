// Package commit, which is internal, holds the machines of atomic blocks: locks, decisions, recovery. They are plain
// state machines without I/O, clocks or goroutines; hosts drive them over a log and a network.
// It is an engine, and not for applications: see docs/stability.md.
//
// Package txn/host drives [Block], [Router] and [Recovery]. Package grains/host drives [Turnstile], [Versions] and [Lines]. A silo
// applies the Raft log of each ledger that it has a replica of to a [Ledger].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A state ([StateKey]) is a value that a ledger stores under a grain's id (kind and key) and a number. Fields, journals and
//     reminders (wire.ReminderState) are the application's. [SlotState] and the numbers just above wire.ReminderState, such as
//     wire.PlaceState, are for the records of silos: see [OfApplication].
//   - The state of a variable is at replicas outside the ledger. An operation says what to change. The ledger turns it
//     into a delta, a small state that replicas join. A dot names one addition by an actor (a writer's id) and a
//     counter, and a crdt.Run is a range of one actor's dots.
//   - An [Attempt] is one try of a block: the block's [ID] (a client number and a sequence number) and the try's number N. A version
//     of a state is named after the attempt that has made it. A read is stale if its version is not the current one.
//   - A call from outside has an ID too. A block that it causes may have its own ID, and is then a part of that call (Decision.Call).
//   - A [Decision] is the commit record of an attempt: what it has read, what it writes, and its operations on variables.
//   - An entry of the log has one or more commands ([Command]). Its position grows with each entry. Its first byte is its
//     format, which says which builds can apply it.
//   - A client is a number under which a coordinator, a silo or a client process, names its blocks. An [Owner] stands for the
//     principal that may use a client number, or that has a device.
//   - A [Cut] is a snapshot read: the versions of some states at one moment.
//   - The home of a block is its coordinating ledger. A share is the part of a decision that concerns one ledger.
//   - The decision of a block that spans ledgers has a [Sum], its hash. A [Tally] counts the blocks that two ledgers share.
//   - A format is a version of the encodings. The Format of the membership (cluster/view) is the newest that all silos know.
//   - To wound an attempt is to have its coordinator abort it, because an older block needs what it holds (wound-wait).
//   - A [Turnstile] is the admission queue and the lock of one activation. The opener is the call that began a block in its own turn.
//     To pass a lock on is early lock release: the attempt frees the lock before it is submitted.
//   - A plan names the grains that a block will call. A line ([Lines]) is the queue of planned attempts at one grain, and a [Place]
//     is an attempt's position in it.
//   - A decision is late (Decision.Late) if its operations also observe the blocks that committed after they were prepared.
//   - The own part of a variable is what the ledger's [Actor] must remember to make its next delta of that variable.
//   - A horizon says how far the ledger has forgotten: the ids of a client, or the openings of a device.
//   - A floor is the last position at which a state may have been deleted. In the outbox, it is the position that all silos have logged.
//   - A mark of a view ([MarkView]) orders that view among the entries. From the first on, a large outbox moves to the [Store].
//   - To capture is to take a cheap, read-only copy of one moment, which must be released.
//   - A [Mark] is a state's entry in a sorted list. A [Trail] hears the writes of each entry, and a feed ([Ledger.Feed]) its deltas.
//   - An era is one of two things. In past.go it is a segment of the recent deltas. For regions it is a stretch of a ledger's log
//     under one random name, which changes whenever the ledger may have gone back in time (see cluster/internal/history).
//   - A page is a program for browsers, built with the tag martinelli_page. It uses the encodings here, but runs no ledger, and is
//     built without the files that need SHA-256. (A [ListPage] and a page of memory have the usual meanings.)
//
// For devices:
//
//   - A device's friends are devices of other principals. The gateway is the part of a silo that serves devices.
//   - A [Change] is one operation of a device. A [Group] is changes that take effect all or none. A unit is a group, or a change
//     that stands alone. To hand in is to bring changes to the ledger ([HandIn]).
//   - An [Opening] is one incarnation of a device: the time from one opening of its database to the next. It has a random name,
//     which is the actor of the dots that the device makes meanwhile, and a time of birth (Born).
//   - A [Sequence] is the changes that one opening has made to one variable. A change is counted once it is applied or refused.
//     (Where clients and outcomes are concerned, a sequence is ID.Seq.)
//   - A [Receipt] says how far the ledger has counted a sequence. A [Fold] in it maps a range of the device's dots to the ledger's.
//   - A sequence has forked if two different changes have the same number in it, as after a running device was cloned.
//   - A device is gone if the ledger has forgotten it, but has not yet purged it: replaced its receipts by a [Tombstone].
//   - A [Tag] is a hash that stands for a variable's name.
//   - The [Ties] of a variable are the other variables that recent groups have changed together with it. The ledger stores the
//     set of variables of a group as a circle, and a variable's membership in that set as a seat.
//   - A tap ([Ledger.Tap]) is a temporary subscription to the deltas of some variables. A [Trace] is what it has of one variable.
//
// For regions:
//
//   - An [Origin] is a region between two restores. A [Serial] names one entry of an origin, and a [Vector] is a version vector.
//   - The stage ([Staged]) has the pieces of a transfer of states that are received and not yet joined.
//   - To trim is to drop old entries from a region's log. To scrub is to remove the key and the deltas of a deleted variable from it.
//   - [Tidy] is the command that does a bounded part of such background work.
//
// # The way of a block
//
// A coordinator has a client number from the log ([Register]), and begins a [Block] under its next [ID]. Its calls carry the
// attempt and the block's age ([Holder]). Each activation that they reach admits them through its [Turnstile]: one turn at a time,
// and one lock on its transactional state. An older block wounds a younger one that is in its way, so blocks never wait in a
// ring. An activation names what it reads by version ([Versions]), and reports what it did as a [Record] with every answer.
//
// When the function of the block has returned, the coordinator makes one [Decision] of the records and submits it to the log.
// The participants release their locks at that moment, before the outcome is known. Successors read the tentative version, name
// it, and fail with it. A busy grain may release its lock sooner ([Turnstile.Pass]). Attempts that know their calls beforehand
// take their turns in one order ([Lines]).
//
// The [Ledger] applies the log. It commits a decision if every version that it read is the current one. It keeps the outcome, so
// that a retry, a duplicate or a question gets the same answer:
//
//	entry := commit.EncodeEntry(decision)           // many decisions may share an entry
//	results, err := commit.DecodeResults(ledger.Apply(pos, entry))
//
// A block that only reads has no entry: the leader checks its reads ([Ledger.Validate], [Ledger.Since]). If they are stale, the
// leader keeps the values of one position ([Ledger.Cut]), and the next attempt reads those without locks.
//
// # What it promises, and why
//
// Committed blocks are strictly serializable, in the order of the log. That rests on two things. First, the ledger checks
// versions by name, which makes a stale activation, a lost lock or a crashed participant harmless. Second, one name stands for one
// value: one coordinator makes an attempt, once (see [Inquire] for taking a block over), and the attempt changes nothing after its
// submission. Locks and lines only make blocks fail less often.
//
// A deleted state leaves no record, and has the zero version again. Reads in several ledgers mind that: see [Absence].
//
// At most one attempt of an ID commits. An attempt that was refused once stays refused. If somebody asks for an unknown ID, the
// ledger records its abort before it answers. An outcome that was dropped is Forgotten, never aborted.
//
// A block's operations on variables observe what the blocks before it did, even if the replica that prepared them lacked that:
// the ledger keeps the recent deltas ([Config.Past]). The block runs again if these do not go back far enough, or if the type
// cannot tell what the operation would have been. The operations become deltas when the entry is applied, under the ledger's own
// [Actor]. The ledger keeps a delta until all silos that it waits for have logged it: those that have reported [Logged] once and
// have not [Left].
//
// All replicas come to the same results, the same [Ledger.Hash] and the same snapshot bytes, also those of the last release. So
// the text of a refusal, the limits in [Config], and which outcomes and devices are forgotten when, are all part of the format.
// A replica halts if its build cannot apply an entry, or if its [Store] fails ([Ledger.Halted]).
//
// # The parts of a ledger
//
// [Ledger] has the lock, gives each command to a part, and answers questions from the parts. Only the methods of a part change
// its fields. These parts decide blocks:
//
//	decider    the rules for blocks; the prepares, unsettled commits and tallies of blocks that span ledgers (spans)
//	outcomes   the clients, and what became of their blocks
//	states     the committed states, in memory or in the Store; their lists, derived rows and positions of deletions
//	variables  the ledger's own part of each variable; deltas that are new, owed to silos (outbox) or recent (past)
//	progress   the position, the hash and the format, and why the replica has halted
//	watchers   the functions and the Trail that hear of writes
//
// They know nothing of devices, quotas, erasure and regions. These parts have those, and use the parts above:
//
//	handIns           the rules for the changes of devices
//	devices           devices with their openings, receipts and tombstones
//	groups            which variables the groups of devices have changed together
//	usages            how much each owner's devices take
//	taps              deltas that are collected for a reader of receipts
//	eraser            the rules for Erase
//	deletedVariables  which variables are deleted
//	regions           which variables are global, the other regions, and the log that they read
//
// The first parts reach the others through four functions alone, the variableHooks. They say from which position a variable takes
// no operations and under which actor it is changed, and they hear of each delta and of the global deltas of each block. A test keeps
// it so. The quotas of clients have no state: [Ledger.Surplus] and [Ledger.Excess] read the outcomes, and return commands for a silo
// to append.
//
// # State that several files share
//
// For each client, outcomes keeps a horizon, and the outcomes (records) of sequences after it, from lowest to highest. Their number
// is records, bytes is the size of their replies, and touched is the position of the client's last entry. A keptOutcome says that
// attempt n has committed, or that all attempts up to n are aborted. N = [AllAttempts] aborts a block for good. [Confirm] raises the
// horizon, and [End] drops the client. A Confirm with UpTo 0 only touches the client, or has a ledger after ledger 0 admit its number.
//
// In spans, prepared has this ledger's votes as a participant. For each state that they have read, holds counts those prepares, and
// names the one that writes the state, if any. decided has this ledger's commits as a home, until they are settled. A command that a
// prepare is in the way of is answered [Held], and sent again. Only an answer with Result.Decided lets a participant commit.
//
// A device has its remembered openings, the oldest first, and a horizon: the latest birth among those that are forgotten. An opening
// has the time of its last hand-in (touched), whether peers may have seen its changes (shared), and what its receipts are charged to
// the owner's quota (bytes, and denied for those that began with a refusal). devices.all has the live devices, and devices.gone the
// gone ones. Times come from HandIn.Now. A believed time leaves out large jumps of that clock: see deviceTimes.
//
// While a hand-in is applied (pendingHandIn), answerOf gives each sequence a working copy of its receipt, and a Stop. Once Stop has
// a [Cause], no further change of that sequence is counted in this hand-in. Receipt.has says that a change is counted already,
// precedes that it is the next one, and advance counts it.
//
// The [Region] has an [Origin] for each origin that it knows. The ledger has applied the entries up to Number, and its log has those
// after Trimmed. Others has the linked regions, each with the vector that it has last reported (Has). Founded is false between a
// restore and the next [SetRegion]. Stage.Whole says that all pieces of a transfer are there, and are being joined.
//
// In a [Turnstile], turn has the running call, the calls nested in it, and the block that the turn counts for (holder). readers are
// plain calls, which belong to no block, that share the turn. lock is the attempt that has the lock. A zero [Holder] "is plain": as
// the lock it means free. queue waits for the turn, and lockQueue has the turn and waits for the lock. A waiter fits if the lock
// would let it run. a.before(b) says that a may wound b. An opener whose attempt was aborted yields its turn, and queues to get it back.
//
// A table is a map that can be captured. The capture, of type view, reads a frozen map (base) and the changes since (over).
// ownRecords are records of silos that the ledger writes by itself. Ledger.generation counts restores, so that code which has let go
// of the lock can tell that the parts were replaced. Errors of the [Store] are often ignored where they occur: the store remembers
// the first, and the ledger has halted from then on. progress.haltOn halts it for an [Unknown] error.
//
// Fields of the type mutations.Switch, such as those of faults, turn a safety check off in tests. In production On is always false.
//
// # Encodings
//
// Messages are Protocol Buffers. codegen/internal/formatc generates their codecs into format_gen.go, from the pb tags and the pb
// directives: putName and takeName for each message, and the methods and functions that the options append and decode name.
// wire.Sealed fills in the length of a field, for which one byte was reserved. meter.Grow is slices.Grow, and it and meter.Take
// count memory against a limit while a receiver decodes untrusted bytes on trial.
//
// # Goroutines and locks
//
// One goroutine calls [Ledger.Apply], [Ledger.Drain] and [Ledger.Restore]. Any goroutine may call the other methods. One
// read-write lock guards all parts, and a method that holds it for reading changes no part. The only exception is the index of
// recent deltas, which readers build on demand under era.mu. That lock, and those of [Rows] and the [Store], come after the
// ledger's. No method holds the locks of two ledgers at once. The functions of [Config], watchers and feeds run under the lock, so
// they must not use the ledger.
//
// A [Snapshot] captures the parts under the lock, and is written without it. A restore reads new parts without the lock, and then
// replaces all at once. Watchers, taps and the feed stay.
//
// [Block], [Turnstile], [Versions] and [Lines] have no locks: their hosts guard them.
//
// # What is where on disk
//
// A ledger with a [Store] keeps the application's states there, and the records of silos in memory. The store also has ordered
// [Rows]: the lists ([Lister]), the rows of indexes ([Derived]), the receipts of devices and the log of a region. A write changes
// the state and its rows together, so a [Ledger.Checkpoint] has all as of one moment. A [Ledger.Snapshot] has states, receipts and
// that log in one stream, but no lists: a restore makes those from the states. [AllStored] declares what backups, exports and
// erasures do with each record.
//
// # Several ledgers
//
// A cluster may divide the states of grains among ledgers 1 and up. Ledger 0 keeps all else, and gives out the client numbers.
// A [Router] makes them answer as one would. A block within one ledger is one entry there. Any other commits in two phases:
//
//  1. The home is ledger 0 if the block touches it, and otherwise the ledger of the first write. So ledger 0 holds no prepare.
//  2. Each other ledger logs a [Prepare], and votes to commit if the reads of its share are committed and current. Until the prepare
//     is finished, no other block writes what it has read, and loads and validations wait for what it writes.
//  3. The home logs the commit ([Conclude]), or an [Abort] after a vote against. Participants hear only what the home has logged
//     ([Finish]). These commands carry a [Sum] of the whole block, so an id that is used twice cannot commit a part of another block.
//  4. The router may die. So the leader of a participant asks the home about each old prepare, and the home logs an abort if it has
//     no commit. The home keeps a commit until all participants have finished it ([Settled]). [Recovery] does both.
//
// Reads in several ledgers are validated in two rounds ([Router.Validate]). A question about an outcome goes to all ledgers, because
// each attempt may have another home ([Router.Inquire]). Each ledger counts the blocks that it shares with each other ledger, which
// shows when ledgers start from copies of different ages ([Tally]). From format 8 on it also hashes them ([Ahead]).
//
// Ledger 0 also ends the client numbers. Every 10 seconds the other ledgers compare their clients with it.
//
// The router and the recovery are straight code that waits only in [Logs], so the simulator runs them as coroutines.
//
// # Changes of devices
//
// A device that is offline keeps its changes, and names each by its [Sequence] and a number. Any device of the same principal may
// [HandIn] a change, any number of times. The ledger applies it once, under its own actor, and keeps a [Receipt]: how many changes
// of the sequence it has counted, which it has refused, and what their dots have become. So no state on a silo contains the name of
// a device.
//
// The ledger tries all changes of a [Group] before it applies any, and counts nothing of a group that arrives in part. It remembers
// the latest groups of each variable ([Ties]). A device's changes have one order, and no change passes a group in it. That gives the
// causal order of SwiftCloud's transactions without a vector of dependencies.
//
// Once a day a hand-in looks at all devices, and forgets those that have changed nothing for [DeviceTime]. Later hand-ins replace
// their receipts by a [Tombstone], which tells a device that returns which of its changes were counted.
//
// The ledger decides almost nothing about quotas. Silos read the [Usage] at their replica, and keep what is too much out of the log.
//
// # Erasure
//
// A block deletes states. [Erase] takes out what no block can: a variable with its deltas, the chosen slot of a grain, kept replies,
// and the reasons of denials. A deleted variable stays deleted, and its receipts stay under a hash of its name.
//
// # Regions
//
// Linked clusters share their global variables with transactional causal consistency, as in Cure (Akkoorath et al., ICDCS 2016).
// Each cluster is a [Region], and its ledger 0 orders all that happens to global variables there. The link that carries entries
// between regions is in cluster/internal/region.
//
// An [Origin] is a region from its founding, or from a restore, to its next restore. It is also the actor of the region's dots. A
// backup has no origin, so no restored ledger can mint a dot twice. What one block does to global variables is one [GlobalEntry],
// with the next number of its origin. A [Vector] says how many entries of each origin a ledger has applied.
//
// The ledger logs each entry that it applies, its own and foreign ones. That order is causal. [Ledger.Export] gives another region
// the entries that it lacks, in this order, so the writes of a dead region are passed on. The [Import] names the entries that the
// sender has left out, and the receiver takes the Import only if it has them. The receiver applies each foreign entry within one
// entry of its own ledger, and publishes the deltas like those of a block. So checks of variables, and later operations, see no
// difference. An Import also says what its sender has. The log drops what all regions have, and its oldest
// entries when it is over its bound.
//
// A region that lacks a dropped entry gets states, in pieces ([Piece]):
//
//  1. The sender notes its vector, and reads each variable at some later time. So the states include that vector, and parts of
//     later entries.
//  2. It then sends the changes of all later entries, and its vector at their end ([Ledger.ExportRest]). The join of all pieces is
//     exactly the states at that vector.
//  3. The receiver stores the pieces, and goes on serving. When it has all, it joins one for each [Tidy], and then takes the vector.
//     Only in this step do global reads and writes wait ([Region.Serves]). The step needs no other region, so no two wait for each other.
//
// A deletion travels as the variable's tag. It takes the key and the deltas out of the log, and stands in place of each such
// delta from then on. So it wins over concurrent writes, and no region shows a block with that delta missing. The price is that a
// region may show a deletion before entries that came before it. [Purge] has all regions replace their files, and confirm that.
//
// An administrator may drop a global family ([SetRegion]). Each Import names the dropped families, so a region hears of a drop before
// any entry that lacks their changes. It takes no such change from then on, and deletes their variables, some for each Tidy.
//
// A ledger that starts from copies of directories gives its numbers out again, but in a new era ([HistoryKey]). Each ledger keeps
// the last eras of each origin, and compares them at every contact. The link stops if they differ, or if another region has more of
// this region's entries than it has itself.
//
// # Reasons
//
//   - The ledger, and not the build, says which variables are global ([SetRegion]). So all replicas decide a block, and refuse a
//     foreign entry, alike. A replica whose build cannot keep a delta halts.
//   - Pieces of states do not show before all are there. Otherwise a sender that dies midway would leave parts of blocks for good.
//   - Eras name the past of an origin, and not a chain of hashes. A short list of eras can judge any number, also one that has left
//     the log.
//   - A replica remembers deletions by their positions, in memory, and not by versions. So nothing is stored or divided among
//     ledgers, and a deletion does not fail the commit record of a block that concerns another state.
//   - Patches of states are made by code of our own. Every replica applies them for ever, so their format must not change with a
//     library. That code also bounds the size of the result.
//   - A commit record that meets a prepare is answered as held, and sent again. It does not wait in the log, so each entry has its
//     result when it is applied.
//   - No record says which ledger is the home of a block. Such a record in ledger 0 would cost every block an entry on every silo.
//   - Ledgers compare counts of shared blocks, not positions. A ledger that went back in time reaches the old position again with
//     other entries, but a difference of counts stays.
//   - The ledger keeps the counts of a forgotten device for good, up to 256 KiB. A device cannot tell that it is a copy, so only the
//     ledger knows which changes were never applied. The counts must fit into a message. Beyond that size the ledger drops them, and
//     notes that it does not know.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package commit
