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
// A declaration only names the variable and its type; grainc lists it among the package's kinds. On (of a single
// variable) and At (of a family) return a handle on any [Place]: a client, a silo, a grain, or the turn of a process.
// They make no remote call, and cost one allocation. Several goroutines may share a handle.
//
// In graphs of package dataflow, [Set], [GSet] and [RWSet] are collections of their elements, [Map] of its entries,
// [ORMap] of its keys, and [Counter], [GCounter] and [Register] of one element. The compiler refuses flow.From of any other type.
//
// # What is promised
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
// Inside a transaction (package txn) a write is an operation of the transaction: it is applied everywhere if the
// transaction commits, and nowhere if it does not. Transactions write in the order in which they commit, and a later
// one wins. A read inside a transaction sees that transaction's own writes. Transactions can write a variable once the
// builds of all silos have it; until then they get a [*NotEverywhere].
//
// Elements of sets, and keys, are strings, integers, booleans, and arrays or structs of them.
//
// # Values
//
// The value of a [Map], a [Register] or an [MVRegister], and the element of a list, may also have slices, maps, pointers,
// times and floats. It is stored encoded, so each read returns a copy. An empty slice or map comes back as nil, and a time in
// UTC, without its monotonic reading. 0 and -0 are different values. A write with a NaN is refused.
//
// Such a value can be migrated: see docs/changing.md. A replica keeps the writer's bytes, and converts them in memory.
// So a migration runs on every node that loads the value, and must be pure and quick. If it or its reverse migration
// panics or returns a NaN, that build does not show the value. Nothing is lost, and siloctl get says why.
//
// A writer stores each value in its own version and all earlier ones, and a build reads the latest that it has. A rule
// sees only that version. So a silo defers a value of a later version if a rule or a hook looks at the write. If a
// rule checks the values of a variable, a write is therefore handled as follows:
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
// On a silo that keeps the variable, a read takes a lock, and decodes the elements that it returns. A write waits for
// the disk, together with all other pending writes (group commit). Elsewhere a write is a round trip to the nearest
// replica. So are reads that ask for one thing: Contains, Len, Get, On, Count, and the Value of a counter. Other reads
// transfer the variable's whole state, with a round trip for each message that it fills. A client that reads the same
// data often should follow a view (package dataflow).
//
// Errors wrap one of these:
//
//	grains.ErrNotExecuted  the write was not made, and retrying it is safe
//	grains.ErrUnknown      the write may have been made; adding to a set again does no harm, adding to a
//	                       counter again may count twice, except with a Once
//	grains.ErrTooLarge     the change, or the name with the key, is over its limit
//	grains.ErrNoSuchKind   the node was started without the variable
//
// A write sends one copy to each other replica, and one small message that says that all have it. With up to three
// replicas, they also forward it to each other. With more replicas, one that misses a write gets it from another after
// about 0.4 seconds. While a replica is down, the others also announce each write to each other.
//
// After a crash, a replica may lack the last second of transactions, until a majority of the silos is up and it has
// caught up.
//
// A family makes the codec of its keys once, when it is declared, so no call has to examine the type. Keys of type
// string, int64 and [16]byte need no reflection. Structs and named types are read by reflection, which costs an
// allocation or two.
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
// A change has to be made at a replica, but your code runs where the caller is. So [Handle.Mutate] runs it on a copy of
// the state, under an identity that belongs to nobody. The resulting delta is a draft. The replica adds its clock with
// Observe, and puts in its own identity with Effect. Sets, counters, registers and maps need no copy: their operations
// are sent to the replica directly.
//
// # Elements in two builds
//
// A build may add a field to the struct of an element, key or value, remove one, or widen an integer. Replicas and
// devices keep the writer's bytes. So every build forwards data that it cannot read, and shows it after its upgrade. A
// build that lacks a field behaves as follows:
//
//   - It reads the element without the field. Elements or keys that differ only there show once, in All, Len, Contains,
//     Watch and views. Of such keys, a Map shows the value that was set last, an ORMap all their values together, and a
//     crdt.GMap one of them.
//   - It removes all that it showed as that element or key, whichever build the replica has.
//   - It adds an element, or writes under a key, without the field. The other build shows that as another element or
//     key.
//   - It sets a value as a whole, so the field becomes zero.
//
// A build does not show an element, key or value with an integer that is too wide for it. A Register then looks unset.
// Nothing is lost, and other writes continue.
//
// A struct that embeds grains.Unknown keeps the fields of other builds, if you change a value that you have read. A new
// value has no unknown fields. Elements and keys that differ in an unknown field are different in every build. A nested
// struct needs its own grains.Unknown.
//
// While a caller and its replica disagree on the fields of an element or key, Remove, Contains and Get make the replica
// scan the whole variable, and Len transfers the variable.
//
// A struct of CRDTs may gain a field too. A build that lacks the field stores and passes on its changes, but cannot
// make them. So during the upgrade:
//
//   - A change of the field goes to a replica that has it. If none is up, the error is grains.ErrNotExecuted.
//   - A transaction that changes it fails with a [*NotEverywhere], and a device's change waits, until all silos have
//     it.
//   - Replicas that lack the field are repaired only while it has at most 1 MiB. Beyond that, they get what they have
//     missed after their upgrade.
//
// # Writers who are not trusted
//
// A replica compares each write of a device or session with its state, so that one writer cannot make the writes of
// others fail or vanish. A device finds its refused changes in Node.Refused.
//
//   - An amount of up to 2²⁴, about 16 million, is accepted if the counter has room and its value stays within the
//     type. It takes 200 billion other writes to use up that room.
//   - A larger amount must leave 2⁵⁷ of room for each of its bits. A counter accepts only a few amounts near 2⁵⁶ in two
//     minutes. So it takes 100 million writes before an amount of a billion is rejected. No amount may be above 2⁵⁶.
//   - A timestamp that is more than a second ahead is clamped to that bound.
//   - A device's change that replaces a value to which a silo has given a future timestamp waits until that time, for
//     up to an hour. Beyond that it is refused: write with a [Level].
//   - A write is refused if it removes additions, or resets amounts, that no replica knows. A device's change waits
//     while a silo may know them, even one that is down. It may name additions that were lost with all replicas. Of the
//     additions of removed silos, 16 ranges of dots count. A device that shows further ones must remove them again.
//   - A write is refused if it removes an element of a Set or an RWSet that it does not name.
//   - A write is refused if it gives the rights of a bounded counter to anything other than a silo or transactions.
//
// Amounts in an ORMap have no bound: they need no room, and removing the key undoes them. A type of your own is checked
// only as far as it consists of types of package crdt.
//
// # The room of a counter
//
// A Counter has a row for each replica, which holds 2⁶⁴ of additions and as much of subtractions. Transactions and
// devices share one row. A replica whose row is full leaves the write to the next one, and concurrent writes cannot
// overfill a row. An amount for which there is no room fails with grains.ErrTooLarge, even from a trusted writer. So
// does a Mutate whose amounts exceed a row.
//
// Silos, and clients of their own port, are trusted with amounts, times and removals. They must keep the value within
// its type, because no replica knows all rows at once. Beyond its type, a Counter wraps around and a GCounter shows
// 2⁶⁴−1.
//
// # When a silo leaves
//
// A silo that shuts down gracefully, or learns that the others have removed it, first hands over the writes that only
// it has. That can fail if it is cut off, or if a replica does not answer. Its log then warns you to keep the data
// directory. A variable with one replica is handed over too. It is served again when its silo returns or is removed.
package variable

// # For maintainers
//
// This package has both ends of a variable, and no I/O of its own.
//
//   - The caller's end is a handle. It encodes an operation or a question, and gives it to the wire.Engine of its place.
//   - The replica's end is a wire.Lattice: the type's codecs and operations behind an interface of bytes. Generated code calls
//     SetKind and its like to make it. Package host, the ledger and devices call it. lattice.go implements it for all types.
//
// A write has two steps. Prepare adds to the operation what it observes in a state, such as the dots that a removal ends.
// Effect turns the prepared operation into a delta, in the name of one actor. Replicas then join that delta. Effect sees no
// state, only the actor's own record, so it believes what the operation says that it has observed. Admission (admit.go) checks
// that claim first. The type origin tells Effect which of three ways the write has come:
//
//   - An ordinary write is prepared and takes effect at one replica.
//   - A write in an atomic block is prepared first, and takes effect in the ledger at the commit. Other blocks may have come
//     between. So the operation observes again, "late", what they did (origin.past). If it cannot, it fails with wire.ErrMissed,
//     and has to be prepared again.
//   - A device prepares a write, and applies it at once under a name of its own. The ledger later applies it under the ledger's
//     name, and translates the dots that it has observed (origin.naming).
//
// The struct typed is the lattice of every type. A constructor fills in its codecs (states, ops), its steps (operations), and
// whether a state shows anything (shows); the other fields are optional. An object's method state returns the CRDT inside.
//
// A handle embeds a base: the wire.Engine of its place, and the variable's id. The function read runs a callback on the state,
// and Engine.Mutate sends an operation. ask and askFor read one fact. lattice, engineOf and draftEngineOf find the lattice that
// the node was started with, and fail if that is of another type. A handle that embeds of[E] or flow.Of[E] tells dataflow
// graphs that it is a collection of E. The functions source and kindOf, and their forms for families, make the wire.Kind.
//
// Sets, maps, registers and lists hold their elements encoded, so that one compiled engine serves all element types. Two forms
// occur, and an elementType has a codec for each:
//
//   - The type encoding (elementType.codec) has the bytes that this build makes of an element. Readers use it.
//   - The type string (elementType.written, verbatim) has the bytes that the writer has made. Operations and deltas use it, so
//     that they have the same effect in every build. A state's method Encoded returns some or all of its elements in this form.
//
// A build that lacks a field means several stored elements by one. So its removals and questions carry its mask (mask.go).
// marked appends the mask to a list of removals, and unmarked takes it off. among selects the part of a state to search,
// meant finds the elements there that the caller means, and widened adds those to the list.
//
//	declarations, handles   variable.go, of.go, handles.go, and a file for each of set, map, register, counters, text, list
//	typed to encoded        encoding.go, the files *_engine.go, values.go, mask.go
//	merging by field        map_update.go, map_patch.go, map_record.go, map_refused.go
//	the replica's end       lattice.go, operations.go, drafts.go, admit.go, naming.go, restamp.go
//	reads                   ask.go, watch.go, changes.go, await.go, consistency.go
//	texts and lists         sequence.go, pens.go, editor.go
//	for hooks and rules     authorize.go, edited.go
//	for package dataflow    feed.go, assign.go, carry.go, carry_targets.go
//
// # Terms
//
//   - A silo is a server. A device keeps copies of variables, and changes them also offline. A node is either, or a client. A
//     build is one compiled version of the application, and a release one version of the framework.
//   - An atomic block, or block, is a transaction. The ledger is the Raft log that decides blocks and the changes of devices.
//     A group is changes of a device that take effect all or none. A friend is a device of another user that shares a variable.
//   - A process is a function that runs again when what it has read changes. A turn is one such run, or one call of a grain.
//   - A rule, or the hook Config.Authorize, judges whether a client or a device may make a write.
//   - A dot names one addition: an actor and its count. A state's context (crdt.Context) has all dots that it has seen. A dot
//     that is in the context and at no element is removed. So a removal lists the dots that it has observed.
//   - The parts of a composed type share one minter, so each part's context lacks the dots of the others. Such gaps take room
//     until their actor closes them.
//   - A counter has a row for each actor: the sums of its additions and of its subtractions.
//   - A host is whatever keeps states of variables and calls their lattices: a silo's package host, for example.
//   - An object is one state of a variable as a wire.Object.
//   - An actor is the identity under which a write takes effect: a replica, the ledger, or a device. Its minter (crdt.Minter)
//     hands out its dots.
//   - The own record, "own" in the code, is what an actor stores for itself about a variable: its minter, its row of a counter,
//     or its part of the state. Effect takes the old record and returns the new one.
//   - A draft is a delta that was made under a placeholder identity. It serves as an operation.
//   - An engine is the part of a type that works on encodings or on values of type any, so that Go compiles it once. The field
//     base.engine is something else: the wire.Engine of a place.
//   - An encoding is an element, a key or a value as this build encodes it.
//   - A mask lists the fields of an element that a build knows.
//   - A question is a small read that a replica answers in place of sending its state.
//   - A probe is an insertion of one placeholder. It tells a writer where in a text or list its insertion attaches.
//   - A novelty is the part of a delta that was new to a state.
//   - A stranger is a writer who is not trusted. A change is "handed" if a device has prepared it and handed it in.
//   - The past of an operation (wire.Past) is what other atomic blocks did to the variable before the operation takes effect.
//   - A naming (crdt.Naming) says how the dots of a device's change are named when it takes effect.
//   - A move is dataflow.Move, which carries the changes of an old variable over to a new one.
//   - A migration's way back converts a value to an earlier version (//grain:migrate back).
//   - In texts and lists, a place is the position of one character or element, and a run (crdt.Run) is a range of consecutive ids.
//     Each place is attached to a parent place. A shape (crdt.Shape) lists the places, contents and deleted ids of an edit. The
//     writer's pen (crdt.Pen) gives out the ids, and its signature in the edit proves that the writer may use them.
//   - JoinTrace is a CRDT's Join that also reports to callbacks what has come and what has gone.
//   - Package meter counts the memory that untrusted bytes take, while a node decodes them on trial.
