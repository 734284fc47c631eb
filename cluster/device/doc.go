// Package device, which is internal, is the state machine of an edge node. It tracks the variables that a device holds and the
// changes that it has made, and exchanges both with silos and peers. It has no I/O, clock or goroutine. Package edge drives it
// with a store and with sessions, and a seeded simulator drives it in tests.
// It is an engine, and not for applications: see docs/stability.md.
//
// The host, which is the code that drives the state machine, may call a [Machine] and its [Friends] from any goroutine, but must
// guard both with a single lock of its own. The package has no locks. After each call the host takes the [Effects]: records to
// write, and messages to send.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses the following ones.
//
// Variables and changes:
//   - The store is the device's database. store_records.go lists its records. A session is one connection to a silo.
//   - A step is one call by the host, together with the Take that follows it. A tick is [TickTime].
//   - A variable has a kind and a key. Its lattice is its type, and Join merges its deltas. A novelty is the part of a delta that
//     was new to a state.
//   - A change is one operation on one variable. A device pushes changes to a silo ([commit.HandIn]), and the ledger applies
//     them and answers with a [commit.Handed].
//   - The base of a variable is its state as the silos have it. Its log contains the changes that the base lacks, in causal
//     order. The device shows the base joined with the effects of the log. A first copy is a base that arrives while the device
//     has none.
//   - A draft is a change that has not been stored yet. An entry is a change together with the device's bookkeeping for it. An
//     entry's position orders it in the store. Its ordinal is an in-memory number that orders it among the entries of all logs. A
//     ledger position is an index into the ledger's log.
//   - A range is the set of variables whose keys have a prefix that the device holds.
//   - A copy of a variable is its base on one device. A copy of a store is a duplicate of the whole database, such as a restored
//     backup of the device.
//   - A variable's metadata record (Header in exported names and in the schema) holds its flags and receipts. The deltas of its
//     base are stored separately.
//   - A blind operation, such as an addition to a set, does not depend on the variable's state.
//   - A refusal is a change that the silos will not apply. A denial is a silo's decision that the device may not read a variable.
//   - A hook is a function of the application that a silo calls to allow or deny an access, in addition to the rules.
//
// Identifying changes:
//   - An opening ([commit.Opening]) is a random name under which a device makes changes. A new one begins each time the store is
//     opened. A sequence is the numbered changes that one opening has made to one variable. A sequence is forked if a clone of
//     the running device has used the same numbers for other changes.
//   - A dot consists of an actor and a counter, and identifies one addition or write within a variable. A [crdt.Run] is a range
//     of consecutive dots. An operation observes the dots that it removes or replaces. A dot is named after its opening until the
//     ledger assigns it a dot of its own (change_dot_names.go).
//   - The ledger has processed a change when it has applied the change or has recorded its refusal.
//   - A receipt is the ledger's record of a sequence: how many changes it has processed, which of them it has refused, and which
//     ledger dots it has assigned to their dots.
//   - A no-op change ([Void]) is a placeholder that keeps the numbers of its sequence consecutive.
//   - A tombstone ([commit.Tombstone]) is what the ledger keeps of a device whose openings it has forgotten after a long absence.
//     A probe is a push that asks for it. Changes that the ledger never processed are then reissued under a newer opening, which
//     it still accepts (push_reissue.go).
//   - An acknowledged change is one that the ledger has processed, and that the store keeps in case the cluster loses it
//     (restore_acknowledged.go).
//
// Synchronising with a silo:
//   - The hello is the device's first message in a session, and the [Welcome] is the silo's answer.
//   - A fetch ([Fetch]) asks for the data that some bases lack, and subscribes to their later deltas. A digest summarizes a base,
//     so that the receiver can tell what the base lacks.
//   - A change is in doubt if it has no answer, and the ledger may have applied it without this device's knowledge
//     (entry.maybeApplied), because it was sent, was loaded from the store, or came from a peer.
//   - A delta from the silo is staged until the device knows which changes of the log it contains. Then the delta is merged into
//     the base, and those changes are removed from the log.
//   - The cut ([Cut]) is the ledger position up to which all bases contain all groups. A kind is grouped if any group has changed
//     a variable of that kind.
//   - A variable that the silo has postponed is paused until the next attempt, and is parked while its changes are kept out of the
//     push queue.
//
// After a restore:
//   - An epoch (Era in exported names) is a period in which the ledger has not been rolled back, for example by a restore from a
//     backup. A mark ([Mark]) is a high-water mark, which identifies a state of the cluster that the device has seen.
//   - A store starts over when it discards all its bases and logs, because it has connected to another cluster or principal, or a
//     cluster that has been rolled back (restore_start_over.go). A leftover ([Leftover]) is a state that the store sets aside at
//     that point.
//   - A resubmission is a change that waits to be pushed again, to a cluster that has lost it ([Machine.HandBack]).
//
// # The records that most files use
//
// variable.go declares the types variable and entry, and store_records.go declares meta. Most conditions depend on the following
// fields.
//
// A variable, v, gets its base in these stages:
//
//  1. requested: a hold has been requested ([Machine.Asked]). reason records whether that is because of Hold, or only because the
//     variable was read.
//  2. stale: a fetch is needed. fetch is the number of the fetch in flight. If neither is set, a connected silo sends every delta
//     of v, because the device is subscribed to it (session.isSubscribed).
//  3. staged and early contain the silo's deltas that the base lacks, and answered contains the receipts that it lacks. early is
//     the older part of the deltas (bases.tryMergeEarly). fetchEnded means that a fetch has ended, and that the staged deltas
//     have not been merged since.
//  4. complete: the whole base has arrived, so v can be read. receipts are the receipts of the base, and confirmed is when a silo
//     last authorized the device to read v. The base is shown for [Config.Keep] after that.
//
// waitReason is why the silo has postponed v, and denied is why it has denied v. accessDenied stays set from a denial until a
// silo allows v again. lattice is nil if this build lacks the kind. shown caches what the application sees, and invalidate drops
// that cache. friendChanges counts the changes from friends that v shows. v.inDoubt(true) reports whether the log has a change
// that is in doubt. With false it considers only changes from peers.
//
// An entry, e, embeds a [commit.Change]. Number counts from 1 within its sequence. The change creates the dots After+1 to Last,
// so it creates none if the two are equal. Sum is a hash of its operation and of Previous, which is the Sum of the preceding
// change. The flags are:
//
//	own      this store made the change, not a peer
//	done     the ledger has answered; Refusal is 0 if it has applied the change
//	applied  done without a refusal, and that answer is stored
//	hidden   the change is not shown, because it or its group is known to be refused
//	removed  the entry has been removed from its log
//
// In a receipt, Count is the last number that the ledger has processed, and Dots is the last dot of the processed changes. Became
// yields the ledger dots that were assigned to the applied dots of a run. It returns an error if some dots have no ledger dot,
// which most callers expect. [commit.Actor] is the actor of the ledger's dots.
//
// In meta, cut is the cut of the bases, and grouped is the set of grouped kinds. lastFriendGroup is the position of the last
// group beyond the cut that was received from friends. contact is the time of the last contact with a silo. ahead means that the
// cluster has lost something that this store has seen.
//
// # The life of a change
//
//  1. [Machine.Make] numbers the change. When the host has stored it, it is appended to its log and becomes visible.
//  2. The device pushes it. The silo checks rules, hooks and quotas, and turns the push into one ledger entry.
//  3. The ledger applies the change under the ledger's own identity, unless the receipt already covers it. So a device, a copy of
//     its store and its peers may all push the same change. Silos never merge a device's state.
//  4. The answer contains the receipt and the deltas, and the deltas are merged into the base.
//
// An operation may have observed the dots of an earlier change under the name of that change's opening. [crdt.Naming] uses the
// receipts to translate such dots.
//
// A silo keeps no copy of what devices hold. A device sends a digest of each base, and a replica answers with what the base
// lacks. The replica then forwards every novelty, or tells a device that has fallen behind to compare again.
//
// # Components
//
// Each component of a Machine has fields that only its own methods change. A component calls only the components that are listed
// before it, except that bases calls peerInput to read an inbox. The first five components are in env, which all the others
// embed.
//
//	outbox         the effects of the current step (outbox.go)
//	metaRecord     the device-wide record; each of its fields belongs to one component (store_records.go)
//	clock          the corrected time and the ticks (clock.go); timestamps of writes (change_timestamps.go)
//	variableTable  the variables and their records (variable_table.go)
//	session        whether a silo is connected, and whether it answers (silo_session.go)
//	openings       the current opening, and the last change of each sequence (change_opening.go)
//	groupOrder     the groups in the logs (group_order.go)
//	queue          the order of pushes, and the parked variables (push_queue.go)
//	changeLogs     drafts, positions, ordinals, and the totals of pending changes (change_log.go)
//	refusals       refused changes (change_refused.go)
//	acknowledged   changes that are kept after their answer (restore_acknowledged.go)
//	expiryState    renames changes whose opening the ledger has forgotten (push_reissue.go)
//	fetcher        queued and in-flight fetches (fetch.go)
//	ranges         the held prefixes (hold_prefix.go)
//	cuts           the silo's cut, and whether the bases can follow it (base_cut.go)
//	visibleState   what each variable shows (variable_visible.go)
//	leftoverList   what the store contained when it started over (restore_leftover.go)
//	history        cluster, principal and marks (restore_history.go)
//	peerSet        the peers, and what is sent to them (peers.go)
//	bases          staging and merging of deltas (base_merge.go)
//	holds          which variables are held (hold.go); retries after a denial (hold_retry.go)
//	peerInput      what peers have sent (peers_input.go)
//	resubmitter    resubmission after a restore (restore_resubmit.go)
//	pusher         the push in flight (push.go); batching of pushes (push_limiter.go)
//
// The components pass each other records of the types variable, entry and peer, and several components modify those records.
// Machine itself creates changes (change.go, group.go), and dispatches each input to the components that it concerns (machine.go,
// silo.go).
//
// # Why it is safe
//
//   - A change is shown and sent only after it has been stored.
//   - A change is removed from the log in the same write that adds it to the base, so it is shown exactly once.
//   - If a variable has changes that are in doubt, the silo's deltas of it may contain them. The deltas are staged until the
//     receipts of those changes have arrived, or until an answer shows that the ledger lacks the changes (bases.tryMergeEarly).
//   - The deltas that a fetch has staged are stored, so after a restart the device fetches only the rest (fetch_chunks.go).
//   - An answer is stored as soon as it arrives, so the device does not push that change again after a restart.
//   - A change is renamed only if the ledger has not applied it under its first name, and never will (push_reissue.go).
//   - A pending change blocks only later changes of its own variable, unless a group follows it (push_queue.go, group_order.go).
//   - The changes of a group are stored, shown, sent and rolled back together (group.go). The ledger processes nothing of a group
//     that arrives incomplete. All changes of a device have a single order, in which a group is a barrier. That gives causal
//     order without a vector of dependencies.
//   - The bases contain either all of an applied group or none of it (base_cut.go).
//   - A refused change is kept until the application dismisses or redoes it.
//   - The device exchanges nothing with a cluster that lacks a state which the device has seen (restore_history.go), until it has started
//     over.
//
// The type faults switches such checks off, so that tests can prove that the simulator notices. Outside those tests,
// config.faults.x.On() is false, and verifier.Passes(check, ok) is just ok.
//
// # Design decisions
//
//   - A device numbers its changes per variable. So a variable that the silos do not accept yet blocks no other variable.
//   - No change overtakes a group. The group must follow everything that its author saw, and a rule may allow a later change only
//     because of the group. The price is that, behind a group, one postponed variable blocks all others.
//   - A device advances all its copies together from one ledger position to the next, because it must show a group atomically.
//     Recording for each variable which other variables its groups have changed would block less, but would grow with the data.
//   - Only the application retries a refused change, because a refusal must stay true.
//   - Only the author of a change withdraws it when its variable is unknown, because a device cannot tell whether a peer's build
//     is older or newer than its own. The silo refuses such a change if no silo has the variable, and either all silos once had
//     it, or the author has dropped it. The ledger records that refusal like any other, so copies of the store and peers learn of
//     it.
//
// # Peers
//
// Peers are devices of the same principal. They first exchange bases with their receipts, and then logs, because a log alone
// could remove an element whose addition arrives later. While a silo answers, a device withholds its changes from its peers, and
// makes their changes wait for the push in flight. Otherwise there could always be a change in doubt, and the base would never
// advance.
//
//   - A share ([Share]) is a message to a peer about one variable, with deltas of its base, receipts or changes. It is unrelated
//     to [Friends.Share].
//   - To serve a base, or to offer a log, is to send a peer the part of it that the peer lacks.
//   - An update is a share or a group that a peer has sent. It is queued until the device can apply it. A batch is a series of
//     updates that takes effect only with the [Cut] that ends it (peers_cut.go).
//   - The inbox of a variable holds the shares that wait for the silo's answer to a push.
//
// Changes are broadcast along trees, one per opening (peers_trees.go). Bases are sent over every link, because a change must not arrive
// before the base that its author saw.
//
// A base may contain a change whose receipt neither peer has. If one of them still has that change in its log, a counter shows
// the change twice until the next push. The state that silos store remains correct.
//
// # Friends
//
// Friends are devices of other principals, and are not trusted: see [Friends]. Package friend has their messages and checks.
//
//   - A grant is a silo's signed permission to read or write a scope, which is a variable or a prefix. A variable is shared if it
//     lies in a scope that was passed to [Friends.Share]. A friend.Share records one such scope.
//   - A blinded grant has a keyed hash in place of the name of its scope ([friend.Veil]). [friend.Unveil] unblinds the grants that
//     cover one of the device's own shared scopes.
//   - A locator is a keyed hash of a scope that only devices with an overlapping grant recognise. The field Locators of a unit
//     lists the locators of the scopes that contain its dependencies.
//   - The revocation list ([grant.Bulletin]) revokes certificates and grants.
//   - A link is a connection to a friend, or to a peer that may have friends too. Each side begins with a hello, which carries
//     its certificate and its grants. An offer is a message with statements and units that the other side lacks.
//   - A statement is a snapshot of a variable with its receipts, signed by a silo. The device knows which changes a base contains
//     as long as its statement covers all of them (sharedSet.knowsBaseChanges).
//   - A unit is one change or one group, which its author signs as a whole. Its dependencies ([friend.Need]) are the
//     pending changes that it builds on.
//   - Among friends, an alias stands for an opening, and a tag stands for a variable. Both are hashes, and that of an alias
//     includes the opening's principal.
//   - The layer of a variable consists of the changes from friends that its statement does not cover yet.
//   - A sweep drops the units that are no longer pending, and rebuilds the layers.
//   - An inventory tells a friend what the device already has.
//   - A statement batch is what a friend sends together. A group dependency ([commit.Tie]) names another variable that
//     a group has changed together with the variable of a statement.
//   - A unit exceeds its dependencies if it has observed dots that they do not cover, and that the ledger has applied. Without this
//     check, its author could remove in advance what others add later (friends_needs.go).
//   - A device relays a friend's unit: it stores the unit, as a [friend.Carried], and passes it on. It abandons the unit when it
//     stops showing and relaying it. The author still has the unit, and may push it.
//   - A lineage ([grant.Lineage]) is a ledger position, called its head, together with the epochs that led to it.
//
// One dot can have three names. A change in a log shows its dots under its opening, and a change in a layer shows them under its
// alias. In a base they have the ledger's name. An operation observes each dot under the name with which the dot was shown. So an
// opening in an operation always belongs to the author's own principal, and an alias comes from a layer. v.observed(op, false)
// lists the dots that op has observed under openings and aliases.
//
// A unit, u, either comes from a friend (fromFriend) or is local, which means that it consists of log entries made by this device
// or a peer. Its field order increases as the device shows units. For a friend's unit, owner is the hash of its principal,
// processed means that a silo has reported it as processed, and abandoned means that the next sweep drops it. A member is one
// change of a unit. It embeds the commit.Change, and its sequence is identified by a tag and an alias. unitIndex.bySequence
// contains the pending members, by sequence and in the order of their numbers.
//
// A sharedVariable, c, contains the statement and the layer of one variable. c.receipt(alias) looks up a receipt in that
// statement. c.next is a later statement that waits for the cut. c.outdated means that a new statement must be requested, and
// c.requestInFlight means that the request is in flight.
//
// The components of Friends follow the same rules as those of a Machine. They share records of the types sharedVariable, unit and
// friendLink.
//
//	dueWork     what the next step has to do (friends.go)
//	identity    key, certificate, grants and revocations (friends_identity.go)
//	linkSet     the connections (friends_link.go)
//	sharedSet   the shared variables (friends_shared.go)
//	unitIndex   the pending units and their indexes (friends_unit.go)
//	statements  which statements are outdated (friends_statement.go)
//	removals    removals that may have missed a friend's addition (friends_removal.go)
//	relay       keeps the units of friends, and limits their size (friends_relay.go)
//	exchange    messages to friends, and the rate limit of each friend (friends_exchange.go)
//	backlogs    messages from peers that wait for a statement (friends_peers.go)
//	requests    requests to the silo (friends_silo.go)
//
// # In a browser
//
// A page downloads this package as WebAssembly, so code that it does not use must stay unlinked. A Machine reaches Friends only
// through friendHooks, which NewFriends sets. The constants [PeersLinked] and siloLinked guard the code for peers and for silos.
// Do not reach any such code through an interface or a function value that is always set.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package device
