// Package wire, which is internal, is what generated code and hosts share: identities, codecs, the sealed interfaces
// Place and Caller, and the tables ([]Kind) by which a package tells a silo what it can host.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is exported for generated code and for silos. Applications use
// packages grains, variable, dataflow and txn instead.
//
// # How a call goes
//
// A stub makes a [call] out of its arguments, and hands it to the [Engine] of the place that the stub came from. An engine
// that hosts the grain runs the call there, on clones of what is mutable. Any other engine encodes the call, sends it to
// the grain's silo, and decodes the reply. Neither uses reflection. A one-way call ([Send]) is one whose Traits say so. A
// method that returns an iterator ([StreamMethod]) is read by several calls. The grain's side of it (source.go) is kept by
// the activation, and runs in the turns of those calls.
//
// Many options of a request are values of its context, with a pair of functions: WithX sets one, and XOf reads it. Many
// abilities of an engine, an activation or a lattice are optional interfaces, which callers find by a type assertion.
//
// # Between builds
//
// A request names the interface that the caller was compiled with, by a fingerprint of 8 bytes. If fingerprints differ,
// the call runs if both interfaces have the same lineage: the fingerprint at the time when the lock file was made. Then
// numbers mean the same on both sides.
//
// A method's error is encoded with its text, and with its identity if it belongs to the interface's package or to the
// framework. An error of the call itself is a plain *[CallError]. A method that returns such an error of another call
// wraps it in its own, marked as passed on.
//
// A reference travels as the text of its key. Calls through a received reference are made as the receiver.
//
// The framework's own decoders read protobuf fields with [Field]. Those that grainc writes use [Reader]. Functions such as
// putBatch, takeSegment and decodeReminderChange are generated into format_gen.go, from pb tags and directives. A put
// function appends a message, and a take function decodes one into its argument.
//
// # What a grain stores
//
// A [Core] links the fields of a grain's struct to the host's side of the grain, an [Activation]. There are two sorts:
//
//   - Transactional state (txn.State, a [Cell]) is in the ledger, and changes only in atomic blocks.
//   - Durable state (grains.State and grains.Journal, a [Saved]) is in records at a provider, outside of blocks.
//     Activation.Save writes one record, or removes it if its last argument is true. It is a compare-and-swap on the record's
//     version, which is "" for no record. A save whose answer was lost may still arrive, so the version is then in doubt,
//     and the next save loads it first.
//
// Every kind also has methods and states that no interface declares. Their numbers begin at 1<<28:
//
//   - The state ReminderState is the list of a grain's reminders and waiting durable calls.
//   - The method remind lists or changes that list. Its argument, a reminderChange, has the number of the method that silos
//     are to call, and for a durable call (Post) its arguments. clear removes an entry instead. The number 0 only lists.
//   - An expiry method deletes one field whose time to live is over. DeliverNumber and redeliver bring published events.
//
// # How a variable changes
//
// Object.Prepare adds to an operation what it observes in a state. Lattice.Effect makes a delta of it, in the name of one
// actor, and needs no state but that actor's own record. Each replica then joins the delta. The operations of atomic blocks
// and of devices are prepared first, and take effect in the ledger later.
//
// # Files
//
//	contracts      engine.go, place.go, kind.go, grain.go, schema.go
//	calls          call.go, ref.go, values.go, origin.go, cause.go, background.go, observer.go
//	errors         errors.go, callerror.go, errortree.go, denial.go
//	iterators      stream.go (the reader), source.go (the method), streams.go, streamroom.go, await.go
//	stored state   saved.go, journal.go, expire.go, migrate.go, stores.go
//	reminders      reminder.go, post.go, letter.go
//	events         events.go, subscription.go
//	permissions    access.go, asked.go, outside.go, weigh.go
//	encoding       append.go, codec.go, collect.go, reader.go, field.go, parts.go, key.go
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//
//   - A dot names one addition, by an actor (a replica, the ledger or a device) and that actor's count. A global
//     variable is shared by regions, which are linked clusters.
//
//   - Invariants and triggers are processes that run an action. A move is a process that carries the changes of an old
//     variable over to a new one.
//
//   - grainc is the code generator. A stub is the type that it writes to call a grain.
//
//   - A node is a silo, a client or a device. In [NodeKind] it is a variable or an operator of a dataflow graph.
//
//   - An engine ([Engine]) is what a node does for the code that runs on it. A host is the part of a silo that runs
//     grains, variables or views.
//
//   - A kind ([Kind]) is one declaration that can be hosted, such as a grain interface or a variable.
//
//   - A locked number is that of a method, a field or an error in grainc's lock file. It survives a rename.
//
//   - A lattice ([Lattice]) is the type of a variable. An operation is an encoded change. Preparing it adds what its writer
//     has observed, and its effect is a delta. Novelty is the part of a delta that was new to a replica.
//
//   - A stream is a method that returns an iterator, except in events.go and subscription.go, which are about published events.
//
//   - A post ([Post]) is a durable call. It is stored among the reminders of a grain. A tick is one firing of a reminder or a timer.
//
//   - The fate of a call is whether it ran: it did, it did not (ErrNotExecuted), or nobody knows (ErrUnknown). The type
//     fate tells the encoder of an error what is known of that, so that it drops inner errors which would say otherwise.
//
//   - A request's [Values] are named texts and its [Origin], which says who has begun it. They go on with the calls that
//     it causes.
//
//   - To weigh untrusted bytes is to decode them on trial, while package meter counts the memory. Outside of a trial,
//     meter counts nothing.
//
//   - A [Slot] or [Cell] is a field of transactional state, and not a slot of the key space. A draft is the value that an open
//     atomic block has given it.
//
//   - A hook is Config.Authorize or Config.AuthorizeRead of a silo.
//
//   - A session is the connection of a client or a device through Silo.Edges or Silo.API. The type [Session] is a session token.
//
//   - The way back of a migration converts a value to its earlier version, so that earlier builds can read it.
//
//   - An opening ([Writer]) is the name under which a device makes changes. It is new each time the device opens its database.
//
//   - An ingress is the instance of a source of a dataflow graph. It numbers the updates that enter the graph.
//
//   - A page is a program for the browser, except in [Query]. Code is kept out of reach of pages so that they stay small.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package wire
