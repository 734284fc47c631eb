// Package check turns a type-checked package into the model from which code is generated. It reports every problem that prevents
// generation, together with advice on how to fix it.
//
// It is the middle stage of the code generator grainc. Package load comes before it. Packages emit and client write files
// from its [Model]. All of it runs on one goroutine. For each package, grainc calls these in order:
//
//   - [Check] reads the declarations and their directives into a Model. The methods of checker do this work. They collect
//     problems and continue, so that the user sees all errors at once.
//   - [Model.Number] compares the model with the lock file, grain_gen.lock (package lock). The methods of lockFileUpdater assign
//     numbers and JSON names to methods, fields, states and errors. They reject changes that would cause stored or sent data to
//     be misread or lost.
//   - [Model.Variants] splits the model by build constraints, and [Model.Schema] builds the table of types that silos read at run
//     time. The methods of schemaBuilder fill that table.
//
// Many files cover one feature, and hold the checker, lockFileUpdater and schemaBuilder methods for that feature.
//
// # What the files share
//
// The checker, c, reads the package c.p into the model c.m. c.program.Source holds the packages of the main module by path. Other
// modules have no syntax trees, so an analysis stops when it reaches another module. c.inits holds the initializers of the
// package-level variables of c.p. c.directives finds a directive by the position of the name below it. Its methods has,
// withArgument and formerName mark the directive as used, and Check reports the directives that remain unused. c.report adds an
// error, which prevents generation. c.warn adds a warning, which does not.
//
// A *[Type] describes how one Go type is encoded. Its parts are Key, Elem and Fields, and reachableTypes returns all parts at any
// depth. Each Go type has exactly one *Type, so types are compared by pointer. The checker gets a *Type from typeOf (arguments
// and results), storedType (no references to grains), valueType (also encoded identically by all builds) or elementType
// (comparable with ==). Each of these returns nil after reporting an error.
//
// The lockFileUpdater, n, updates the lock file n.f in memory. An entry of a section consists of a number, a name and a shape,
// with annotations such as the widths of its integers (Bits). Removed declarations are detected by marking those that still exist:
//
//   - n.f.Section returns a section, creates it if necessary, and marks it as declared. Has and Peek change nothing, but they
//     also see the sections that Section has just created. Unused lists the unmarked sections.
//   - Section.Take marks an entry as declared, and assigns a new number to a new name. It fails if the shape has changed. Missing
//     lists the unmarked entries. The file keeps them as retired, so that no number is assigned twice.
//   - A feature describes each declaration as an entrySpec, and passes the specs to assignNumbers. That method calls Take,
//     applies renames and migrations, and reports changes. Its argument prefix only affects the text of error messages.
//
// A lock file in the older format 1 (n.f.Format < lock.Format) has no kinds, widths, earlier names, variables, streams or
// subscriptions.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - directive: a comment such as //grain:readonly. The directives of a method determine its traits ([Traits]).
//   - target: a package for which grainc generates code.
//   - kind: the name under which a cluster knows the grains of one interface, such as "wine.User".
//   - stub: the generated struct that implements a grain interface by making calls. "The stub of package load" is something else:
//     the in-memory substitute for the generated file, with which a package is type-checked.
//   - Grains and Shared: the generated functions that list what silos host of a package, and the part of it that clients need.
//   - schema table: the description, as data, of all that a package stores and sends (schema.go).
//   - implementation (Impl): a struct that embeds grains.Implements. A state is a field of that struct that silos store.
//   - declared name: the string in the declaration of a variable, a stream or a saga, as opposed to the name of its Go variable.
//   - handle: the type through which code reads and writes a variable, such as variable.SetHandle. It determines the variable's
//     CRDT type.
//   - journal: a state that is stored as events. Its method Fold computes the value from them.
//   - build: one compiled version of the application. Several builds run at once during an upgrade, and devices may keep an old
//     one.
//   - node: a flow.Node, which is an operator of a dataflow graph and its view.
//   - Rule: a dataflow.Rule, which is a process, an invariant, a trigger, a dataflow.Bind or a dataflow.Move. It is not a
//     permission rule.
//   - source: an input of a dataflow graph, such as a variable or an index. "The source" of a package or a function is its Go
//     code.
//   - file store: a files.Store, which holds one file for each key.
//   - signal: a value that is sent to a run of a saga, and that a step of the kind Await waits for.
//   - lattice: a CRDT type. A dot store is what an ORMap holds under each key.
//   - room: a presence.Room, in which clients show each other values that are not stored.
//   - observer: an interface that embeds grains.Observer. Its methods are one-way callbacks.
//   - Stream: as a trait, a method that returns an iterator. As a type, a stream of published events.
//   - class: one of the ways in which a type is encoded ([Class]). The class of a variable or a lattice is its CRDT type, such as
//     "Set".
//   - shape: the text by which the lock file describes the encoding of a type, such as "map[string]Order".
//   - to lock: to record in the lock file, so that an incompatible change is refused later. A section of that file holds the
//     entries of one declaration, under a title such as "struct Order".
//   - transient type: a type that is neither stored nor sent in calls, like most elements of views. Its shape may change.
//   - stored call: a call of a durable or a reminder method. It waits in storage, so a later build must be able to read it.
//   - migration: a function that converts a stored value to its next version. Its reverse migration converts in the opposite
//     direction.
//   - fingerprint: a hash of an interface (fingerprint.go), of the source text of a node's functions (source_hash.go), or of a
//     journal's fold (migrate.go).
//   - lineage: the first fingerprint of an interface. Builds can call each other if they have the same lineage.
//   - code hash: a hash of what a variable or a node computes, which renames do not change ([Model.Code]). It is computed from
//     the normal form (normal.go).
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package check
