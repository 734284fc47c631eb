// Package variable provides replicated variables (CRDTs). They are declared in code, and may be keyed at run
// time.
//
//	var (
//		Ads       = variable.Set[Ad]("ads", variable.Everywhere)
//		Favorites = variable.By[UserID](variable.Set[WineID]("favorites")) // one for each user
//		Shown     = variable.By[AdID](variable.Counter("shown"))
//	)
//
//	err := Favorites.At(c, "alice").Add(ctx, "100062")
//
// Besides [Set], [Counter], [Register] and [Map] there are [EWFlag], [DWFlag], [MVRegister], [GSet], [RWSet],
// [GCounter], [BoundedCounter], [ORMap], [Text], [List] and [MovableList]. [Of] declares a variable of any other type of
// package crdt, of a composition, or of a type of your own.
//
// A declaration only names the variable and its type; the code generator, grainc, lists it among the package's kinds. On (of a
// single variable) and At (of a family) return a handle on any [Place]: a client, a silo, a grain, or the turn of a process. They
// make no remote call, and cost one allocation. Several goroutines may share a handle.
//
// In graphs of package dataflow, [Set], [GSet] and [RWSet] are collections of their elements, [Map] of its entries, [ORMap] of
// its keys, and [Counter], [GCounter] and [Register] of one element. The compiler rejects flow.From of any other type.
//
// # Guarantees
//
// A write returns when the nearest replica has applied and logged it, on disk if the silo has one. It is then
// replicated asynchronously. A read returns the value of the nearest replica. All replicas that have received the same
// writes, in any order and any number of times, hold the same value (strong eventual consistency). During a partition,
// every side that has a replica can still read and write. A variable is kept on three silos unless its declaration says
// otherwise.
//
// By default a read may miss a write that another replica has accepted. [WithSession] gives read-your-writes and
// monotonic reads, and [WithLevel] sets a consistency level that involves more replicas. [Cursor] describes how to
// watch a variable, and [Growing] how to wait for a threshold.
//
// Inside a transaction (package txn) a write is an operation of the transaction: it is applied everywhere if the transaction
// commits, and nowhere if it does not. Transactions write in the order in which they commit, and a later one wins. A read inside
// a transaction sees that transaction's own writes. Transactions can write a variable once the builds of all silos declare it;
// until then they get a [*NotEverywhere].
//
// Elements of sets, and keys, are strings, integers, booleans, and arrays or structs of them.
//
// # Values
//
// The value of a [Map], a [Register] or an [MVRegister], and the element of a list, may also have slices, maps, pointers,
// times and floats. It is stored encoded, so each read returns a copy. An empty slice or map comes back as nil, and a time in
// UTC, without its monotonic reading. 0 and -0 are different values. A write with a NaN is refused.
//
// Such a value can be migrated: see docs/changing.md. A replica keeps the writer's bytes, and converts them in memory. So a
// migration runs on every node that loads the value, and must be pure and quick. If it or its reverse migration panics or returns
// a NaN, that build does not show the value. Nothing is lost, and siloctl get shows the reason.
//
// A writer stores each value in its own version and all earlier ones, and a build reads the latest version that it knows. A rule
// sees only that version. So if a rule or a hook (Config.Authorize) inspects the write, a silo defers a value whose version is
// newer than its build knows. If a rule checks the values of a variable, a write is therefore handled as follows:
//
//   - If a new device writes through an old silo, the change waits until the silos are upgraded.
//   - If the versions of the written value disagree, the change is rejected.
//   - If a migration panics or returns a NaN for the value, the change waits for a build that fixes the migration.
//
// The reverse migration (//grain:migrate back) must be deterministic. For example, it must ignore the machine's time
// zone. There is one exception: it may turn a Go map into a slice in any order, provided that the forward migration
// ignores that order. Every build needs both functions, including the builds for devices. grainc warns if one lacks them.
//
// Before a variable's first migration, upgrade all silos and devices to the current release of Martinelli. Silos of
// earlier releases do not check that the versions of a value agree. Devices of earlier releases may write back a
// version that they cannot read.
//
// # Costs and errors
//
// On a silo that has a replica of the variable, a read takes a lock, and decodes the elements that it returns. A write waits for
// the disk, together with all other pending writes (group commit). Elsewhere a write is a round trip to the nearest replica. So
// are reads that return a single fact: Contains, Len, Get, On, Count, and the Value of a counter. Other reads transfer the
// variable's whole state, with a round trip for each message that it fills. A client that reads the same data often should follow
// a view (package dataflow).
//
// Errors wrap one of these:
//
//	grains.ErrNotExecuted  the write was not made, and retrying it is safe
//	grains.ErrUnknown      the write may have been made; adding to a set again does no harm, adding to a
//	                       counter again may count twice, except with a Once
//	grains.ErrTooLarge     the change, or the name with the key, is over its limit
//	grains.ErrNoSuchKind   the node was started without the variable
//
// A write sends one copy to each other replica, and one small message that confirms that all replicas have it. With up to three
// replicas, they also forward it to each other. With more replicas, a replica that misses a write gets it from another replica
// after about 0.4 seconds. While a replica is down, the other replicas also announce each write to each other.
//
// After a crash, a replica may lack the last second of transactions, until a majority of the silos is up and it has
// caught up.
//
// A family creates the codec of its keys once, when it is declared, so no call has to examine the type. Keys of type string,
// int64 and [16]byte need no reflection. Structs and named types are read by reflection, which costs an allocation or two.
//
// # Memory
//
// A state takes the size of its contents, plus a few bytes per replica that has changed it. Each variable takes about
// 100 bytes of memory, even while it is only on disk. An unused variable is evicted from memory after one to two times
// the silo's Config.IdleAfter, or sooner near Config.MemoryLimit. A graph keeps its own copy of its sources in memory.
// A dataflow.ForEach or an invariant keeps one to two kilobytes per key.
//
// An emptied variable keeps its 100 bytes, and a tombstone on disk for what was removed, until [Family.Delete]. So a
// silo that missed the removal cannot bring an element back.
//
// # How a change travels
//
// A change has to be applied at a replica, but your code runs where the caller is. So [Handle.Mutate] runs your code on a copy of
// the state, under a placeholder identity. The resulting delta is called a draft. The replica adds its clock with Observe, and
// substitutes its own identity with Effect. Sets, counters, registers and maps need no copy: their operations are sent to the
// replica directly.
//
// # Elements in two builds
//
// A build may add a field to the struct of an element, key or value, remove one, or widen an integer. Replicas and
// devices keep the writer's bytes. So every build forwards data that it cannot read, and shows it after its upgrade. A
// build that lacks a field behaves as follows:
//
//   - It reads the element without the field. Elements or keys that differ only in that field appear once, in All, Len, Contains,
//     Watch and views. For such keys, a Map shows the value that was set last, an ORMap all their values together, and a
//     crdt.GMap one of them.
//   - A removal removes all stored elements or keys that the build showed as one, whichever build the replica runs.
//   - It adds an element, or writes under a key, without the field. The other build shows that as another element or key.
//   - It sets a value as a whole, so the field becomes zero.
//
// A build does not show an element, key or value with an integer that is too wide for it. A Register then looks unset.
// Nothing is lost, and other writes continue.
//
// A struct that embeds grains.Unknown keeps the fields of other builds, provided that you modify a value that you have read. A
// new value has no unknown fields. Elements and keys that differ in an unknown field are different in every build. A nested
// struct needs its own grains.Unknown.
//
// While a caller and its replica disagree on the fields of an element or key, Remove, Contains and Get make the replica
// scan the whole variable, and Len transfers the variable.
//
// A struct of CRDTs may gain a field too. A build that lacks the field stores and passes on its changes, but cannot
// make them. So during the upgrade:
//
//   - A change of the field goes to a replica that has it. If none is up, the error is grains.ErrNotExecuted.
//   - A transaction that changes it fails with a [*NotEverywhere], and a device's change waits, until all silos have the field.
//   - Replicas that lack the field are repaired only while its size is at most 1 MiB. Beyond that, they get what they have missed
//     after their upgrade.
//
// # Untrusted writers
//
// A replica compares each write of a device or of a client's session with its state, so that one writer cannot make the writes of
// others fail or vanish. A device finds its refused changes in Node.Refused.
//
//   - A write that changes a counter by an amount of up to 2²⁴, about 16 million, is accepted if the counter has enough capacity
//     left and its value stays within the type. It takes 200 billion other writes to use up that capacity.
//   - An amount above 2²⁴ must leave a capacity of 2⁵⁷ for each of its bits. A counter accepts only a few amounts near 2⁵⁶ in two
//     minutes. So it takes 100 million writes before an amount of a billion is rejected. No amount may be above 2⁵⁶.
//   - A timestamp that is more than a second ahead is clamped to that bound.
//   - A device's change that replaces a value to which a silo has given a future timestamp waits until that time, for up to an
//     hour. Beyond that it is refused: write with a [Level].
//   - A write is refused if it removes additions, or resets amounts, that no replica has seen. A device's change waits while a
//     silo may have seen them, even a silo that is down. The change may name additions that were lost with all replicas. For the
//     additions of removed silos, only 16 ranges of dots take effect. A device that still shows further additions must remove
//     them again.
//   - A write is refused if it removes an element of a Set or an RWSet that it does not name.
//   - A write is refused if it gives the rights of a bounded counter to anything other than a silo or transactions.
//
// Amounts in an ORMap have no bound: they use no capacity, and removing the key undoes them. A type of your own is checked only
// as far as it consists of types of package crdt.
//
// # The capacity of a counter
//
// A Counter has a row for each replica, which holds a sum of additions and a sum of subtractions, each up to 2⁶⁴. Transactions
// and devices share one row. A replica whose row is full leaves the write to the next replica, and concurrent writes cannot
// overfill a row. An amount that exceeds the remaining capacity fails with grains.ErrTooLarge, even from a trusted writer. So
// does a Mutate whose amounts exceed a row.
//
// Silos, and clients that connect to the silos' own port, are trusted with amounts, times and removals. They must keep the value
// within its type, because no replica knows all rows at once. Beyond its type, a Counter wraps around and a GCounter shows 2⁶⁴−1.
//
// # When a silo leaves
//
// A silo that shuts down gracefully, or learns that the other silos have removed it, first hands over the writes that only it
// has. That can fail if it is partitioned from the cluster, or if a replica does not answer. Its log then warns you to keep the
// data directory. A variable with one replica is handed over too. It is served again when its silo returns or is removed.
package variable

// # For maintainers
//
// This package implements both sides of a variable, and does no I/O of its own.
//
//   - The caller's side is a handle. It encodes an operation or a partial read, and passes it to the wire.Engine of its place.
//   - The replica's side is a wire.Lattice, which puts the type's codecs and operations behind an interface that uses only bytes.
//     Generated code creates it by calling SetKind and similar functions. Package host, the ledger and devices call it.
//     lattice.go implements it for all types.
//
// A write has two steps. Prepare adds to the operation what it observes in a state, such as the dots that a removal deletes.
// Effect turns the prepared operation into a delta, on behalf of one actor. Replicas then join that delta. Effect sees no state,
// only the actor's writer state, so it trusts the observations that the operation lists. Admission (admission.go) checks those
// observations first. The type origin tells Effect which of three paths the write has taken:
//
//   - An ordinary write is prepared and takes effect at one replica.
//   - A write in a transaction is prepared first, and takes effect in the ledger at the commit. Other transactions may have
//     committed in between. So the operation is rebased: it also observes their changes (origin.past). If that
//     is not possible, the operation fails with wire.ErrMissed, and has to be prepared again.
//   - A device prepares a write, and applies it at once under its own actor id. The ledger later applies the write under the
//     ledger's actor id, and translates the dots that the write has observed (origin.dotMapping).
//
// The struct typedLattice is the lattice of every type. A constructor fills in its codecs (states, ops), the steps of a write
// (operations), and the function hasContent. The other fields are optional. An object's method state returns the CRDT inside it.
//
// A handle embeds a base, which holds the wire.Engine of its place and the variable's id. The function read runs a callback on
// the state, and Engine.Mutate sends an operation. ask and askFor read a single fact. latticeOf, implOf and draftImplOf find
// the lattice that the node was started with, and fail if that lattice is of another type. A handle that embeds of[E] or
// flow.Of[E] tells dataflow graphs that it is a collection of E. The functions sourceKind and kindOf, and their variants for
// families, create the wire.Kind.
//
// Sets, maps, registers and lists store their elements encoded, so that one non-generic implementation serves all element types.
// There are two encoded forms, and an elementType has a codec for each:
//
//   - The type encoding (elementType.codec) holds the bytes that this build produces for an element. Readers use it.
//   - The type string (elementType.rawCodec, verbatim) holds the bytes that the writer has produced. Operations and deltas use
//     it, so that they have the same effect in every build. A state's method Encoded returns some or all of its elements in this
//     form.
//
// In a build that lacks a field, one element can match several stored elements. So the removals and partial reads of a build
// carry its mask (mask.go). withMask appends the mask to a list of removals, and splitMask separates it again. searchKeys selects
// the part of a state to search, matcher finds the stored elements there that match the caller's, and expandRemovals adds them to
// the list of removals.
//
// The files are organized as follows:
//
//	declarations, handles   variable.go, of.go, handles.go, and a file for each of set, map, register, counters, text, list
//	typed to encoded        encoding.go, the files *_impl.go, values.go, mask.go
//	merging by field        map_update.go, map_patch.go, map_record.go, map_refused.go
//	the replica's side      lattice.go, operations.go, draft_lattice.go, admission.go, device_ops.go, restamp.go
//	reads                   partial_read.go, watch.go, watch_handles.go, await.go, consistency.go
//	texts and lists         sequence.go, id_allocator.go, editor.go, editor_chunks.go, list_feed.go
//	for hooks and rules     authorize.go, authorize_edits.go
//	for package dataflow    feed.go, assign.go, move.go, move_targets.go
//
// # Terms
//
// docs/glossary.md defines the general terms. This package also uses the following:
//
//   - A node is a silo, a device or a client. An edge node is the node of a device. A friend is a device of another user that
//     shares a variable. A gateway is the part of a silo that serves devices.
//   - A device's visible state is what its reads show: the state from the silos, with the device's pending changes applied.
//   - A lattice is a CRDT, whose states merge by Join. "The lattice" of a variable is the wire.Lattice that wraps that CRDT.
//   - A kind (wire.Kind) describes a declared variable or family to the nodes that use it.
//   - A graph is a dataflow graph. A feed (flow.Feed) turns the deltas of a variable into changes of the graph's input.
//   - A migration converts a value between versions of its type: see "Values" above.
//   - A record of a map with MergeFields is the struct under one key, whose fields merge separately.
//   - Functions whose names begin with put or consume encode and decode a struct. They are generated, in format_gen.go.
//   - A hook is the function Config.Authorize. Like a rule, it decides whether a client or a device may make a write.
//   - A dot identifies one addition by an actor and a counter. A state's context (crdt.Context) contains all dots that the state
//     has seen. A dot that is in the context but belongs to no element has been removed. So a removal lists the dots that it has
//     observed.
//   - The parts of a composed type share one minter, so each part's context lacks the dots of the other parts. These gaps take up
//     space until their actor closes them.
//   - A counter has a row for each actor, which holds the sums of the actor's additions and of its subtractions.
//   - A host is any component that stores states of variables and calls their lattices, for example a silo's package host.
//   - An object is one state of a variable as a wire.Object.
//   - An actor is the identity under which a write takes effect: a replica, the ledger, or a device. Its minter (crdt.Minter)
//     allocates, or mints, its dots.
//   - The writer state is the private data that an actor stores about a variable: its minter, its row of a counter, or its part
//     of the state. Effect takes the old writer state and returns the new one.
//   - A draft is a delta that was created under a placeholder identity. It serves as an operation.
//   - The interfaces whose names end in Impl erase types: they work on encodings or on values of type any, so that Go compiles
//     the code behind them only once.
//   - An encoding is an element, a key or a value as this build encodes it.
//   - A mask lists the fields of an element that a build knows.
//   - A partial read (wire.Question) asks for a single fact, which the replica sends instead of its state.
//   - A probe is an insertion of one placeholder. It tells a writer where in a text or list its insertion attaches.
//   - A novelty is the part of a delta that was new to a state.
//   - The past of an operation (wire.Past) is the changes that other transactions made to the variable before the operation takes
//     effect.
//   - A dot mapping (crdt.Naming) determines which ids the dots of a device's change get when the change takes effect.
//   - A move is dataflow.Move, which transfers the changes of an old variable to a new one.
//   - In texts and lists, each character or element has a position (crdt.Placement), which is attached to a parent position. A
//     run (crdt.Run) is a range of consecutive ids. A crdt.Shape lists the positions, contents and deleted ids of an edit. The
//     writer's id allocator (crdt.Pen) assigns the ids, and its signature in the edit proves that the writer may use them.
//   - JoinTrace is a CRDT's Join that also reports the added and the removed items to callbacks.
//   - Package meter counts the memory that untrusted bytes take, while a node decodes them in a dry run.
