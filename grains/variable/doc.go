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
// They make no call, and cost an allocation. Several goroutines may share a handle.
//
// In graphs of package dataflow, [Set], [GSet] and [RWSet] are collections of their elements, [Map] of its entries,
// [ORMap] of its keys, and [Counter], [GCounter] and [Register] of one element. The compiler refuses flow.From of any other type.
//
// # What is promised
//
// A write returns when the nearest replica has applied and logged it, on disk if the silo has one. From there it
// spreads. A read shows the nearest replica. All replicas that have received the same writes, in any order and any
// number of times, hold the same value (strong eventual consistency). During a partition, every side that has a
// replica goes on reading and writing. A variable is kept on three silos unless its declaration says otherwise.
//
// By default a read may miss a write that another replica has taken. [WithSession] gives read-your-writes and monotonic
// reads, and [WithLevel] has more replicas take part. [Cursor] describes how to watch a variable, and [Growing] how to wait
// for a threshold.
//
// Inside an atomic block (package txn) a write is an operation of the block: it is applied everywhere if the block
// commits, and nowhere if it does not. Blocks write in the order in which they commit, and a later one wins. A read
// inside a block shows what the block has written. Blocks can write a variable once the builds of all silos have it;
// until then they get a [*NotEverywhere].
//
// Elements of sets, and keys, are comparable values that grainc can encode. Builds may give their structs other fields:
// every replica keeps the writer's bytes, and a build shows elements that it cannot tell apart as one.
//
// # Costs and errors
//
// On a silo that keeps the variable, a read takes a lock, and decodes the elements that it returns. A write waits for the disk,
// together with all other writes that wait there. Elsewhere a write is a round trip to the nearest replica. So are reads that ask for one
// thing: Contains, Len, Get, On, Count, and the Value of a counter. Other reads transfer the variable's whole state, with
// a round trip for each message that it fills. A client that reads much of the same should follow a view (package
// dataflow).
//
// Errors wrap one of these:
//
//	grains.ErrNotExecuted  the write was not made, and repeating it is safe
//	grains.ErrUnknown      the write may have been made; adding to a set again does no harm, adding to a
//	                       counter again may count twice, except with a Once
//	grains.ErrTooLarge     the change, or the name with the key, is over its limit
//	grains.ErrNoSuchKind   the node was started without the variable
package variable
