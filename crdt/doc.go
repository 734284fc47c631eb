// Package crdt provides conflict-free replicated data types (CRDTs). Replicas change them without asking each
// other, and are equal once they have received the same changes, in any order and any number of times.
//
//	counters     [Counter] (up and down), [GCounter] (up), [LexCounter], [BoundedCounter] (never below zero),
//	             [ResetCounter]
//	registers    [Register] (last writer wins), [MVRegister] (all concurrent values), [IVar] (assigned once),
//	             [MaxRegister], [MinRegister]; [HLC] stamps what the first needs
//	flags        [EWFlag] (enable wins), [DWFlag] (disable wins), [GFlag]
//	sets         [Set] (add wins), [RWSet] (remove wins), [GSet] (grows), [TwoPhaseSet]
//	maps         [ORMap] (add wins, nested to any depth), [GMap] (of lattices), [RegisterMap]
//	graphs       [Graph] (add wins), [TwoPhaseGraph], [PartialOrder]
//	sequences    [Text], [List], [MovableList]; with a [Cursor], and a [History] for undo
//	composition  [Pair], [LexPair], structs by a [Layout]
//
// Each is a [Lattice]. Every change returns a delta, a small state of the same type. Joining the delta into
// another replica has the same effect there. Join returns the novelty: the smallest delta that the receiver did
// not hold yet, or nil. Only the novelty has to be sent on, stored, or fed into a dataflow. If deltas were lost, a
// replica sends its Digest, and the other one answers with Since.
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
// The size of a state depends on what it holds and on the number of replicas, not on how many changes there were: of what
// was removed, the causal context ([Context]) remembers one run of dots for each replica. If one Minter serves several
// parts of a composition, their contexts get gaps, which cost 2 bytes for each change. [Effect] closes them, and so does
// [CloseGaps]. Sequences are the exception: they keep a few bytes for each passage that was ever inserted.
//
// The values of an [ORMap] share its context, so they are not lattices but dot stores, whose mutators change
// nothing and return a [Change]. Update hands one the value and takes its change; maps in maps nest the
// closures, and their codecs:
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
// # What is pure, and what is believed
//
// Everything here is pure: no I/O, no clock, no goroutine. Time, identities and counters are arguments. No type is
// safe for concurrent use while it is changed. Reading or joining a delta does not change it.
//
// An operation type ([SetOp], [CounterOp], [RegisterOp], [RegisterMapOp]) is a change before it has an identity.
// Prepare reads what the operation needs of the state. Effect makes the delta, later and at another replica, which
// only needs its own [Minter], [CounterRow] or name. Atomic blocks record operations. All types, and compositions of
// them, can also be changed by a draft, which is a delta without an identity; see [Operation].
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
// [Lattice] has no mutators and no codecs. What a change means is the type's business. Codecs depend on the types of
// elements, so they stand beside the type, in a [Codec].
//
// The parts of a composition keep a causal context each. One context for the whole would change the encoding, which silos
// of the last release read, and would lose data in programs that use a [Minter] for each part.
//
// An edit of a text or a list is a delta, whose characters its writer names. Names that a replica translates would break
// runs, swap siblings and invalidate cursors. An editor can also build on an edit that has no answer yet.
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
