// Package lock reads and writes the lock file, which records the numbers that generated code sends and stores. The file is in the
// same directory as the generated code.
//
// The file is text. It has one section for each declaration that is stored or has numbers (an interface, a struct, the state of a
// grain, a variable, a stream, the errors of a package), and one line for each number:
//
//	interface User
//		lineage 0x8a2c0f1d5b3e7a94
//		version 3
//		kind wine.User
//		key string
//		1 Balance () int // readonly; bits 32; was Credit
//		2 Purchase (string) Order // retired
//
// A shape may be followed by notes: the directives of a method, whether its calls were ever stored, the arguments of a stored
// call, the widths of integers unless all have 64 bits, earlier names, JSON names, and the names of renamed parameters. A file of
// format 1 has only the directives, and no kinds, variables, streams, views, processes or subscriptions. The oldest files have no
// keys and no directives either.
//
// The line "location transparent", before the sections, is the file's only setting (see [File.Transparent]). Older versions of
// grainc treat it as an empty section, and keep it.
//
// The lineage of an interface is the fingerprint that it had when its numbers were first assigned. Versions of an interface that
// have the same lineage can communicate.
//
// A number is never reused: a removed declaration stays in the file as a retired line, or as a dropped section.
//
// The code generator grainc calls [Parse]. Package check then applies the renames, and calls [File.Section] and [Section.Take]
// for everything that the source declares. At the end, [File.Diff] describes the changes, and [File.String] returns the new text.
// Package check decides which changes are allowed. This package has nothing to do with mutexes, and is not safe for concurrent
// use.
//
// # Terms
//
//   - entry: one line with a number, a name and a shape.
//   - title: the first line of a section, such as "interface User".
//   - shape: text that describes how a value, or the arguments and the result of a method, are encoded.
//   - kind: the name under which a cluster knows and stores the grains of an interface.
//   - fingerprint: a hash of an interface's key and methods, and of how their arguments and results are encoded.
//   - locked: recorded in the lock file, as opposed to declared in the source.
//   - directives, traits: the properties of a method that comments such as //grain:readonly declare.
//   - stored call: a call of a durable or a reminder method. It waits in storage, so later builds must be able to read it.
//   - declared: Section.Take was called for the entry since Parse, or File.Section for the section, so the source still has it.
//     The undeclared entries of a declared section are written as retired.
//   - refused: Take was given a shape that differs from the locked one. The entry keeps its shape, and records the new one for
//     Diff.
//   - retired: removed from the source. The entry stays, so that its number is never reused.
//   - dropped: a section was removed from the source with //grain:dropped, although its data may still be stored.
package lock
