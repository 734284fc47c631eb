// Package view, which is internal, has the membership: which silos exist, which slots each may serve, and how they
// agree on that. It has pure functions and plain state machines. Nothing here does I/O, reads a clock or starts a
// goroutine.
// It is an engine, and not for applications: see docs/stability.md.
//
// # Terms
//
//   - view: one numbered version of the membership, a [Table].
//   - store: a silo's data directory, named by a [SiloID]. A [Run] is one incarnation of it.
//   - seat: a small number that stands for one incarnation in a table.
//   - kind: a type of grain, an operator or a process.
//   - pool: the kinds that the same members host. They share one array of slots.
//   - row, [Place]: the entry of one slot of one pool, and its address.
//   - holder, target: the member that may serve a slot now, and the one that is to get it.
//   - token: a slot's fencing token. A [Grant] is a slot with its token.
//   - to seal, to drain, to release: to start no more turns in a slot, to let its turns end, and to log that it is free.
//   - mark: the reading of a silo's clock when it asked for its lease. It identifies the renewal.
//   - version: a name and a value in Member.Versions. A member shows its format, zone and other settings that way, because
//     older builds pass unknown versions on unchanged.
//   - [Keeper]: the state machine of one silo. [Table.Keepers] are something else: the members that store variables.
//   - [Standing]: what one silo may serve now.
//   - [Gather], gathering: placing grains on the silo that leads their ledger.
//   - grouping: the rule that co-locates the grains of one tenant (//grain:group).
//   - [Electorate], [Roster]: the rules for who votes in the logs that all silos have, and in each further ledger.
//   - host: the code that drives these machines, package cluster/silo/internal/membership. But a member that hosts a kind
//     is one that can run it, and such members are the kind's hosts.
//   - voter, server: a replica of a Raft log with a vote, and any replica ([Server]). A [Vote] is something else: a
//     Detector's opinion that a member is dead.
//   - ledger: a Raft log with transactional state. Ledger 0 is on all silos. Further ledgers divide the slots ([Ledgers]).
//   - leaders' zone: the zone in which the silos are configured to have the leaders of the logs ([Table.LeaderZone]).
//   - weight: mix(seedOf(id), x), a hash of a store and a slot, a ledger or a variable. In rendezvous hashing the store
//     with the highest weight wins.
//   - format: the version of what a build writes ([Format]). Release 0.5 has format 7.
//   - hooks, faults: switches with which tests turn a safety check off. On is false in a normal build.
//
// # What a table holds
//
// Table.Members has the newest incarnation of each store, sorted by ID. An incarnation goes through these states:
//
//	Joining   after its Join. It renews its lease, and holds no slots.
//	Active    after its Ready. Only an active member that hosts a kind becomes the target of its slots (Member.takes).
//	Leaving   after its Leave. It serves its slots until it has released them.
//	Dead      after its Left, or a Remove in any state. It holds nothing, and stays listed for a while.
//
// Alive means not Dead. Member.Since is the view in which the member got its state. Member.Voter says that its store votes
// in the membership log, which it may do while the incarnation is dead.
//
// Table.pools has the pools, each with an id, its kinds, and [Slots] rows. A row has the seats of holder and target, 0 for
// nobody, and the token. All kinds of a pool have the same hosts, so the code asks about kinds[0] only. A pool gets a new
// id when it is split or merged. Tables are immutable, and share the members, pools and rows that have not changed.
//
// Table.index derives the rest: kinds has the pool of each kind, and seats the index in Members of each living seat. keep
// lists the members that store variables. In a zoned view, zoneKeepers divides these by zone.
//
// # Views, leases and slots
//
// The silos of a cluster share one replicated log, the membership log. Its entries are [Command]s, and the
// [Registry] makes numbered versions of the membership from them. In this package, such a version is a view, which has
// nothing to do with dataflow. Each is a [Table]: the members, and who holds each slot.
//
// The key space of a kind is [Slots] slots. Each has a holder, a target, and a fencing token: the number of
// the view in which the holder acquired it. Every node finds a grain in its own copy of the table, without asking.
// Only one activation of a grain has effects at a time. That rests on four things:
//
//   - The holder of a slot changes only by its own logged [Release] or by its logged removal.
//   - A silo serves only under its [Lease], which runs for 2.5 s from the moment when the silo asked for
//     it, and which it has when the log has its renewal.
//   - The leader proposes a removal 1.1 leases after the last renewal that it knows. The removal is void
//     if the log has a later renewal of that silo. So whoever acquires the slots
//     does so after the lease of their last holder has run out, whatever became of messages and leaders.
//     Only an incarnation whose process is proven dead is removed sooner: see [OutlivedVersion].
//     A member with a longer lease shows it: see [DistantVersion]. A new leader may count from the moment when it applied
//     that renewal as a follower: see renewal_ages.go.
//   - Tokens travel with calls, replies and writes, and a [Fence] refuses those of activations that have
//     successors: a late message does nothing.
//
// A slot stays with its holder until the log says otherwise. Its target is computed (rendezvous hashing with bounded loads, see
// place.go), and the holder hands over in three steps: sealed, released, served at the target. Kinds that
// only some silos host are dealt out among those: see Table. A [Planner] may give slots other targets by their load,
// and [Gather] keeps the slots of some kinds where their ledgers lead.
//
// # How a host drives this
//
// A silo runs five machines under one lock or on one goroutine, in the form of package machine:
//
//	Registry   the log's state machine: consensus.FSM's Apply, Snapshot and Restore call Apply, Snapshot
//	           and Restore; what Apply returns (after Restore: Current) goes into the other four
//	Keeper     every silo: joins, renews, takes and gives slots
//	Detector   every silo: watches its neighbours
//	Lead       the leader of the log, one for each term
//	RenewalAges
//	           every silo: notes when it applied each renewal, for a Lead that it may make later
//
// What comes in, and where it comes from:
//
//	Tick       every 50 ms, to all four
//	Applied    each entry that the registry has applied, in order, to all four
//	Heard      to the Keeper: another silo, in a probe for example, named a view whose number is greater than the Table's
//	Started    to the Keeper: the host is ready to serve, its log is caught up
//	WoundDown  to the Keeper: rows of a WindDown can be sealed
//	Drained    to the Keeper: rows of a Seal have no turn left
//	Stop       to the Keeper: SIGTERM
//	Probed     to the Detector: a probe arrived, see DecodeProbe
//	Asked      to the Lead: another silo's Ask (its own too) arrived, see DecodeCommands
//	Vote       to the Lead: another silo's Verdict (its own too) arrived, see DecodeVote
//	Expel      to the Lead: an administrator wants a silo removed that cannot be told to stop
//	Unreachable  to the Lead: most voters are running, but their messages do not arrive
//
// What goes out, and what the host does about it:
//
//	Ask        send the command to the leader of the log, at once: a renewal is as old as its mark. Who
//	           gets one and does not lead drops it; the Keeper asks again
//	SendProbe  send the probe, on a connection where nothing larger is in its way
//	Verdict    send the vote to the leader
//	Propose    submit EncodeCommands(commands...) to the log and forget it: what becomes of it is seen in
//	           Applied, or is proposed again
//	Serving    the silo is active
//	Gained     rows are held from now on; state may be fetched ahead
//	WindDown   no background work starts there any more: wait for that which runs (winddown.go)
//	Seal       no turn starts there any more (Standing sees to that): answer what is queued with the
//	           Refusal, save or hand over each grain when its turn ends, then say Drained
//	Ended      drop every activation; if removed, start again with a new incarnation
//
// A Lead is made when leadership is gained and everything before it is applied (consensus.Group.IsLeader;
// Leadership.Term names the term), and dropped when it is lost. A silo that has no view yet, because it is not in
// the log's configuration, sends its Join to any silo, which passes it on to the leader.
//
// After each Step of the Keeper the host publishes its [Standing] in an atomic pointer; calls, turns and
// replies are checked there, on any goroutine: Activate, Begin, Resume, Reply, Forward. The clock of all of
// this must count suspension (CLOCK_BOOTTIME on Linux).
//
// The leader also asks the [Electorate] now and then who is to vote, and changes the log's configuration,
// one server at a time.
//
// # Slots
//
// Without moves by load, each of n silos is to hold ⌊4096/n⌋ slots or one more. Only what has to move for that moves.
//
// Kinds that not every silo hosts have a table of slots of their own, a pool. To walk on from a slot's holder to the next
// silo that hosts the kind would end differently in two views, and both silos could serve. When the last silo gains a
// kind, its pool merges with that of the others, which raises fencing tokens. Those slots are sealed too, and return to
// the same holder (raised.go). A silo without the label of //grain:place does not host the kind, so such kinds have pools
// too (labels.go).
//
// Kinds with //grain:place ledger have pools whose slots go to the silo that is to lead their ledger (gather.go). One
// computation chooses that silo for both, so grains and leadership cannot chase each other. With one ledger, that silo
// stays as long as it serves.
//
// No new turn begins in a sealed slot, with one exception. While turns are left there, the call of a block that is older
// than a block opened there is let in, so that both can end. A silo routes no block over a kind that it has not heard of,
// because it would not know how that kind is placed (grouping.go).
//
// # Removal
//
// Each silo renews its lease and probes a neighbour every 500 ms, and watches three neighbours. A silo that its
// neighbours find dead is removed after 1.1 leases, and one that only stops renewing after two. The next incarnation of a
// silo waits for the removal of the previous one, unless it proves that one dead: the previous one may only be paused,
// and the directory may be a copy. With such a proof it asks to join every 50 ms, where other silos ask every 300. A silo
// that joins waits for no tick between its steps.
//
// A dead voter loses its vote first, and its store is removed from the logs later, because that is final and most silos
// that die are started again. The store is removed when an administrator says so, or after an hour of silence
// (silo.Config.Forget). Until then it keeps its vote, unless another store replaces it, or the log survives more failures
// without that vote.
//
// A silo that has handed its variables over and stays away for five minutes has departed. It then loses its vote, provided
// that three voters remain. The leader records both times in the log ([Absent]), so an election does not restart them.
//
// A silo without a disk has no vote in any log while a silo with a disk lives or votes: see diskless.go.
//
// # Zones
//
// A view is zoned if all members that live or vote know zones, and one names a zone. A silo without a zone is a zone of
// its own. If all such silos were one zone, the first silo that names a zone would get a replica of everything. Ledgers
// are founded without regard to zones, and move afterwards.
//
// A lost zone keeps one vote. Variables are kept on voters, so none is copied while the zone is away. The price: four of
// five voters live, until the zone returns or is removed. Two of three would survive no further failure, so with three
// voters another silo may take the vote after 30 seconds.
//
// Three silos vote where five cannot be spread. With zones of 4, 1 and 1 silos, five voters would survive the loss of two
// silos, but not that of the large zone.
//
// # Moves by load
//
//  1. Silos count the calls of each kind and slot. A round ends when one has counted tuning.Values.BalanceCalls, and the
//     leader then takes the counts of all.
//  2. The [Planner] looks for the lowest limit that all silos can stay under. It places the hottest slots first, and
//     leaves a slot where it is unless that silo has too much. The busiest silo must lose tuning.Values.BalanceGain
//     percent of its calls, and more than three standard deviations of its count.
//  3. The holders hold back new calls in those slots, until the running turns have ended. If a turn goes on, the leader
//     gives the plan up. They do not seal the slots yet, because a sealed slot cannot be opened again.
//  4. One entry, a [Steer], gives the slots new targets. It is void if the view has changed since the plan, and adds
//     nothing to the table that clients read.
//  5. The holders seal and release the slots, as for any other move.
//
// # Moves by transactions
//
// A [Relocate] places whole kinds with their ledgers, or spreads them again. Unlike a Steer, it is recorded in the table, and
// outlasts changes of the members. Package cluster/silo/internal/attract decides it.
//
// # Older releases
//
// A silo of a release before 0.5 is refused in the handshake, and not by the leader: it could vote, and as the
// leader let itself in. The membership cannot say who runs, because after a stop of all silos it still lists them.
// The check is in cluster/silo/internal/identity.
package view
