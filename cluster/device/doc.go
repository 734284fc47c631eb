// Package device, which is internal, is the state machine of an edge node: what it holds, the changes that it has made,
// and how both travel to silos and peers. It has no I/O, clock or goroutine. Package edge drives it over a store and
// sessions, and a seeded simulator drives it in tests.
// It is an engine, and not for applications: see docs/stability.md.
//
// The host calls a [Machine] and its [Friends] from any goroutine, but under one lock of its own. The package has no locks. After
// each call the host takes the [Effects]: records to write, and messages to send.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The principal is the user who is logged in. The ledger applies the changes of devices. A session is one
//     connection to a silo.
//   - A variable has a kind and a key. Its lattice is its type, and Join merges its deltas.
//   - A change is one operation on one variable. To hand it in is to send it to the ledger.
//   - A dot is an actor and a counter. It names one addition or write within a variable. A [crdt.Run] is consecutive dots.
//   - The store is the device's database. records.go lists its records.
//   - The base of a variable is its state as the silos have it. Its log is the changes that the base lacks, in causal order. The
//     device shows the base joined with the effects of the log.
//   - A novelty is the part of a delta that was new to a state.
//   - An opening ([commit.Opening]) is a random name for the changes of a device, new each time the store is opened. A sequence is
//     the changes of one opening to one variable. They are numbered.
//   - A receipt is what the ledger keeps of a sequence: how many changes it has counted, which of them it has refused, and which of
//     its own dots their dots have become.
//   - A draft is a change that waits for the store. An entry is a change with all that the device knows of it. Its position orders
//     it in the store, and its turn orders it among the entries of all logs. A position of the ledger is an index of its log.
//   - A change is exposed when the ledger may have applied it without this device's knowledge: it was sent, it was loaded, or it
//     came from a peer.
//   - A delta of the silo is staged until the device knows which changes of the log it contains. Then the variable settles: the
//     delta joins the base, and those changes leave the log.
//   - The cut ([Cut]) is the position of the ledger up to which all bases have all groups.
//   - A mark ([Mark]) names a state of the cluster that the device has seen.
//   - A hand-back is a change that waits to be given again to a cluster that has lost it.
//   - The host is the code that drives a Machine. A step is one call by the host, with the Take after it. A tick is [TickTime].
//   - The ledger has counted a change when it has applied it, or has recorded its refusal.
//   - An operation observes the dots that it removes or replaces. A dot has the name of its opening until the ledger gives it one
//     of its own (names.go).
//   - A first copy is a base that arrives while the device has none. A variable is barred while the silos refuse it.
//   - A range is the variables whose keys have a prefix that the device holds. A kind is grouped if any group has changed it.
//   - A variable that the silo has postponed is paused until the next try, and parked while its changes stay out of the queue.
//   - A void change has no effect. It keeps the numbers of its sequence consecutive.
//   - A sequence is forked if a clone of the running device has used the same numbers for other changes.
//   - An era is a period in which the ledger has not gone back in time, as it does when it is restored from a backup.
//   - A store starts over when it gives up all its bases and logs, because it has met another cluster or principal, or a cluster
//     that has gone back in time (startover.go). A leftover ([Leftover]) is a state that it sets aside then.
//
// # The records that most files use
//
// variable.go declares variable and entry, and records.go declares meta. These are the fields that most conditions turn on.
//
// A variable, v, gets its base like this:
//
//  1. asked: the device is to hold it. reason says whether by Hold, or only because it was read.
//  2. stale: a fetch is needed. fetch is the number of the one under way. With neither, a connected silo sends every delta of v: it
//     follows v (session.follows).
//  3. staged and early have the silo's deltas, and answered has the receipts, that the base lacks. early is the older part of
//     the deltas (bases.settlePart). arrived says that a fetch has ended, and that v has not settled since.
//  4. complete: the base is whole, so v can be read. receipts are those of the base, and confirmed is when a silo last allowed v.
//
// waits is why the silo has postponed v, and denied is why it has refused v. lattice is nil if this build lacks the kind. shown
// caches what the application sees, and rebuild drops that cache. ofFriends counts the changes of friends that v shows.
// v.inDoubt(true) says that the log has an exposed change without an answer. With false it looks only at changes of peers.
//
// An entry, e, embeds a [commit.Change]. Number counts from 1 in its sequence. Its own dots are After+1 to Last, so it has none if
// the two are equal. Sum is a hash of its operation and of Previous, which is the Sum of the change before it. The flags are:
//
//	own      this store has made it, and no peer
//	done     the ledger has answered; Refusal is 0 if it has applied the change
//	applied  done without a refusal, and that answer is stored
//	hidden   it is not shown, because it or its group is known to be refused
//	left     it has left its log
//
// In a receipt, Count is the last number that the ledger has counted, and Dots is the last dot of those changes. Became passes on
// the ledger's names of the applied dots of a run. Its error says that some have no name, which most callers expect.
// [commit.Actor] is the actor of the ledger's dots.
//
// In meta, cut is the cut of the bases and grouped is the grouped kinds. reach is the position of the last group that friends have
// brought beyond the cut. contact is the time of the last contact with a silo. ahead says that the cluster has lost something
// that this store has seen.
//
// # A change
//
//  1. [Machine.Make] numbers it. When the host has stored it, it joins its log and shows.
//  2. The device hands it in. The silo checks rules, hooks and quotas, and makes the hand-in one entry of the ledger.
//  3. The ledger applies it under its own identity, unless the receipt counts it already. So a device, a copy of its store and its
//     peers may all hand in the same change. No silo joins a state of a device.
//  4. The answer has the receipt and the deltas, and the variable settles.
//
// An operation may have observed an earlier change under the name of that change's opening. [crdt.Naming] translates such names by the
// receipts.
//
// A silo keeps no copy of what devices hold. A device sends a digest of each base, and a replica answers with what the base lacks. The
// replica then passes every novelty on, or tells a device that lags to compare again.
//
// # Parts
//
// Each part of a Machine has fields that only its own methods change. A part calls only parts that are listed before it, except that
// bases has peerInput read an inbox. The first five are in env, which all others embed.
//
//	outbox         outbox.go        the effects of this step
//	metaRecord     records.go       the record of the device as a whole; each of its fields belongs to one part
//	clock          clock.go         the corrected time, and the ticks; for timestamps of writes see dates.go
//	variableTable  table.go         the variables, and their records
//	session        session.go       whether there is a silo, and whether it answers
//	openings       opening.go       the current opening, and the ends of its sequences
//	groupOrder     group_order.go   the groups in the logs
//	queue          queue.go         the order of hand-ins, and the parked variables
//	changeLogs     logs.go          drafts, positions, turns, and the counts of what waits
//	refusals       refused.go       refused changes
//	acknowledged   acknowledged.go  changes that are kept after their answer
//	ageing         age.go           new names for changes that the ledger has forgotten
//	fetcher        fetch.go         fetches that wait or are under way
//	ranges         prefix.go        the prefixes that are held
//	cuts           cut.go           the silo's cut, and whether the bases can follow it
//	display        display.go       what each variable shows
//	leftoverList   leftover.go      what the store had when it started over
//	history        past.go          cluster, principal and marks
//	peerSet        peers.go         the peers, and what they are sent
//	bases          bases.go         staging and settling
//	holds          hold.go          which variables are held; outdated.go asks again after a refusal
//	peerInput      peers_input.go   what peers have sent
//	handBack       handback.go      hand-backs
//	handIns        handin.go        the hand-in that is under way, and the pace
//
// The parts pass each other records of the types variable, entry and peer, and several parts change those. Machine itself makes
// changes (change.go, group.go), and passes each input to the parts that it concerns (machine.go, silo.go).
//
// # Why it is safe
//
//   - A change is shown and sent only when it is stored.
//   - A change leaves the log in the same write that adds it to the base. So it shows once.
//   - What a silo sends of a variable with exposed changes may contain them. It is staged until their receipts have come, or until
//     an answer shows that the ledger lacks them (bases.settlePart).
//   - What a fetch has staged is stored, so after a restart the device fetches only the rest (pieces.go).
//   - An answer is stored when it comes, so the device does not hand that change in again after a restart.
//   - A change gets another name only if the ledger has not applied it under the first, and never will (age.go).
//   - A change that waits holds up only later changes of its own variable, unless a group follows it (queue.go, group_order.go).
//   - The changes of a group are stored, shown, sent and taken back together (group.go). The ledger counts nothing of a group that
//     arrives in part. All changes of a device have one order, in which a group is a barrier. That gives causal order without a
//     vector of dependencies.
//   - The bases have all of an applied group, or none of it (cut.go).
//   - A change that is refused stays until the application dismisses it, or makes it again.
//   - Nothing is exchanged with a cluster that lacks what the device has seen (past.go), until the device has started over.
//
// The type faults switches such checks off, so that tests can prove that the simulator notices. Outside those tests,
// config.faults.x.On() is false, and judge.Passes(check, ok) is just ok.
//
// # Reasons
//
//   - A device numbers its changes for each variable. So a variable that the silos do not take yet holds up no other.
//   - No change passes a group. The group must follow all that its author saw, and a rule may allow a later change only
//     because of the group. The price: behind a group, one variable that waits holds up all.
//   - A device moves all its copies from one position of the ledger to the next, because it must show a group whole. To
//     note for each variable which others its groups have changed would hold up less, but would grow with the data.
//   - Only the application makes a refused change again, because a refusal must stay true.
//   - Only its author gives up a change of an unknown variable. A device cannot tell whether a peer's build is older or
//     newer than its own. The silo refuses such a change if no silo has the variable, and either all silos once had it, or the
//     author has dropped it. The ledger counts that refusal like any other, so copies and peers learn of it.
//
// # Peers
//
// Peers are devices of the same principal. They exchange bases with their receipts, and then logs: a log alone could remove an element
// whose addition arrives later. While a silo answers, a device keeps its changes from its peers, and lets theirs wait for the hand-in
// that is under way. Otherwise there could always be an exposed change, and the base would never move.
//
// Changes travel along trees, one for each opening (trees.go). Bases go over every link, because a change must not arrive
// before the base that its maker saw.
//
// A base may contain a change whose receipt neither peer has. If one of them still has that change in its log, a counter
// shows it twice until the next hand-in. What silos store stays right.
//
// # Friends
//
// Friends are devices of other principals, and are not trusted: see [Friends]. Package friend has their messages and checks.
//
//   - A grant is a silo's signed permission to read or write a scope, which is a variable or a prefix.
//   - A statement is a state of a variable with its receipts, signed by a silo. A base is accounted while its statement counts all
//     changes that it contains.
//   - A unit is one change or one group, which its author signs as a whole. Its needs are the waiting changes that it depends on.
//   - An alias stands for an opening among friends, and a tag stands for a variable.
//   - The layer of a variable is the changes of friends that its statement does not count yet.
//   - A sweep drops the units that no longer wait, and rebuilds the layers.
//   - The bulletin is the silos' signed list of revocations. An inventory tells a friend what the device has already.
//   - A series is the statements that a friend sends together. A tie names another variable that a group has changed together with
//     the variable of a statement.
//   - A unit overreaches if it has observed dots that its needs do not cover, and that the ledger has applied. Its author could
//     otherwise remove in advance what others add later (friends_needs.go).
//   - To give up a friend's unit is to stop showing and carrying it. Its author still has it, and may hand it in.
//   - A lineage ([grant.Lineage]) is a position of the ledger, its head, with the eras that have led to it.
//
// One dot can have three names. A change in a log shows its dots under its opening, and a change in a layer shows them under its
// alias. In a base they have the ledger's name. An operation observes each dot under the name that it was shown with. So an
// opening in an operation is always of the author's own principal, and an alias comes from a layer. v.observed(op, false) lists
// the dots that op has observed under openings and aliases.
//
// A unit, u, is a friend's (ofFriend) or is "of the logs": made of entries, by this device or a peer. Its order grows as the device
// shows units. Of a friend's unit, owner is the hash of its principal, counted says that a silo has reported it as counted, and
// gone that the next sweep drops it. A member is one change of a unit. It embeds the commit.Change, and its sequence is a tag and
// an alias. unitIndex.bySequence has the members that wait, by sequence and in the order of their numbers.
//
// A sharedVariable, c, has the statement and the layer of one variable. c.receipt(alias) looks into that statement. c.next is a
// later statement that waits for the cut. c.outdated says that a new statement is to be asked for, and c.asking that it has been.
//
// The parts of Friends follow the same rules as those of a Machine. They share records of the types sharedVariable, unit and friendLink.
//
//	dueWork     friends.go            what the next step has to do
//	identity    friends_identity.go   key, certificate, grants and revocations
//	linkSet     friends_link.go       the connections
//	sharedSet   friends_shared.go     the shared variables
//	unitIndex   friends_unit.go       the units that wait, and their indexes
//	statements  friends_statement.go  which statements are outdated
//	removals    friends_removal.go    removals that may have missed a friend's addition
//	carrier     friends_carrier.go    the room that the units of friends take
//	exchange    friends_exchange.go   messages to friends, and the time that each friend has spent
//	backlogs    friends_peers.go      messages of peers that wait for a statement
//	requests    friends_silo.go       requests to the silo
//
// # In a browser
//
// A page downloads this package as WebAssembly, so code that it does not use must stay unlinked. A Machine reaches Friends only
// through friendHooks, which NewFriends sets. The constants [PeersLinked] and siloLinked guard the code for peers and for silos.
// Do not reach any such code through an interface or a function value that is always set.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package device
