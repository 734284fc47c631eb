// Package load reads and type-checks the packages that grainc processes, as if their generated code already existed.
//
// The generated file of a package is never read, because it may be missing, outdated or broken. It is replaced by a stub that
// declares the names which application code may refer to (GetX, Key, Grains, Shared). The stub is derived from a first
// type-check, which ignores errors. A second type-check then reports the real errors. All packages of the main module are checked
// from source, since they may depend on each other's generated names; all other packages are imported from export data.
//
// It is the first stage of the code generator grainc, which calls [Load] once. Package check reads the resulting [Program].
// The predicates in grain.go, which recognise the framework's types, serve both the stub and the later stages.
//
// # Terms
//
//   - target: a package that the command line names. Other packages of the module are loaded too, but no files are generated for
//     them.
//   - stub: the substitute for the generated file (stub.go). It exists only in memory, and its functions only panic.
//   - first pass: the first type-check. It skips function bodies, and its errors are ignored.
//   - lattice: a CRDT type. A struct with //crdt:lattice gets generated methods that make it one.
//   - kind: something that a cluster knows by name, such as a grain interface, a variable or a view.
//   - lock file: a package's grain_gen.lock, which records how its types are encoded, so that incompatible changes are refused.
//   - schema table: the generated description, as data, of all that a package stores and sends.
//   - observer: an interface that embeds grains.Observer. Its methods are one-way callbacks.
//   - index: a dataflow source with one row for each grain, built from the states and fields that are marked with
//     //grain:indexed.
//   - export data: the compiler's description of a package's types. It has no function bodies and no comments.
//   - state: a field of a grain's struct that silos store: a grains.State or a txn.State.
//   - "invalid type": how go/types prints a type that it could not resolve. The first pass yields such types where a declaration
//     uses a generated name.
//   - Grains and Shared: the generated functions that list the kinds that silos host, and the subset of them that clients need.
package load
