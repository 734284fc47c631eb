// Package check turns a type-checked package into the model from which code is generated. It reports everything
// that prevents generation, each with its fix.
//
// It is the middle stage of the code generator grainc. Package load comes before it. Packages emit and client write files
// from its [Model]. All of it runs on one goroutine. For each package, grainc calls these in order:
//
//   - [Check] reads the declarations and their directives into a Model. The methods of checker do this work. They collect
//     problems and go on, so that the user sees all errors at once.
//   - [Model.Number] compares the model with the lock file, grain_gen.lock (package lock). The methods of numberer give
//     methods, fields, states and errors their numbers and their names in JSON. They refuse changes after which something
//     that was stored or sent would be misread or lost.
//   - [Model.Variants] splits the model by build constraints, and [Model.Schema] makes the table of types that silos read
//     at run time. The methods of describer fill that table.
//
// Many files hold one feature, with its methods of checker, of numberer and of describer together.
//
// # What the files share
//
// The checker, c, reads the package c.p into the model c.m. c.program.Source has the packages of the main module by path.
// Other modules have no syntax trees, so a search that reaches one ends there. c.inits has the initializers of the
// package-level variables of c.p. c.directives finds a directive by the position of the name below it, and has, argument and was
// mark it as used. Check reports those that stay unused. report adds an error, which prevents generation, and warn does not.
//
// A *[Type] says how one Go type is encoded. Its parts are Key, Elem and Fields, and reach returns all of them at any depth.
// Each Go type has one *Type, so pointers are compared. The checker gets one from typeOf (arguments and results),
// storedType (no references to grains), value (also encoded alike by all builds) or element (comparable by ==). Each of
// these returns nil after a report.
//
// The numberer, n, changes the lock file n.f in memory. An entry of a section is a number, a name and a shape, with notes
// such as the widths of its integers (Bits). Removals are found by marks:
//
//   - n.f.Section returns a section, makes it if necessary, and marks it as declared. Has and Peek only look, but they also
//     see what Section has just made. Unused lists the sections without a mark.
//   - Section.Take marks an entry as declared, and gives a new name a new number. It fails if the shape has changed. Missing
//     lists the entries without a mark. The file keeps them as retired, so that no number is given twice.
//   - A feature describes each declaration as a numbered, and passes those to assignNumbers. That calls Take. It also
//     applies renames and migrations, and reports changes. Its argument what only begins the names in reports.
//
// A file of format 1 (n.f.Format < lock.Format) has no kinds, widths, earlier names, variables, streams or subscriptions.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - directive: a comment such as //grain:readonly. Those of a method give it its traits.
//   - kind: the name under which a cluster knows the grains of one interface, such as "wine.User".
//   - implementation (Impl): a struct that embeds grains.Implements. A state is a field of it that silos store.
//   - declared name: the string in the declaration of a variable, a stream or a saga, as opposed to the name of its Go
//     variable.
//   - handle: the type through which code reads and writes a variable, such as variable.SetHandle. It says which CRDT that is.
//   - journal: a state that is stored as events. Its method Fold computes the value from them.
//   - builds: several run at once during an upgrade, and devices may keep an old one.
//   - node: a flow.Node, which is an operator of a dataflow graph and its view.
//   - Rule: a dataflow.Rule, which is a process, an invariant, a trigger, a bind or a move. It is no rule of permissions.
//   - lattice: a CRDT type. A dot store is what an ORMap holds under each key.
//   - room: a presence.Room, in which clients show each other values that are not stored.
//   - observer: an interface that embeds grains.Observer. Its methods are one-way callbacks.
//   - Stream: as a trait, a method that returns an iterator. As a type, a stream of published events.
//   - class: one of the ways in which a type is encoded ([Class]). Of a variable or a lattice: which CRDT it is, such as
//     "Set".
//   - shape: the text by which the lock file describes the encoding of a type, such as "map[string]Order".
//   - to lock: to record in the lock file, so that an incompatible change is refused later. A section of that file has the
//     entries of one thing, under a title such as "struct Order".
//   - derived: of a type, that it is neither stored nor sent in calls, like most elements of views. Its shape may change.
//   - stored call: a call of a durable or a reminder method. It waits in storage, so a later build must be able to read it.
//   - migration: a function that converts a stored value to its next version. Its way back is the opposite function.
//   - fingerprint: a hash of an interface (fingerprint.go), of the source text of a node's functions (source.go), or of a
//     journal's fold (migrate.go).
//   - lineage: the first fingerprint of an interface. Builds can call each other if they have the same lineage.
//   - code: of a variable or a node, a hash of what it computes that survives renames. It is made from the normal form
//     (normal.go).
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package check
