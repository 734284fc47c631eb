// Package view, which is internal, implements cluster membership: which silos exist, which slots each silo may serve, and how the
// silos agree on both. It consists of pure functions and plain state machines. Nothing here does I/O, reads a clock or starts a
// goroutine. It is an engine, and not for applications: see docs/stability.md.
//
// # Terms
//
//   - view: one numbered version of the membership, a [Table].
//   - store: a silo's data directory, identified by a [SiloID]. A [Run] is one incarnation of a store.
//   - member number: a small integer that identifies one incarnation in a table.
//   - kind: a type of grain, an operator or a process.
//   - pool: a set of kinds that are hosted by the same members. They share one array of slots.
//   - row, [Place]: the table entry for one slot of one pool, and the address of that entry.
//   - holder, target: the member that may serve a slot now, and the member that should hold it.
//   - token: a slot's fencing token. A [Grant] is a slot with its token.
//   - to seal, to drain, to release: to stop starting turns in a slot, to wait for its running turns to end, and to record in the
//     log that the slot is free.
//   - renewal timestamp (Renewal.Mark): the reading of a silo's clock when it requested a lease renewal. It identifies the renewal.
//   - metadata entry: a name-value pair in Member.Versions. A member advertises its format, zone and other settings in such
//     entries, because older builds pass unknown entries on unchanged.
//   - [Keeper]: the membership state machine of one silo. [Table.Keepers] is unrelated: it lists the members that store
//     variables.
//   - [Standing]: a snapshot of what one silo may serve now.
//   - [Gather]: the command that co-locates grains with the leader of their ledger.
//   - grouping: the rule that co-locates the grains of one tenant (//grain:group).
//   - [Electorate], [Roster]: the policies that choose the Raft voters. The Electorate covers the logs that are replicated on all
//     silos, and a Roster covers one additional ledger.
//   - host: the code that drives these state machines, package cluster/silo/internal/membership. In a second sense, a member
//     hosts a kind if it can run that kind, and such members are the kind's hosts.
//   - voter, server: a voting replica of a Raft log, and any replica ([Server]). A [Vote] is unrelated: it is a Detector's report
//     that a member is dead.
//   - ledger: a Raft log with transactional state. Ledger 0 is on all silos. Additional ledgers shard the slots ([Ledgers]).
//   - leader zone: the zone in which the silos are configured to have the leaders of the logs ([Table.LeaderZone]).
//   - weight: mix(seedOf(id), x), a hash of a store together with a slot, a ledger or a variable. In rendezvous hashing the store
//     with the highest weight wins.
//   - format: the version of the data that a build writes ([Format]). Release 0.5 has format 7.
//   - hooks, faults: switches with which tests disable a safety check. Their On method returns false in a normal build.
//   - [Table.Staying]: the silos that are joining or active. The input [Stay] is unrelated: it keeps a leaving silo a member.
//   - departed: a silo that has handed its variables over, and has been away for longer than a restart takes ([Absence]).
//   - permanently down: a store that will never come back, because it was expelled or has been silent for too long. The API calls
//     it gone.
//   - raised token: a fencing token that grew because two pools merged, while the slot kept its holder (pools_raised_tokens.go).
//   - leader: the leader of the membership log, unless another log is named.
//
// # What a table holds
//
// Table.Members has the newest incarnation of each store, sorted by ID. An incarnation goes through these states:
//
//	Joining   after its Join. It renews its lease, and holds no slots.
//	Active    after its Ready. Only an active member that hosts a kind becomes the target of its slots (Member.canTake).
//	Leaving   after its Leave. It serves its slots until it has released them.
//	Dead      after its Left, or a Remove in any state. It holds nothing, and stays listed for a while.
//
// Alive means not Dead. Member.Since is the view in which the member entered its state. Member.Voter reports whether its store
// votes in the membership log, which the store may do even while the incarnation is dead.
//
// Table.pools holds the pools, each with an id, its kinds, and [Slots] rows. A row holds the token and the member numbers of the holder
// and the target, where 0 means none. All kinds of a pool have the same hosts, so the code checks only kinds[0]. A pool gets a
// new id when it is split or merged. Tables are immutable, and share the members, pools and rows that have not changed.
//
// Table.index derives the other fields: kinds maps each kind to its pool, and memberNumbers maps the number of each live member to its
// index in Members. storageMembers lists the members that store variables. In a zoned view, storageByZone groups those members by
// zone.
//
// # Views, leases and slots
//
// The silos of a cluster share one replicated log, the membership log. Its entries are [Command]s, from which the [Registry]
// derives numbered versions of the membership. This package calls such a version a view; it is unrelated to dataflow views. Each
// view is a [Table], which lists the members and the holder of each slot.
//
// The key space of a kind is divided into [Slots] slots. Each slot has a holder, a target, and a fencing token, which is the
// number of the view in which the holder acquired the slot. Every node locates a grain in its own copy of the table, without a
// remote lookup. Only one activation of a grain has effects at a time. This guarantee rests on four rules:
//
//   - The holder of a slot changes only when the log records that holder's own [Release] or its removal.
//   - A silo serves only while its [Lease] is valid. The lease lasts 2.5 s from the moment when the silo requested it, and takes
//     effect once the renewal is in the log.
//   - The leader proposes a removal 1.1 lease periods after the last renewal that it knows of. The removal has no effect if the
//     log contains a later renewal by that silo. So the next holder acquires the slots only after the previous holder's lease has
//     expired, whatever happens to messages and leaders. Only an incarnation whose process is proven dead is removed sooner: see
//     [OutlivedVersion]. A member with a longer lease advertises it: see [DistantVersion]. A new leader may count from the moment
//     when it applied the last renewal as a follower: see lead_renewal_ages.go.
//   - Tokens are sent with calls, replies and writes, and a [Fence] rejects the tokens of superseded activations, so a late
//     message has no effect.
//
// A slot stays with its holder until a log entry changes that. Its target is computed by rendezvous hashing with bounded loads
// (see placement.go), and a handover takes three steps: the holder seals the slot, the holder releases it, and the target serves it.
// The slots of kinds that only some silos host are distributed among those silos: see Table. A [Planner] may change the targets
// of slots according to their load, and [Gather] keeps the slots of some kinds on the leaders of their ledgers.
//
// # How a host drives the state machines
//
// A silo runs five state machines, in the style of package machine, under one lock or on one goroutine:
//
//	Registry   the log's state machine: consensus.FSM's Apply, Snapshot and Restore call Apply, Snapshot
//	           and Restore; the result of Apply (after Restore: of Current) is passed to the other four
//	Keeper     on every silo: joins, renews the lease, acquires and releases slots
//	Detector   on every silo: the failure detector, which probes the silo's neighbours
//	Lead       on the leader of the log, one per term
//	RenewalAges
//	           on every silo: records when it applied each renewal, for a Lead that it may create later
//
// The inputs, and where they come from:
//
//	Tick       every 50 ms, to all four
//	Applied    each entry that the registry has applied, in order, to all four
//	Heard      to the Keeper: another silo, in a probe for example, mentioned a view that is newer than the Table
//	Started    to the Keeper: the host is ready to serve, and its log has caught up
//	WoundDown  to the Keeper: rows of a WindDown can be sealed
//	Drained    to the Keeper: rows of a Seal have no running turns left
//	Stop       to the Keeper: SIGTERM
//	Probed     to the Detector: a probe arrived, see DecodeProbe
//	Asked      to the Lead: an Ask arrived from any silo, including this one, see DecodeCommands
//	Vote       to the Lead: a Verdict arrived from any silo, including this one, see DecodeVote
//	Expel      to the Lead: an administrator wants to remove a silo that cannot be told to stop
//	Unreachable  to the Lead: most voters are running, but their messages do not arrive
//
// The effects, and how the host handles them:
//
//	Ask        send the command to the leader of the log immediately, because a lease counts from its request.
//	           A recipient that is not the leader drops the command, and the Keeper retries
//	SendProbe  send the probe on a connection where it cannot queue behind larger messages
//	Verdict    send the vote to the leader
//	Propose    submit EncodeCommands(commands...) to the log without waiting: either the result appears in
//	           Applied, or the commands are proposed again
//	Serving    the silo is active
//	Gained     the silo holds these rows from now on, and may prefetch their state
//	WindDown   no new background work starts in these rows: wait for the running work (keeper_winddown.go)
//	Seal       no new turn starts in these rows (Standing enforces this): answer queued calls with the
//	           Refusal, save or hand over each grain when its turn ends, then send Drained
//	Ended      drop every activation; if the silo was removed, start again with a new incarnation
//
// The host creates a Lead when it has gained leadership and applied all earlier entries (consensus.Group.IsLeader;
// Leadership.Term identifies the term), and discards the Lead when it loses leadership. A silo that has no view yet, because it
// is not in the log's configuration, sends its Join to any silo, which forwards it to the leader.
//
// After each Step of the Keeper, the host publishes the Keeper's [Standing] in an atomic pointer. Any goroutine can check calls,
// turns and replies against it, with Activate, Begin, Resume, Reply and Forward. The clock that drives all of this must keep
// counting while the machine is suspended (CLOCK_BOOTTIME on Linux).
//
// The leader also periodically asks the [Electorate] which silos should vote, and changes the log's configuration one server at a
// time.
//
// # Slots
//
// Without load balancing, each of n silos should hold ⌊4096/n⌋ slots or one more. Slots move only as far as is needed to reach
// that distribution.
//
// Kinds that not every silo hosts have their own table of slots, a pool. The alternative would be to search from a slot's holder
// for the next silo that hosts the kind, but that search could give different results in two views, and then two silos could
// serve the same grain. When the last silo gains a kind, the kind's pool merges with the pool of the other kinds, which raises
// fencing tokens. The affected slots are sealed too, and return to the same holder (pools_raised_tokens.go). A silo that lacks the label in a
// kind's //grain:place directive does not host the kind, so such kinds also have their own pools (placement_labels.go).
//
// Kinds with //grain:place ledger have pools whose slots go to the silo that should lead their ledger (placement_with_ledger.go). A single
// computation chooses that silo for both the slots and the leadership, so the two cannot keep following each other from silo to
// silo. With one ledger, the choice does not change as long as that silo serves.
//
// No new turn begins in a sealed slot, with one exception. While turns are still running in the slot, a call is admitted if its
// transaction is older than a transaction that was opened there, so that both transactions can finish. A silo does not route a
// transaction that involves a kind unknown to it, because it would not know how that kind is placed (placement_grouping.go).
//
// # Removal
//
// Each silo renews its lease and probes a neighbour every 500 ms, and monitors three neighbours. A silo that its neighbours
// report dead is removed after 1.1 lease periods, and a silo that merely stops renewing is removed after two. The next
// incarnation of a silo waits for the removal of the previous one, because the previous process may only be paused, and the
// directory may be a copy. It does not wait if it can prove that the previous one is dead. An incarnation with such a proof
// repeats its Join every 50 ms, whereas other silos repeat it every 300 ms. A joining silo does not wait for a tick between its
// steps.
//
// A dead voter loses its vote first. Its store is removed from the logs only later, because that removal is permanent and most
// silos that die are restarted. The store is removed at an administrator's request, or after an hour of silence
// (silo.Config.Forget). Until then it keeps its vote, unless another store replaces it, or the log tolerates more failures
// without that vote.
//
// A silo counts as departed when it has handed its variables over and stayed away for five minutes. It then loses its vote,
// provided that three voters remain. The leader records the progress of both timeouts in the log ([Absent]), so an election does
// not restart them.
//
// A silo without a disk has no vote in any log while a silo with a disk is alive or votes: see voters_diskless.go.
//
// # Zones
//
// A view is zoned if all live or voting members support zones, and at least one of them names a zone. A silo without a zone
// counts as a zone of its own. If all such silos counted as one zone, the first silo to name a zone would get a replica of
// everything. Ledgers are bootstrapped without regard to zones, and their replicas move afterwards.
//
// A lost zone keeps one vote. Variables are stored on voters, so no variable is copied while the zone is down. The cost is that
// only four of five voters are alive until the zone returns or is removed. Two live voters out of three would tolerate no further
// failure, so with three voters another silo may take over the vote after 30 seconds.
//
// If five voters cannot be spread evenly over the zones, there are three. With zones of 4, 1 and 1 silos, five voters would
// survive the loss of two silos, but not the loss of the large zone.
//
// # Load balancing
//
//  1. Silos count the calls per kind and slot. A round ends when one silo has counted tuning.Values.BalanceCalls calls, and the
//     leader then collects the counts of all silos.
//  2. The [Planner] looks for the lowest limit that all silos can stay under. It places the hottest slots first, and leaves a
//     slot where it is unless its silo is overloaded. The busiest silo must lose tuning.Values.BalanceGain percent of its calls,
//     and more than three standard deviations of its count.
//  3. The holders delay new calls to the chosen slots until the running turns have ended. If a turn keeps running, the leader
//     abandons the plan. The holders do not seal the slots yet, because a sealed slot cannot be reopened.
//  4. One entry, a [Steer], gives the slots new targets. It has no effect if the view has changed since the plan was made, and it
//     adds nothing to the table that clients read.
//  5. The holders seal and release the slots, as for any other move.
//
// # Relocation driven by transactions
//
// A [Relocate] places whole kinds with their ledgers, or spreads them over the silos again. Unlike a Steer, it is recorded in the
// table, and survives membership changes. Package cluster/silo/internal/attract decides when to relocate.
//
// # Older releases
//
// A silo of a release before 0.5 is refused in the handshake instead of by the leader, because such a silo could vote, become the
// leader and admit itself. The membership does not show which silos are running, because it still lists them after all silos have
// stopped. The check is in cluster/silo/internal/identity.
package view
