// Package crdt provides conflict-free replicated data types (CRDTs). Replicas change them without coordination, and
// converge once they have received the same changes, in any order and any number of times.
//
//	counters     [Counter] (up and down), [GCounter] (up), [LexCounter], [BoundedCounter] (never below zero),
//	             [ResetCounter]
//	registers    [Register] (last writer wins), [MVRegister] (all concurrent values), [IVar] (assigned once),
//	             [MaxRegister], [MinRegister]; [HLC] stamps what the first needs
//	flags        [EWFlag] (enable wins), [DWFlag] (disable wins), [GFlag]
//	sets         [Set] (add wins), [RWSet] (remove wins), [GSet] (grows), [TwoPhaseSet]
//	maps         [ORMap] (add wins, nested to any depth), [GMap] (of lattices), [RegisterMap], [NewMergingMap]
//	graphs       [Graph] (add wins), [TwoPhaseGraph], [PartialOrder]
//	sequences    [Text], [List], [MovableList]; with a [Cursor], and a [History] for undo
//	composition  [Pair], [LexPair], structs by a [Layout]
//
// Each is a [Lattice]. Every change returns a delta, a small state of the same type. Joining the delta into another
// replica has the same effect there. Join returns the novelty: the smallest delta that the receiver did not hold yet,
// or nil. Only the novelty has to be forwarded, stored, or fed into a dataflow. If deltas were lost, a replica sends
// its Digest, and the other one answers with Since.
//
// # Example
//
// Two replicas of a set of strings. Each has an identity of its own ([Actor]), and its owner keeps the [Minter]:
//
//	laptop, phone := crdt.NewSet[string](), crdt.NewSet[string]()
//	onLaptop := &crdt.Minter{Actor: 1}
//
//	delta := laptop.Add(onLaptop, "red", "white") // a mutator changes the state and returns what to send
//	b := delta.Append(nil, crdt.StringCodec[string]())
//
//	received, err := crdt.DecodeSet(b, crdt.StringCodec[string]()) // a *crdt.DecodeError for other bytes
//	novelty := phone.Join(received)                                // what phone had not: send it on
//	again := phone.Join(received)                                  // nil
//
//	laptop.Remove("red")                         // this delta is lost
//	lacking, err := laptop.Since(phone.Digest()) // what phone lacks: the dot of "red", dead
//	phone.Join(lacking)                          // phone.Equal(laptop)
//
// A replica stores laptop.Append(nil, codec) and onLaptop.Append(nil), both before it sends a delta.
//
// The size of a state depends on what it holds and on the number of replicas, not on how many changes there were: of
// what was removed, the causal context ([Context]) remembers one [Run], a range of consecutive dots, per replica. If
// one Minter serves several parts of a composition, their contexts get gaps, which cost 2 bytes per change. [Effect]
// closes them, and so does [CloseGaps]. Sequences are the exception: they keep a few bytes for each passage that was
// ever inserted.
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
//	red, _ := stock.Get("red") // nil when it is not there, which may be read
//	bottles, _ := red.Get("2019")
//	bottles.Value() // 6
//
// # What is pure, and what is trusted
//
// Everything here is pure: no I/O, no clock, no goroutine. Time, identities and counters are arguments. No type is
// safe for concurrent use while it is changed. Reading or joining a delta does not change it.
//
// An operation type ([SetOp], [CounterOp], [RegisterOp], [RegisterMapOp]) is a change before it has an identity.
// Prepare reads what the operation needs of the state. Effect makes the delta, later and at another replica, which only
// needs its own [Minter], [CounterRow] or name. Transactions record operations. All types, and compositions of them,
// can also be changed by a draft, which is a delta without an identity; see [Operation].
//
// A state keeps the bytes of elements that another build has written with other fields: see [Codec] and [Layout].
//
// Otherwise decoders are strict. They never panic, and use memory within a small multiple of the input's length. What they accept
// is then trusted: invented dots, rows and timestamps converge like any others. A program that receives states must
// check itself who may write under which identity, and how far a timestamp may be ahead of the clock. A draft is not
// a state: Effect refuses changes under any identity but its own ([ForeignChange]), and [Admit] checks the rest against a state.
//
// The design follows "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018) and "Efficient
// Synchronization of State-based CRDTs" (Enes, Almeida, Baquero, Leitão, ICDE 2019), the latter for novelty
// as the join of the irreducible parts that a state lacks.
//
// # Reasons
//
// [Lattice] has no mutators and no codecs. Each type defines what its changes mean. Codecs depend on the types of
// elements, so they are kept separate from the type, in a [Codec].
//
// The parts of a composition keep a causal context each. One context for the whole would change the encoding, which
// silos of the previous release read, and would lose data in programs that use a [Minter] for each part.
//
// The writer of a text or a list chooses the ids of what it inserts (see [Pen]), and they never change. If a replica replaced
// them, that would break runs, reorder concurrent insertions and invalidate cursors. An editor can also build on an edit that
// no replica has confirmed yet.
//
// # Known wrong turns
//
// Each mistake was seen in a released system. The tests named here fail if this package makes it. Tests whose names
// say what a type means are random histories in package crdttest. There, models make each mistake on purpose, and
// must be caught (TestOracleFindsKnownWrongTurns, TestCausalOracleFindsKnownWrongTurns,
// TestMapOracleFindsKnownWrongTurns, TestCounterOracleFindsKnownWrongTurns). The documentation of package flow lists
// the mistakes of dataflow.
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
//	others, which may be live dots on their way
//	dots are minted from the context or twice,  TestDotsComeFromTheMinter, TestMapsNoticeReusedDots,
//	or a row is used after it was lost            TestCounterOracleFindsKnownWrongTurns
//	a change without effect is not nil, or a    TestWhatIsNewIsToldOnce, the laws' novelty
//	change with an effect is nil                  TestRemovesOfRWSetWin, TestFlagsDecideConcurrentChanges
//	a replica that was away needs deltas that   TestOneAnswerStandsInForAllThatWasMissed
//	others kept for it
//	removes are dropped by age, or with a key;  TestWhatWasRemovedStaysRemoved, TestRemovedKeysStayRemoved,
//	a replica that was away undoes them           TestSetMeansAddWins, TestORMapMeansResetRemove
//	the order of arrival decides between equal  TestEqualStampsAreDecidedByValue,
//	timestamps, or between equal extremes         TestEqualExtremesAreDecidedByBytes, TestRegisterLaws
//	a clock ahead of all others wins for ever   TestHLCBoundsDrift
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
//	an atomic block records a counter's delta   TestBlocksRecordCounterOperations
//	concurrent typing interleaves, or           TestConcurrentTypingDoesNotInterleave, TestTextMeansFugue,
//	concurrent moves leave an element twice       TestConcurrentMovesLeaveAnElementOnce
//	a few bytes make a decoder allocate much    TestDecodersAllocateInProportion
package crdt

// For maintainers.
//
// Package grains/variable wraps these types as variables. Silos, the ledger and devices reach them mostly through it, and do all
// locking. A change of a variable takes these steps:
//
//  1. The writer runs mutators on a copy of the state, with a placeholder for its identity. The result is a draft (draft.go).
//  2. A replica checks the draft against its state (admit.go), and Observe adds timestamps.
//  3. Effect turns the draft into a delta under the id of that replica, or of the ledger (drafteffects.go, draftparts.go).
//  4. All replicas join the delta. One that has missed deltas sends a digest, and gets the answer of Since.
//
// A silo is a server. It takes step 3 for its own writes. The ledger is a replicated log that takes step 3 for atomic blocks
// (transactions) and for devices, which may write offline and hand their changes in later. Several silos apply that log, and
// their builds may differ. So Effect must be deterministic, and gets no state but own.
//
// # Terms
//
//	actor        a replica id (Actor); also called a name
//	run          a range of consecutive dots of one actor (Run)
//	mint         to hand out a new dot (Minter)
//	live, dead   A dot in a context is live while the state holds a value for it, which the dot "supports". Else it is dead
//	observed     The dots that a writer's state held, and that its change removes
//	row          the numbers that one actor owns in a counter; in an encoding, the dots of one actor
//	composition  a lattice that is made of others, its parts: Pair, LexPair, GMap, or a struct with a Layout
//	part         a member of a composition; also what Lattice.Parts returns. An opaque part is a delta of a field that
//	             this build lacks (opaque.go)
//	own          the part of a state that an actor stores for itself, because Effect needs it: its rows and its dots
//	gap          dots that a context lacks between two runs of one actor
//	stamp        the timestamp and the actor of a last-writer-wins write
//	stranger     a writer that is not trusted, such as a device or a user's session
//	opening      the actor of one incarnation of a device. The ledger translates its dots into the ledger's own (names.go)
//	overlay      the actor of changes that never leave a device
//	friend       a device of another principal, with which a device exchanges changes
//	principal    the user or service in whose name a client or a device acts
//	build        one compiled version of an application. Builds may differ in the fields of their types
//	mark         the element of a Set inside a flag or an RWSet. It says whether its dot adds or removes
//	bucket       the entries whose keys' hashes begin alike. A large digest has one sum for each (buckets.go)
//	fine         A fine digest is larger, and gets a smaller answer (finedigest.go)
//	kept         a decoded value, with its original bytes if this build would encode it otherwise (kept.go)
//	plain        a value that needs no such bytes
//	hidden       a value that this build cannot decode. It is stored and passed on, but readers do not get it
//	variants     keys with different bytes that this build decodes to the same value (keymap.go)
//	fuller       of two encodings of one dot's value, the one that wins: the longer, since the other has lost fields
//	page         a web page, that is, a program compiled to WebAssembly. In spans.go: a piece of a list
//
// Of sequences (Text, List and MovableList):
//
//	id           the dot of one character or list element. Its actor is the writer
//	place        where an id hangs in the tree that orders the ids. Its anchor is the parent and the side, left or right
//	chained      An id is chained if it is the right child of the id with the counter before it, as in typing forwards
//	shown        An id is shown if readers see its element. A position counts shown ids
//	in the order An id is in the order if it has a place, and its parents lead to the root. Only such an id can be shown
//	move         an id of a MovableList that holds no value, but the id of an element that has moved there
//	pen          the source of one writer's ids (Pen)
//
// # Ranges of actors
//
//	1               the ledger
//	from 2^60       the ledger of a region, for global variables (commit.RegionID.Origin)
//	from 2^61       overlays (FirstOverlay)
//	from 2^62       openings (FirstOpening). OnDevice is true for these two ranges
//	from 2^63       silos
//	overflowActor   2^64-3: marks a draft whose amounts have overflowed (overflow.go)
//	BlockActor      2^64-2: the changes of an atomic block, as the block sees them before it commits (late.go)
//	draftActor      2^64-1: a draft's own dots, rows and writes
//
// So a >= BlockActor means that a is a placeholder. The writers of sequences are hashes, and keep to no range (pen.go).
//
// # What a minter asks of Effect
//
// Effect is the only method that reaches the parts of a type of another package. So it has further uses, which the field rules
// of its minter selects (draft.go):
//
//	check        Make no delta. Only report the errors that every replica would give
//	admit        Compare the draft with a state, and make no delta. admitOnly does that, and then returns true
//	walk         Only visit the contexts or the Layout inside the receiver (gapWalk)
//	dependent    Report through m.depends whether a later state might have given another draft
//	observed     This is the first part of a LexPair, which may repeat the changes of other actors
//	block        The draft is of an atomic block, and may name dots of the block's earlier changes
//	naming       The draft is a device's. m.naming() translates the dots that it has observed, and collects findings.
//	             With m.withdraws(), the new dots are dead at once, so the delta takes the change back
//	mintedDots   Close the gaps in the contexts of a composition's parts (gaps.go)
//
// # Shared structures
//
// Most types have a method such as list, marks, inner, items or core. It returns what the type wraps, and works on nil. like
// returns an empty state with the same codecs.
//
//	Context      runs is sorted. push appends a run, within visits the dots inside a run, and minus subtracts
//	Set          ctx is the context, and live a store: the live dots with their elements, as a flat slice of pairs or,
//	             if large, indexed. written has the kept bytes by dot. note sets them, and inherit copies them from
//	             another set. allKept yields the live dots, hidden ones too
//	kept         v is the value. as is its original bytes, or nil if it is plain. as.hides() says that it is hidden
//	keyMap       a map by kept keys. plain has the plain keys, and foreign the others or is nil. variants yields the
//	             entries that decode to one key, and leads is true for the first of them, unless that is hidden
//	tally        the sorted numbers of a counter. Each has its actor (of), which of the actor's numbers it is (sub),
//	             and its value (n). raise lifts one to at least a value, and returns the increase
//	phases       a keyMap from each element that was ever added to whether it is removed
//	spans        a sorted map from runs of ids to values (v). at finds the span of an id, and meeting the first that
//	             overlaps a run. inside and outside visit the parts of a run that lie in spans, or in none
//	sequence     three spans: places has anchors, live has elements in chunks, and dead has the deleted ids. They may
//	             arrive apart. place, fill and kill add to them. filled counts the live ids. A delta is a sequence too
//
// A positionIndex has the ids of a sequence in reading order, as the leaves of a B-tree. leaf finds an id's leaf, or nil if the
// id is not in the order. mark shows or hides ids. moved has the live moves of each element, and the id at which it shows.
//
// # Decoders
//
// Each state has one encoding, in protobuf, with the version as field 1. A decoder makes a reader for each message (wire.go).
// The reader keeps its first error and then reads nothing, so the decoder checks only at the end, with finished.
//
//	r.next(n...)       moves to the next field, r.num. Only the numbers n may repeat. It refuses the field before if that
//	                   was not read, so a switch needs no default
//	r.actor(last)      reads field 1 as an actor, which must be above last
//	r.packed, r.sum    open a field of varints; add without overflow. Ascending counters are stored as differences minus 1
//	r.inner(&in)       ends the reader of a nested message, and takes over its error
//	push, ensureRoom   grow a list. They size a long one at once, by counting what follows (r.ahead, varints). The last
//	                   argument of push is the least size of a valid entry in bytes
//	meter.Take, Grow   report memory before it is allocated, as do meter's other functions. That only matters while a
//	                   caller decodes untrusted bytes on trial, to see whether they take too much
//
// # Files
//
// Most types have a file of their name. The machinery that they share is here:
//
//	dots and contexts     dot.go, context.go, causal.go
//	encoding              wire.go, codec.go, *wire.go; crdt.proto describes the bytes
//	drafts                draft*.go, admit*.go, gaps.go, overflow.go; late.go and stamps.go for atomic blocks; names.go for devices
//	other builds          kept.go, keymap.go, setkept.go for values; opaque.go, fields.go for fields of structs
//	digests and repair    setdigest.go for types with dots; buckets.go, bloom.go for the others; pieces.go
//	storage of Set        setstore.go, setindexed.go, setindex.go. RWSet, Graph, EWFlag, DWFlag and MVRegister wrap a Set
//	values of ORMap       dotstore.go, dotvalues.go, mapstore.go
//	other shared states   tally.go for counters; phases.go for grow-only and two-phase types; extreme.go for Max and Min
//	sequences             sequence.go has the state, in lists of spans.go. positionindex.go and positiontree.go derive the
//	                      order from it, and sequencehash.go the hash. text.go and listitem.go define the elements
