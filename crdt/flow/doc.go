// Package flow declares dataflow graphs over collections that change, and contains the operators that keep their
// outputs up to date. It has no I/O, clock, goroutine or lock. The host decides where operators run and how their
// changes travel.
//
// # Declaring
//
// Nodes are package-level variables. From and Each read replicated variables and families of them. All other nodes are derived
// from other nodes:
//
//	var Likes = flow.CountBy("likes", flow.Each(Favorites),
//		func(e flow.Entry[UserID, WineID]) WineID { return e.Value })
//
// Declaring a node has no effect and never panics. Compile reports everything that is wrong with a graph, with the
// positions of the declarations. Functions given to operators must be pure: they return the same result for the same
// arguments on every machine, have no effect, and do not change the slices and maps of their arguments.
//
// A function that is not deterministic leaves no stale element behind. Map, FlatMap and Filter remember their results, so
// removing an element removes exactly the results that it produced. That costs about 60 bytes per input element, plus a copy of
// each result that equals another. Operators that group call their functions again, and panic if the key or the amount has
// changed. Their host then recomputes them from scratch. A saved state has no remembered results, so Restore requires
// deterministic functions.
//
// Each function gets its elements as their codec decodes them, so a time is in UTC, regardless of the time zone that an
// earlier function gave it.
//
// Two elements are equal if their codec gives the same bytes. They may have slices, maps, pointers, times and floats. Operators
// hold such elements encoded, which costs an encoding for each access. Keys of groups and of Join must be equal under == if and
// only if their encodings are equal. A NaN is refused as input, and if a function returns one, the operator panics. In an element
// with slices or maps, detecting a NaN is up to the codec. Generated codecs refuse it.
//
// # Operators
//
// In the table, "cost" is the number of index accesses per changed element, where n is the size of its group. The column "stores"
// includes an operator's output only where it says so. Folds and operators with two different inputs count an element once,
// however large its weight. Map, FlatMap, Filter and Union pass weights on. To make a count, a sum or an average include equal
// contributions separately, wrap its input in All.
//
//	operator                 its collection                            cost            stores
//	From, Each, Input        a variable, a family, a test's feed       1               the elements
//	Map                      f(e)                                      1               the output, each f(e)
//	FlatMap                  all that f(e) yields                      what f yields   the output, all that f yields
//	Filter                   e where keep(e)                           1               the output, hashes of the rest
//	Union                    e in any input                            1               the output
//	Distinct                 e, with weight 1                          1               the elements
//	Intersection             e in both inputs                          1               both inputs
//	DifferenceNonMonotone    e in the first input, not in the second   1               both inputs
//	Join                     pairs with equal keys                     pairs changed   both inputs, by key
//	Product                  all pairs                                 pairs changed   both inputs
//	CountBy                  (k, how many)                             1               elements, counts
//	CountTogether            (pair of items, groups with both)         n               elements, counts
//	SumBy, AverageBy         (k, sum), (k, mean), of integers          1               elements, sums
//	MinBy, MaxBy, TopBy      (k, e) for the least, the n greatest      log n           elements, in order
//	OrderBy, StoreBy         (k, e) for all, read in pages             log n           elements, in order
//	FoldBy                   (k, join of all)                          log n joins     elements, in a tree
//
// The type checker refuses sums of floats. Float addition is not associative, so such a sum would depend on the
// order of arrival. FoldBy can add floats, because only the elements decide the order in which it joins.
//
// # Batches and weights
//
// The edges of a graph carry batches of weighted elements (Weighted), which are Z-sets. The weight of an element is
// the number of its live supports. At a source, these are the dots of the variable that support the element: +1 for each dot that
// is added and -1 for each that is removed (Feed). Further on, the weight is the sum over all ways in which the element is
// derived. An element is in a collection while its weight is positive. Weights stay within ±2^47: a change that would exceed this
// is refused as a whole (WeightError).
//
// A graph could carry the dots themselves instead. Then every operator would have to decide which dots its output has seen, which
// goes wrong where two paths lead to one element. Weights avoid this. An operator that processes each element independently (Map,
// Filter, Union) is linear: the change of its output is the operator applied to the change of its input, and opposite changes
// cancel. So functions that are not injective and branches that meet again need no special case. All other operators, which are
// the folds and those with two different inputs, begin with a distinct. The distinct emits a change only when an element becomes
// present or absent. So a pair of a join has weight 1, and two weights that are temporarily negative never multiply to a positive
// weight. See Budiu, Chajed, McSherry, Ryzhyk and Tannen, "DBSP: Automatic Incremental View Maintenance for Rich Query
// Languages", VLDB 2023. Here, time is a sequence of batches for each edge, and sources see each addition and removal exactly
// once.
//
// # Sources
//
// Elements describes which collection a type of package crdt holds: the elements of a set or list, the lines of a text, the one
// value of a counter or register, the entries or keys of a map. NewFeed and NewFeedBy create feeds, which turn deltas of the type
// into batches. Without a cluster, an Input takes these batches. Each of these feeds is a HashedFeed: a host compares their
// hashes to find out whether two instances of a graph have the same input.
//
// A text yields its lines without their line endings, and omits empty lines. A line of more than 16 KiB is split into chunks. The
// cost of a change to a text is proportional to the lines from its first edit to its last. The collection of a text or a list has
// no order. A process of package dataflow can read the order, or a whole text.
//
// # Running
//
// Generated code binds each node to the codec of its elements (Bind). Compile checks the nodes and builds a Graph from them.
// Graph.New creates an Operator, which takes and returns encoded changes, at a cost of O(change) index accesses (Work counts
// them). A reader keeps the collection of a node in a Materialized. Batches may be split or merged: an operator's view depends
// only on the sum of its input. A removal that overtakes its addition makes a weight negative until the addition arrives.
// AppendState and Restore save and restore an operator's state. Page reads a part of a sorted group from an OrderBy.
//
// A program without a cluster can run a graph by hand, in one goroutine. The example omits error handling. The last argument of
// Bind distinguishes versions of a node's function, and may be 0 if only one version of the program runs:
//
//	stock := flow.Input[E]("stock")
//	scarce := flow.Filter("scarce", stock, func(e E) bool { return e.Value < 6 })
//	of := flow.RegisterMapElements(text, number) // what the elements of a delta are; their codec
//	g, err := flow.Compile([]flow.Bound{flow.Bind(stock, of.Codec(), 0), flow.Bind(scarce, of.Codec(), 0)})
//	n, err := g.NewNetwork()
//	feed := flow.NewFeed(of)
//	for number, delta := range deltas { // in encoded form
//		batch, err := feed.Join("", delta)
//		err = n.Push("stock", uint64(number)+1, batch) // numbered from 1, without a gap
//		fired, err := n.Run()                          // the changes of every node, to be applied to a Materialized
//	}
//	view := flow.NewMaterialized(of.Codec())
//	_, _, err = view.Reset(slices.Collect(n.Node("scarce").Operator().Snapshot(0))) // or all of it at once
//
// # Glitches
//
// If two paths from one source meet again, an operator that applies each change at once shows collections that never
// existed. For example, the difference between a collection and its own copy is then not always empty. A Gate makes
// an operator wait until its inputs are at the same frontier. A Network does so for a whole graph in one goroutine: the
// view of a node at frontier F is the operator applied to the inputs at F. Each change carries the frontiers before
// and after it. A change that was already applied is dropped, and a missing one is an error.
//
// # Known pitfalls
//
// Each mistake was seen in a released system or is easily made, and a test guards against it. Random histories also
// compare every operator after each step with a recomputation from scratch (Test…FollowsItsLaw).
//
//	an output of a function that is not       TestMapThatIsNotInjectiveKeepsAnElement-
//	injective leaves with its first support     WhileOneSupportLives
//	two branches of one source meet again,    TestBranchesOfOneSourceThatMeetAgain
//	and a filter's complement removes what
//	the filter kept
//	a binary operator is silent while one     TestUnionKeepsWhatOneSideStillHolds-
//	input is empty, or one input removes        AndNeedsNoOtherSide
//	what the other holds
//	an element is added while the other       TestElementAddedWhileTheOtherInputIsEmpty-
//	input is empty, and its pair never          MeetsItLater, which also switches the index off
//	appears
//	an element that one side removed stays    TestElementRemovedOnOneSideLeavesWhatBothMade
//	in an intersection or a join
//	a product stores its pairs                TestProductHoldsNoPairs
//	a difference is assumed to be monotone    TestDifferenceShowsWhatIsWithdrawnLater
//	a sum depends on the order of arrival     TestFoldOfFloatsDependsOnTheElementsAlone,
//	                                            TestFoldsTreeDependsOnItsElementsAlone,
//	                                            TestSumIsExactAndShowsTheNearestThatFits
//	two paths from one source meet again,     TestDiamondShowsNoGlitch, which also lets nodes
//	and show a state that never existed         fire at once, and detects the glitch
//	a change is applied twice or skipped, or  TestGateTakesEachChangeOnceAndInOrder,
//	an empty change is not passed on            TestNetworkDetectsRepetitionsAndGaps
//	a state of another version is restored    TestRestoreRefusesWhatIsNoState
//	an element that was added again counts    TestReaddedElementCountsOnce, and without the
//	twice in a fold                             distinct TestFoldWithoutDistinctIsFoundOut
//	a removal arrives before its addition     TestDeathThatOvertakesItsBirthComesRight
//	a malformed batch is applied in part, or  TestMalformedChangeIsRefusedWhole,
//	a few bytes make a decoder allocate much    TestDecodeBatchRefuses, FuzzDecodeBatch,
//	                                            TestDecodersAllocateInProportion
//	a function is called again when an        TestAnElementLeavesWithTheResultsThatItHad,
//	element leaves, and its result differs      TestAChangedKeyOrAmountIsNoticed
//	a half-updated state is still used        TestOperatorWhoseFunctionPanickedIsNotUsedAgain,
//	                                            TestImpureFunctionIsNotPassedOverInSilence,
//	                                            TestNetworkWhoseFunctionPanickedSaysSo
//	an operator makes an output that its      TestWeightsOutOfRangeAreRefusedWhole,
//	reader refuses, or a state that cannot      TestNetworkRefusesWeightsOutOfRange
//	be restored
//	an element that does not equal itself is  TestWhatDoesNotEqualItselfIsRefused
//	stored
//	work grows with the collection, not with  TestWorkIsProportionalToTheChange
//	the change
//	an index keeps elements that are gone     the helpers sameAs of the random histories
//	views made by different code are mixed    TestFingerprintCoversWhatComesBefore
package flow

// For maintainers.
//
// A function such as Map or Join creates a Spec (node.go), which has a builder. Compile (graph.go) checks the Specs, and
// Graph.New calls a builder to create an Operator. An Operator has three layers:
//
//	Operator              checks ports, and names the node in errors and panics     operator.go
//	engine                decodes and encodes batches, saves and restores states    operator.go, operator_perport.go
//	core or perPortCore   the operator's own logic, on decoded elements             linear.go, group.go, join.go, sets.go, top.go, …
//
// # What operators share
//
// A core or a perPortCore has these methods: apply turns a change of an input into the change of the output. all yields the
// output, and len returns its size. savedInput yields the input that is saved as the state. entries counts the stored entries,
// for Work.Entries.
//
// Most operators keep their input in a value of type weights (weights.go), often called seen. Its map byKey holds the nonzero
// weights, and positive counts the elements that are present. apply uses it in two steps. First, checkRange refuses the whole
// batch if a weight would go out of range, so that an error changes nothing. Then addDistinct adds each weight, and returns +1 if
// the element has entered the collection, -1 if it has left, and 0 otherwise.
//
// An operator that groups calls the application's functions again when an element leaves. If the element is not in the group that
// those functions return, the operator panics with notPureMessage. memo.go explains why.
//
// mustEqualItself panics if a key does not equal itself. keyOf (keys.go) returns the key that represents an element in a Go
// map, and elementOf reverses that. The key is the element's encoding if == cannot compare the elements as their encodings would.
// A twoParts (boxed.go) builds and splits an Entry or a Pair.
//
// # Terms
//
//   - A variable is a replicated CRDT of package crdt, and a family has one for each key. A delta is a change of a variable, as a
//     small state. A dot names one addition: a replica and its sequence number. A silo is a server process, which hosts operators.
//   - A view is the output of an operator. A fold is an operator that reduces each group to one value. A source is a node without
//     inputs, and its Feed turns the deltas of a variable into batches.
//   - A frontier has, for each source that a collection depends on, the number of the last batch that it contains. One frontier
//     covers another if none of its numbers is lower. A node fires when it applies changes and passes its own change on.
//   - A host is the code that runs operators and moves their batches. A port is one input of an operator, counted from 0.
//   - A support is one reason for an element to be in a collection. Adding it changes the weight by +1, and removing it by -1.
//   - An element enters a collection when its weight becomes positive, and leaves when the weight ceases to be positive.
//   - A group is the elements with one key, as in SQL's GROUP BY. To join means to merge a delta into a state, except in the
//     operator Join, which is SQL's join, and in FoldBy, where it means to combine two values.
//   - A boxed element is held as an interface value (boxed.go). An item is a boxed element with a weight.
//   - A core is the logic of an operator whose inputs have one type and are treated alike. A perPortCore is the logic of an
//     operator that tells its ports apart.
//   - A faults.Switch breaks an invariant on purpose, so that a test can show that the violation is detected.
//   - The parameter steps counts accesses to indexes, for Work.Steps.
//   - A fingerprint is a hash of the code of a node. Spec.Place is the file and line of its declaration.
