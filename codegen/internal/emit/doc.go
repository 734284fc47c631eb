// Package emit writes the generated file of a package.
//
// The encoders are plain statements that use wire.Reader and the functions of wire/append.go. A value is encoded into a reused
// buffer, so that only the result is allocated. Package roundtrip tests this by sending random values through the code that is
// generated for random interfaces.
//
// The generated function GrainSchema returns the contents of the lock file as a table for silos. The generated function Shared
// does not call it, so the linker leaves it out of browser applications that are written in Go. The generated function Grains
// calls it, and so does the edge node of a TypeScript browser application. Moving it to a file with //go:build !js would make
// Grains unavailable to programs that use it in a browser. The exception is a package that imports grains/query: its Shared
// includes the table, because queries use the table to read fields.
//
// This package is the last stage of the code generator grainc. Its input is a check.Model that package check has validated and
// numbered. [File] generates grain_gen.go, and [Proto] generates the .proto file of the flag -proto. Both return text, and grainc
// writes it to disk.
//
// The methods of emitter print Go source line by line, and go/format lays it out at the end. In comments, a method that "writes"
// something either prints it or returns it as source text. Helpers are generated on demand: a method that needs an encoder or a
// codec records the request and gets the helper's name, and File prints all requested helpers near the end.
//
// # What the files share
//
// e.m is the model. e.p prints a line. e.use imports a package and returns its name, as e.wire does for package wire. e.typ
// returns a Go type as text. e.declare records a generated name, so that grainc can report a clash with one of the application's
// names. e.codec, e.needFunctions and e.needBind request the helpers of a type.
//
// A check.Type describes how the Go type Go is encoded. Class is the kind of encoding, such as Int, Slice, Struct, Proto (a
// protobuf message) or Ref (a reference to a grain). Key, Elem and Fields are its parts. Name is unique in the file, and is the T
// in appendT and codecT. The classes Entry and Pair are elements of views, which package flow encodes. Unknown names the field in
// which a struct keeps the fields of newer builds.
//
// A check.Impl is a struct that implements a grain interface. Its Local is that interface, or nil if another package declares it.
// The methods then come from that package's generated function XMethods. A check.State is a field that silos store: a journal if
// it has an Event, a grains.State if it is Durable, and a txn.State otherwise.
//
// Numbers come from the lock file, grain_gen.lock, which keeps them the same in all builds.
//
// # Terms
//
//   - Grains and Shared: the generated functions that list the kinds that silos host, and the subset of them that clients need.
//   - variant: the part of a package that exists under one combination of build constraints. Each has its own generated file.
//   - location transparency: a setting of the lock file, with which local calls behave like remote calls.
//   - stub: the generated struct that implements a grain interface by making calls. A reference to a grain is a stub.
//   - kind: a wire.Kind, the run-time description of a grain type, a variable, a view or a stream.
//   - codec: a wire.Codec, with the functions that encode, decode and copy one type. The encoding is that of protobuf.
//   - standalone value: a value that is a whole message, such as a single argument or an element of a map. A value that is not a
//     struct is then field 1 of that message.
//   - mutable type: a type for which a plain Go copy would share memory with the original. Such a type gets a clone function.
//     With location transparency, types that hold a time or an error count as mutable too.
//   - to bind: to attach the references in a received value to the receiver's wire.Engine, so that their calls are made on behalf
//     of the receiver.
//   - node: an operator of a dataflow graph, with its view. An index is a node whose rows come from the states of grains.
//   - lattice: a CRDT type. A dot store is what an ORMap holds under each key.
//   - observer: an interface that embeds grains.Observer. Its methods are one-way callbacks.
//   - room: a presence.Room, in which clients show each other values that are not stored.
//   - history: the migrations of a stored type (check.History). Oldest is the first version that is still read. Each of Steps
//     converts to the next version, and may have a function Back for the opposite direction.
//   - fingerprint, code hash: hashes by which two builds tell whether they agree. For a node, the fingerprint covers the text of
//     its functions, and the code hash covers what they compute, regardless of names. For an interface, the fingerprint covers
//     its methods. Its lineage is its first fingerprint, and builds can call each other if their lineages are equal.
package emit
