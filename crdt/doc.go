// Package crdt provides conflict-free replicated data types (CRDTs). Replicas change them without coordination, and
// converge once they have received the same changes, in any order and any number of times.
//
//	counters     [Counter] (up and down), [GCounter] (up), [LexCounter], [BoundedCounter] (never below zero),
//	             [ResetCounter]
//	registers    [Register] (last writer wins), [MVRegister] (all concurrent values), [IVar] (assigned once),
//	             [MaxRegister], [MinRegister]; [HLC] provides timestamps for Register
//	flags        [EWFlag] (enable wins), [DWFlag] (disable wins), [GFlag]
//	sets         [Set] (add wins), [RWSet] (remove wins), [GSet] (grows), [TwoPhaseSet]
//	maps         [ORMap] (add wins, nested to any depth), [GMap] (of lattices), [RegisterMap], [NewMergingMap]
//	graphs       [Graph] (add wins), [TwoPhaseGraph], [PartialOrder]
//	sequences    [Text], [List], [MovableList]; with a [Cursor], and a [History] for undo
//	composition  [Pair], [LexPair], structs with a [Layout]
//
// Each is a [Lattice]. Every change returns a delta, a small state of the same type. Joining the delta into another
// replica has the same effect there. Join returns the novelty: the smallest delta that the receiver did not hold yet,
// or nil. Only the novelty has to be forwarded, stored, or fed into a dataflow. If deltas were lost, a replica sends
// its Digest, and the other one answers with Since.
//
// # Example
//
// Two replicas of a set of strings. Each has its own replica id ([Actor]), and its owner keeps the [Minter]:
//
//	laptop, phone := crdt.NewSet[string](), crdt.NewSet[string]()
//	onLaptop := &crdt.Minter{Actor: 1}
//
//	delta := laptop.Add(onLaptop, "red", "white") // a mutator changes the state and returns what to send
//	b := delta.Append(nil, crdt.StringCodec[string]())
//
//	received, err := crdt.DecodeSet(b, crdt.StringCodec[string]()) // a *crdt.DecodeError for invalid input
//	novelty := phone.Join(received)                                // what was new to phone: forward it
//	again := phone.Join(received)                                  // nil
//
//	laptop.Remove("red")                         // this delta is lost
//	lacking, err := laptop.Since(phone.Digest()) // what phone lacks: the removal of "red"
//	phone.Join(lacking)                          // phone.Equal(laptop)
//
// A replica stores laptop.Append(nil, codec) and onLaptop.Append(nil), both before it sends a delta.
//
// The size of a state depends on its contents and on the number of replicas, not on the number of changes. For removed elements,
// the causal context ([Context]) remembers only one [Run], a range of consecutive dots, per replica. If one Minter serves several
// parts of a composition, their contexts get gaps, which cost 2 bytes per change. [Effect] closes these gaps, and so does
// [CloseGaps]. Sequences are the exception: they keep a few bytes for each run of characters or elements that was ever inserted.
//
// The values of an [ORMap] share its context, so they are not lattices but dot stores, whose mutators change nothing
// and return a [Change]. Update passes the value to a function and applies the change that it returns. For nested maps,
// nest the closures and the codecs:
//
//	type inner = *crdt.MapStore[string, *crdt.CounterStore]
//	stock, m := crdt.NewORMap[string, inner](), &crdt.Minter{Actor: 1}
//
//	delta := stock.Update("red", func(v inner) crdt.Change[inner] {
//		return v.Update("2019", func(n *crdt.CounterStore) crdt.Change[*crdt.CounterStore] { return n.Add(m, 6) })
//	})
//
//	text := crdt.StringCodec[string]()
//	b := delta.Append(nil, text, crdt.MapStoreCodec(text, crdt.CounterStoreCodec()))
//
//	red, _ := stock.Get("red") // nil if the key is missing; nil reads as empty
//	bottles, _ := red.Get("2019")
//	bottles.Value() // 6
//
// # What is pure, and what is trusted
//
// Everything here is pure: no I/O, no clock, no goroutine. Time, replica ids and counters are arguments. No type is
// safe for concurrent use while it is changed. Reading or joining a delta does not change it.
//
// An operation type ([SetOp], [CounterOp], [RegisterOp], [RegisterMapOp]) describes a change that has no replica id yet. Prepare
// reads from the state what the operation needs. Effect creates the delta later, at another replica, which only needs its own
// [Minter], [CounterRow] or replica id. Transactions record operations. All types, and compositions of them, can also be changed
// by a draft, which is a delta without a replica id; see [Operation].
//
// If another build has written elements with different fields, a state preserves their original bytes: see [Codec] and [Layout].
//
// Otherwise decoders are strict. They never panic, and use memory within a small multiple of the input's length. Input that they
// accept is then trusted: forged dots, rows and timestamps converge like any others. A program that receives states must itself
// check who may write under which replica id, and how far a timestamp may be ahead of the clock. Drafts are checked more closely
// than states: Effect refuses changes under any replica id but the draft's ([ForeignChange]), and [Admit] checks the rest of the
// draft against a state.
//
// The design follows "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018) and "Efficient
// Synchronization of State-based CRDTs" (Enes, Almeida, Baquero, Leitão, ICDE 2019), the latter for novelty
// as the join of the irreducible parts that a state lacks.
//
// # Design rationale
//
// [Lattice] has no mutators and no codecs. Each type defines what its changes mean. Codecs depend on the types of
// elements, so they are kept separate from the type, in a [Codec].
//
// Each part of a composition keeps its own causal context. One context for the whole composition would change the encoding, which
// silos of the previous release read, and would lose data in programs that use a [Minter] for each part.
//
// The writer of a text or a list chooses the ids of what it inserts (see [Pen]), and they never change. If a replica replaced
// them, that would break runs, reorder concurrent insertions and invalidate cursors. An editor can also build on an edit that
// no replica has confirmed yet.
//
// # Known pitfalls
//
// Each mistake below was seen in a released system. The tests named here fail if this package makes it. Tests with "Means" in
// their names run random histories in package crdttest. There, faulty models make each mistake on purpose, and must be caught
// (TestOracleFindsKnownWrongTurns, TestCausalOracleFindsKnownWrongTurns, TestMapOracleFindsKnownWrongTurns,
// TestCounterOracleFindsKnownWrongTurns). The documentation of package flow lists the pitfalls of dataflow.
//
//	mistake                                     test
//	a version vector is used as a context, so   TestDeltasOutOfOrderLoseNothing, TestContextIsASetOfDots,
//	gaps count as seen                            TestNestedDeltasOutOfOrderLoseNothing, TestSetMeansAddWins
//	a delta, answer or novelty contains the     TestDeltasNameOnlyTheirDots, TestDeltasOfKeysNameOnlyTheirDots,
//	whole context                                 TestSetMeansAddWins
//	what is present on both sides stays, or     TestRemovedOnBothSidesByHalvesIsGone,
//	the larger context decides alone              TestKeysRemovedByHalvesAreGone, TestSetMeansAddWins,
//	                                              TestRWSetMeansRemoveWins, TestORMapMeansResetRemove
//	parts that share a minter keep a gap for    TestSizesFollowContentsNotChanges,
//	each change, or a replica closes gaps of      TestClosingGapsChangesNothing
//	others, which may be live dots in transit
//	dots are minted from the context or twice,  TestDotsComeFromTheMinter, TestMapsNoticeReusedDots,
//	or a row is used after it was lost            TestCounterOracleFindsKnownWrongTurns
//	a change without effect is not nil, or a    TestWhatIsNewIsToldOnce, "novelty" in crdttest.Laws,
//	change with an effect is nil                  TestRemovesOfRWSetWin, TestFlagsDecideConcurrentChanges
//	a replica that was offline needs deltas     TestOneAnswerStandsInForAllThatWasMissed
//	that others kept for it
//	removes are dropped by age, or with a key;  TestWhatWasRemovedStaysRemoved, TestRemovedKeysStayRemoved,
//	a replica that was offline undoes them        TestSetMeansAddWins, TestORMapMeansResetRemove
//	the order of arrival decides between equal  TestEqualStampsAreDecidedByValue,
//	timestamps, or between equal extremes         TestEqualExtremesAreDecidedByBytes, TestRegisterLaws
//	a clock ahead of all others wins forever    TestHLCBoundsDrift
//	a write loses because its clock is behind   TestPreparedWritesGoForward
//	resetting, or removing a key, also removes  TestResetsNameWhatTheyObserved,
//	what was not seen, or removes too little      TestNestedResetsNameTheObservedAmounts,
//	                                              TestResetCounterMeansObservedReset, TestORMapMeansResetRemove
//	a bounded counter spends the rights of      TestBoundedCounterRefuses, TestBoundedCounterNeverOverspends,
//	others, or spends its own twice               TestBoundedOperationsNeedTheirRowAlone
//	sums of floats depend on the arrival order  counters are integers; see flow
//	a digest compares only contexts, or has     TestDigestsSeeRemoves, TestDigestsSeeRemovedKeys,
//	elements but not whether they are removed     TestDigestsSeeRemovesOfTwoPhaseSets, TestTwoPhaseSetLaws
//	the same change is reported again, so an    TestWhatIsNewIsToldOnce, TestSetMeansAddWins,
//	effect that depends on it happens twice       TestTracesOfRWSetTellWhatEntersAndLeaves
//	two replicas write a single-assignment      TestIVarConflictIsTop
//	variable, and one value wins silently
//	a state that failed to decode is joined     TestFailedDecodesLeaveNothing
//	a remove that must win gets no dot          TestRemovesOfRWSetWin, TestRWSetMeansRemoveWins,
//	                                              TestDWFlagMeansDisableWins
//	a transaction records a counter's delta     TestBlocksRecordCounterOperations
//	concurrent typing interleaves, or           TestConcurrentTypingDoesNotInterleave, TestTextMeansFugue,
//	concurrent moves leave an element twice       TestConcurrentMovesLeaveAnElementOnce
//	a short input causes a huge allocation      TestDecodersAllocateInProportion
package crdt

// For maintainers.
//
// Package grains/variable wraps these types as variables. Silos, the ledger and devices use the types mostly through that
// package, and do all locking. A change to a variable takes these steps:
//
//  1. The writer runs mutators on a copy of the state, with a placeholder for its replica id. The result is a draft (draft.go).
//  2. A replica checks the draft against its state (draft_admit.go), and Observe adds timestamps.
//  3. Effect turns the draft into a delta under the id of that replica, or of the ledger (draft_effect.go, draft_effect_compose.go).
//  4. All replicas join the delta. A replica that has missed deltas sends a digest, and receives the result of Since.
//
// A silo is a server. It performs step 3 for its own writes. The ledger is a replicated log that performs step 3 for transactions
// and for devices, which may write offline and push their changes later. Several silos apply that log, and their builds may
// differ. So Effect must be deterministic, and receives no state except the actor's writer state (see below).
//
// # Terms
//
//	actor        a replica id (Actor); some exported names call it a name
//	counter      of a dot or a Minter: the sequence number. Otherwise a type such as Counter
//	owner        the process that writes under an actor, and stores that actor's Minter and rows
//	mutator      a method that changes a state and returns the delta, such as Set.Add
//	seen         A state has seen the dots in its context
//	fresh        a dot that was just minted; in a join, a dot that the receiver has not seen
//	run          a range of consecutive dots of one actor (Run)
//	mint         to allocate a new dot (Minter)
//	live, dead   A dot in a context is live while the state holds a value for it. Otherwise it is dead
//	observed     the dots that a writer's state held, and that its change removes
//	operation    a value of a type such as SetOp. The interface Operation is different: it marks lattices that accept drafts
//	provisional  the dots that a draft or a transaction uses until Effect replaces them (draft_transaction.go)
//	untrusted    a writer that may forge changes, such as a device or a user's session (draft_admit.go)
//	admission    the check of a draft against a replica's state (Admission). Its Maker is the actor under which the draft will
//	             take effect. Stranger means that the writer is untrusted, and Handed that a device is pushing the write
//	Naming       the settings with which a device's change takes effect under another actor, and has its dots translated
//	store        an in-memory container of live dots (DotStore, liveStore), never a data directory
//	block        256 consecutive counters of one actor in a Set; a range of ids in a hashTree. In exported names, a transaction
//	row          the numbers that one actor owns in a counter; in an encoding, the dots of one actor
//	composition  a lattice that consists of other lattices, its parts: Pair, LexPair, GMap, or a struct with a Layout
//	part         a member of a composition; also what Lattice.Parts returns. An opaque part is a delta of a field that
//	             this build lacks (compose_opaque.go)
//	writer state the part of a state that an actor stores for itself, because Effect needs it: its rows and its dots. Error
//	             messages and generated code call it own
//	gap          dots that a context lacks between two runs of one actor
//	stamp        the timestamp and the actor of a last-writer-wins write
//	overlay      the actor of changes that never leave a device
//	principal    the user or service on whose behalf a client or a device acts
//	build        one compiled version of an application. Builds may differ in the fields of their types
//	digest       a summary of a state, which a replica sends to learn what it lacks (Lattice.Digest)
//	answer       the delta that Since returns for a digest. It is minimal if it has only what the digest's sender lacks
//	repair       sending a digest and joining the answer, to make up for lost deltas (anti-entropy)
//	bucket       the entries whose key hashes share a prefix. A large digest has one sum per bucket (digest_buckets.go)
//	fine digest  a digest that is larger, but gets a smaller answer (digest_fine.go)
//	canonical    a value that this build re-encodes to the same bytes, so that its raw bytes need not be stored (rawbytes.go)
//	undecodable  a value that this build cannot decode. It is stored and forwarded, but readers do not see it. Exported names
//	             call it hidden
//	variants     keys with different bytes that this build decodes to the same value (rawbytes_keymap.go)
//	merging map  a RegisterMap from NewMergingMap. Its values, called records, merge field by field. In comments on either
//	             kind of RegisterMap, "a Set" is a write of a key's whole value (RegisterMap.Set), not the type Set
//
// Terms for sequences (Text, List and MovableList):
//
//	id         the dot of one character or list element. Its actor is the writer
//	live, dead An id is live while the state has its element, and dead once it is deleted. It may be neither yet
//	chunk      a slice with the elements of a run of live ids. It is unrelated to the chunks of an answer, which Pieces returns
//	anchor     the parent of an id in the tree that orders the ids, and its side, left or right. A Placement gives anchors to a run
//	chained    An id is chained if it is the right child of the id with the preceding counter, as when typing forwards
//	visible    An id is visible if readers see its element. A position counts visible ids
//	reachable  An id is reachable if it has an anchor, and its parents lead to the root. Only such an id can be visible
//	move       an id of a MovableList that holds no value, but the id of an element that has moved there
//
// # Ranges of actors
//
//	1               the ledger
//	from 2^60       the ledger of a region, for global variables (commit.RegionID.Origin)
//	from 2^61       overlays (FirstOverlay)
//	from 2^62       incarnations of devices (FirstOpening; see draft_device.go). OnDevice is true for these two ranges
//	from 2^63       silos
//	overflowActor   2^64-3: marks a draft whose amounts have overflowed (draft_overflow.go)
//	BlockActor      2^64-2: the changes of a transaction, as the transaction sees them before it commits (draft_transaction.go)
//	draftActor      2^64-1: a draft's own dots, rows and writes
//
// So a >= BlockActor means that a is a placeholder. The actors of sequence writers are hashes, which may fall into any range
// (sequence_idgen.go).
//
// # Modes of Effect
//
// Effect is the only method that reaches the parts of a type from another package. So it has further uses, which are selected by
// the options field of its minter (draft.go):
//
//	checkOnly    Create no delta. Only report the errors that every replica would return
//	admit        Compare the draft with a state, and create no delta. admitOnly does that, and then returns true
//	walk         Only visit the contexts or the Layout inside the receiver (gapWalk)
//	dependent    Report through m.noteDependent whether a later state might have produced a different draft
//	inLexFirst   This is the first part of a LexPair, which may repeat the changes of other actors
//	transaction  The draft belongs to a transaction, and may refer to dots of the transaction's earlier changes
//	deviceSettings
//	             The draft comes from a device. m.deviceSettings() translates the dots that the draft has observed, and records
//	             what the change does. With m.isUndo(), the new dots are dead immediately, so the delta undoes the change
//	mintedDots   Close the gaps in the contexts of a composition's parts (compose_gaps.go)
//
// # Shared structures
//
// Most types have an accessor such as rowList, entryMap, inner, items or core. It returns the structure that the type
// wraps, and works on a nil receiver. emptyLike returns an empty state with the same codecs.
//
//	Context      runs is sorted. push appends a run, within visits the dots inside a run, and minus subtracts a context
//	Set          ctx is the context. live is a liveStore: the live dots with their elements, as a flat slice or, if
//	             large, indexed. rawByDot has the raw bytes. setRaw sets them, and inheritRaw copies them from
//	             another set. allWithRaw yields the live dots, including undecodable ones
//	withRaw      v is the value. raw is its original bytes, or nil if it is canonical. If raw.isUndecodable(), v is zero
//	keyMap       a map with withRaw keys. The field canonical has the canonical keys, and nonCanonical has the others or is
//	             nil. variants yields the entries that decode to one key. isFirstVariant is true for the first of them, unless
//	             it is undecodable
//	countVector  the sorted numbers of a counter. Each entry has an actor, a selector among that actor's numbers (sub),
//	             and a value (n). raise increases a number to at least a given value, and returns the increase
//	twoPhaseState
//	             a keyMap from each element that was ever added to whether it is removed
//	spans        a sorted map from runs of ids to values (v). at finds the span of an id, and firstOverlap the first span
//	             that overlaps a run. inside and outside visit the parts of a run that lie in spans, or in none
//	sequence     three spans: placements has the anchors, live has the elements in chunks, and dead has the deleted ids. They
//	             may arrive separately, and addPlacement, storeElements and markDead add to them. A delta is a sequence too
//
// A positionIndex has the ids of a sequence in reading order, as the leaves of a B-tree. Its method leaf returns the leaf of an
// id, or nil if the id is not reachable. setVisible shows or hides ids. The field moved has the live moves of each element, and
// the id at which the element is visible.
//
// # Decoders
//
// Each state has exactly one encoding, in protobuf, with the version as field 1. A decoder creates a reader for each message
// (wire.go). The reader keeps its first error and then stops reading, so the decoder checks for errors only at the end, by
// calling finished.
//
//	r.next(n...)       advances to the next field, r.num. Only the field numbers n may repeat. It rejects the previous
//	                   field if its value was not read, so a switch needs no default case
//	r.actor(last)      reads field 1 as an actor, which must be greater than last
//	r.packed           opens a field of packed varints. Ascending counters are stored as differences minus 1
//	r.sum              adds two numbers, and fails on overflow
//	r.inner(&in)       finishes the reader of a nested message, and takes over its error
//	push,              grow a slice. They size a long slice in one step, by counting the entries that follow
//	ensureCapacity     (r.countAhead, countVarints). The last argument of push is the minimum size of an entry in bytes
//	meter.Take, Grow   report memory before it is allocated, as do meter's other functions. This only matters during a
//	                   dry run that decodes untrusted bytes, to check whether they need too much memory
//
// # Files
//
// Files are named after a family of types or a shared mechanism:
//
//	dots and contexts    dot.go, context*.go
//	encoding             wire.go, codec*.go, *_wire.go; crdt.proto describes the bytes
//	drafts               draft*.go; draft_transaction.go and draft_timestamps.go for transactions; draft_device.go for devices
//	other builds         rawbytes*.go and set_rawbytes.go for values; compose_opaque.go and compose_fields.go for fields of structs
//	digests and repair   set_digest.go for types with dots; digest_*.go for the others, and for chunked answers
//	sets                 set*.go. Set is stored by set_store.go, set_indexed.go and set_hashtable.go.
//	                     RWSet, Graph, EWFlag, DWFlag and MVRegister wrap a Set.
//	                     set_twophase_state.go has the state of the grow-only and two-phase types
//	counters             counter*.go; counter_vector.go has a state that several of them share
//	registers and flags  register.go, register_*.go, flag*.go; register_extreme.go has the state of MaxRegister and MinRegister
//	maps                 ormap*.go, gmap*.go, registermap*.go, mergingmap*.go
//	graphs               graph*.go
//	compositions         compose*.go
//	sequences            sequence*.go. sequence.go has the state, which is built from the lists of sequence_spans.go.
//	                     sequence_index.go and sequence_index_btree.go derive the order from it,
//	                     and sequence_hash.go the hash. sequence_text.go and sequence_list_item.go define the elements
