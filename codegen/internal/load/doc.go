// Package load reads and type-checks the packages that grainc looks at, as if what it is about to write
// were there already.
//
// The generated file of a package is never read: it may be absent, old or broken. In its place stands a
// stub that declares the names which people may refer to (GetX, Key, Grains, Shared), derived from a
// first, tolerant type-check. A second type-check then reports what is really wrong. All packages of the
// main module are checked from source, since they may depend on each other's generated names; all others
// come from export data.
//
// It is the first stage of the code generator grainc, which calls [Load] once. Package check reads the resulting [Program].
// The predicates in grain.go, which recognise the framework's types, serve both the stub and the later stages.
//
// # Terms
//
//   - target: a package that the command line names. Other packages of the module are loaded too, but get no files.
//   - stub: the stand-in for the generated file (stub.go). It exists only in memory, and its functions only panic.
//   - first pass: the first type-check. It skips function bodies, and its errors are ignored.
//   - lattice: a CRDT type. A struct with //crdt:lattice gets generated methods that make it one.
//   - observer: an interface that embeds grains.Observer. Its methods are one-way callbacks.
//   - index: a dataflow source with one row for each grain, made of what //grain:indexed marks in a state.
//   - export data: the compiler's description of a package's types. It has no function bodies and no comments.
//   - state: a field of a grain's struct that silos store: a grains.State or a txn.State.
//   - "invalid type": how go/types prints a type that it could not resolve. The first pass gives such types where a
//     declaration uses a generated name.
//   - Grains and Shared: the generated functions that list what silos host, and what clients need of that.
package load
