// Package emit writes the generated file of a package.
//
// The encoders are plain statements on wire.Reader and the functions of wire/append.go. An encoding is made in a reused
// buffer, so that only the result is allocated. Package roundtrip sends random values through the code generated for
// random interfaces.
//
// GrainSchema has what the lock file has, as a table for silos. It is a function that Shared does not call, so the linker
// leaves it out of pages in Go. Grains calls it, and so does the worker of a TypeScript page. A file with //go:build !js
// would take Grains away from programs that use it in a browser. The exception is a package that imports grains/query: its
// Shared has the table, because a query reads fields by it.
//
// It is the last stage of the code generator grainc. Its input is a check.Model that package check has validated and
// numbered. [File] makes grain_gen.go, and [Proto] makes the .proto file of the flag -proto. Both return text, and grainc
// writes it to disk.
//
// The methods of emitter print Go source line by line, and go/format lays it out at the end. In comments, a method that
// "writes" something either prints it or returns it as source text. Helpers are generated on demand: a method that needs an
// encoder or a codec notes that and gets its name, and File prints all that was noted near the end.
//
// # Terms
//
//   - stub: the generated struct that implements a grain interface by making calls. It is what a reference to a grain is.
//   - kind: a wire.Kind, the run-time description of a grain type, a variable, a view or a stream.
//   - codec: a wire.Codec, with the functions that encode, decode and copy one type. The encoding is that of protobuf.
//   - to stand alone: a value does so if it is a whole message, such as a single argument or an element of a map. A value
//     that is no struct is then field 1 of that message.
//   - mutable: of a type, that a plain Go copy would share memory with the original. Such a type gets a clone function.
//   - to bind: to attach the references in a received value to the receiver's wire.Engine, so that they call as the
//     receiver.
//   - node: an operator of a dataflow graph, with its view. An index is a node whose rows come from the states of grains.
//   - lattice: a CRDT type.
//   - page: an application in a browser.
package emit
