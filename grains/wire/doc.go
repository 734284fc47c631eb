// Package wire, which is internal, holds what generated code and hosts share: identities, codecs, the sealed interfaces Place and
// Caller, and the tables ([]Kind) in which a package lists the declarations that a silo can host.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is exported for generated code and for silos. Applications use
// packages grains, variable, dataflow and txn instead.
//
// # The path of a call
//
// A stub builds a [call] from its arguments, and passes it to the [Engine] of the place that the stub came from. An engine that
// hosts the grain runs the call locally, on clones of any mutable arguments. Any other engine encodes the call, sends it to the
// grain's silo, and decodes the reply. Neither uses reflection. A one-way call ([Send]) is marked by its Traits. A method that
// returns an iterator ([StreamMethod]) is read through a series of calls. The activation keeps the grain's side of the iterator
// (stream_producer.go), which runs in the turns of those calls.
//
// Many options of a request are values of its context, with a pair of functions: WithX sets one, and XOf reads it. Many
// capabilities of an engine, an activation or a lattice are optional interfaces, which callers find by a type assertion.
//
// # Compatibility between builds
//
// A request identifies the interface that the caller was compiled with by an 8-byte fingerprint. If the fingerprints differ, the
// call still runs if both interfaces have the same lineage, which is the fingerprint at the time when the lock file was created.
// In that case, method and field numbers mean the same on both sides.
//
// A method's error is encoded with its text, and with its identity if it belongs to the interface's package or to the framework.
// An error of the call itself is a *[CallError] that nothing wraps. If a method returns the CallError of a call that it made itself, that
// error is nested in the method's error and marked as PassedOn.
//
// A reference is sent as the text of its key. Calls through a received reference are made as the receiver.
//
// The framework's own decoders read protobuf fields with [Field]. The decoders that grainc generates use [Reader]. Functions such
// as putBatch, takeSegment and decodeReminderChange are generated into format_gen.go, from pb tags and directives. A put function
// appends a message, and a take function decodes one into its argument.
//
// Untrusted bytes are first decoded in a dry run, in which package meter measures the memory that they need. Outside of a dry
// run, meter measures nothing.
//
// Some code is kept unreachable from browser programs, so that their WebAssembly bundles stay small.
//
// # What a grain stores
//
// A [Core] links the fields of a grain's struct to the host's side of the grain, an [Activation]. There are two kinds of state:
//
//   - Transactional state (txn.State, a [Cell]) is in the ledger, and changes only in transactions.
//   - Durable state (grains.State and grains.Journal, a [Saved]) is in records at a provider, outside of transactions.
//     Activation.Save writes one record, or removes it if its last argument is true. It is a compare-and-swap on the record's
//     version, which is "" if there is no record. A save whose response was lost may still take effect, so the version is then in
//     doubt, and the next save loads it first.
//
// Every kind also has methods and states that no interface declares. Their numbers begin at 1<<28:
//
//   - The state ReminderState is the list of a grain's reminders and pending durable calls.
//   - The method remind lists or changes that list. Its argument, a reminderChange, holds the number of the method that silos
//     should call and, for a durable call (Post), its arguments. The flag clear removes an entry instead. Method number 0 only
//     lists the entries.
//   - An expiry method deletes one field whose time to live has elapsed. DeliverNumber and redeliver deliver published events.
//
// # How a variable changes
//
// Object.Prepare adds to an operation what the operation observes in a state. Lattice.Effect turns the operation into a delta on
// behalf of one actor, and needs no state except that actor's private data, its writer state. Each replica then joins the delta.
// The operations of transactions and of devices are prepared first, and take effect in the ledger later.
//
// # Files
//
//	contracts      engine.go, place.go, kind.go, grain.go, schema.go
//	calls          call.go, ref.go, values.go, origin.go, cause.go, background.go, observer.go
//	errors         errors.go, callerror.go, errortree.go, denial.go
//	iterators      stream.go (the reader), stream_producer.go (the method), stream_registry.go, stream_budget.go, await.go
//	stored state   saved.go, journal.go, expire.go, migrate.go, stores.go
//	reminders      reminder.go, durable_call.go, deadletter.go
//	events         events.go, subscription.go
//	permissions    access.go, authorization.go, client_calls.go, decode_limits.go
//	encoding       append.go, codec.go, collect.go, reader.go, field.go, reader_merge.go, key.go
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//
//   - An actor is an author of changes to a variable: a replica, the ledger or a device. It is not a grain. A dot identifies one
//     addition by an actor and that actor's sequence number. A global variable is shared by regions, which are linked clusters.
//
//   - Invariants and triggers are processes that run an action, which is a function of the application. A move (dataflow.Move) is
//     a process that carries the changes of an old variable over to a new one. A bind (dataflow.Bind) is a process that writes
//     the output of a view to a set.
//
//   - grainc is the code generator. A stub is the type that it generates to call a grain.
//
//   - A node is a silo, a client or a device. In [NodeKind] it is a variable or an operator of a dataflow graph.
//
//   - An engine ([Engine]) is the set of services that a node provides to the code that runs on it. A host is the part of a silo
//     that runs grains, variables or views.
//
//   - A kind ([Kind]) is one declaration that can be hosted, such as a grain interface or a variable.
//
//   - The lock file is where grainc records the numbers of a package's methods, fields and errors. These numbers survive a rename.
//
//   - Location transparency is a setting in the lock file ([Interface.Transparent]). With it, a call to a grain on the caller's
//     own silo behaves like a call to another silo.
//
//   - Background work consists of the calls that silos make by themselves, such as reminder ticks, durable calls and event
//     deliveries. Work that runs out of attempts becomes a dead letter.
//
//   - A worker is a grain with //grain:worker, which each silo runs locally. [KindOptions.Sealed] is set for the framework's
//     internal kinds of grains, such as those of sagas and streams.
//
//   - An erasure permanently removes the stored data of a key.
//
//   - A lattice ([Lattice]) is the type of a variable. An operation is an encoded change. Preparing it adds what its writer
//     has observed, and its effect is a delta. Novelty is the part of a delta that was new to a replica.
//
//   - A stream is a method that returns an iterator, in the files stream*.go and in [StreamMethod]. Where a comment is about
//     events, subscribers or kinds, as in events.go and subscription.go, it is a stream of published events, as in the glossary.
//
//   - A durable call ([Post]) is stored together with the reminders of a grain. A tick is one firing of a reminder or a timer.
//
//   - The outcome of a call ("fate" in [WithoutFate]) is that it ran, that it did not run (ErrNotExecuted), or unknown
//     (ErrUnknown). The type knownOutcome tells the error encoder what is known about the outcome, so that it drops inner errors
//     that would contradict it.
//
//   - A request's [Values] are named strings and its [Origin], which identifies who started it. They propagate to the calls that
//     the request causes. [Values.Onward] returns the values that those nested calls carry.
//
//   - A [Slot] or [Cell] is a field of transactional state, and not a slot of the key space. A draft is the uncommitted value
//     that an open transaction has given it.
//
//   - A hook is Config.Authorize or Config.AuthorizeRead of a silo. The hooks of a grain are something else: its lifecycle
//     methods, such as OnActivate and OnDeactivate.
//
//   - Package faults lets tests inject bugs. If faults.Is reports true, the code omits a safeguard on purpose.
//
//   - A session is the connection of a client or a device through Silo.Edges or Silo.API. The type [Session] is a session token.
//
//   - A [Writer] is the identity under which a device makes changes. It is new each time the device opens its database.
//
//   - An ingress is the instance of a source of a dataflow graph. It numbers the updates that enter the graph.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package wire
