// Package client generates the files that clients of Silo.API are built from: a TypeScript module and an OpenAPI document. Both
// describe the JSON of package transcode. They are generated from the model, because the schema table has neither comments nor
// the names of Go variables.
//
// The code generator grainc calls [New] for its flags -ts and -openapi, once all packages are checked and numbered. It then
// calls [App.TypeScript], [App.OpenAPI] or both. Silo.API is the HTTP API of a silo. The files typescript*.go and
// openapi*.go cover the same declarations, one for each output.
//
// # The model
//
// A declaration has a Name in Go, which names it in the output. The API knows it by its DeclaredName, or an interface by its
// Kind. Its Key is nil unless it is a grain interface or has one instance per key. Fields called JSON hold the names that appear
// in JSON. A method with Stream returns an iterator, and Result is then the type of the elements.
//
// A check.Type describes the Go type Go. Class says how it is encoded, and Key, Elem and Fields are its parts. Ref is a reference
// to a grain, which is encoded as its key. Proto is a protobuf message. Entry and Pair are elements of views: an Entry is the key
// of a group (Key) and a value (Elem). A type is nullable if its JSON may be null.
//
// A check.Lattice has a Class, which is the name of one of the framework's CRDTs, such as "Set", and its type arguments in
// Args. For a lattice of the application the class is "". Struct then has its fields, unless the lattice is handwritten. A
// variable of the class "Of" has its lattice in Lattices[0].
//
// # Terms
//
//   - model: a check.Model, which holds the declarations that grainc has read from one Go package.
//   - kind: the name under which the API serves a grain interface, a variable, a view, a stream or a saga.
//   - runtime: the TypeScript package @martinelli/client. Generated code imports its schema functions as $.
//   - output: the TypeScript module or the OpenAPI document.
//   - lock file: a package's grain_gen.lock, which keeps its numbers and JSON names the same in all builds. A model is numbered
//     once check.Model.Number has read these.
//   - codec: in TypeScript, an object of the runtime that converts one type from and to JSON.
//   - lattice: a CRDT type. It is writable if the API has a JSON form for its changes (writable.go).
//   - node: an operator of a dataflow graph. Clients read its view.
//   - group: the rows of one key of a view. A view is paged if it is ordered, so that clients read a group in pages.
//   - room: a presence.Room, in which clients show each other values that are not stored.
//   - observer: an interface of one-way callbacks that a client implements.
//   - problem: the body of an HTTP error response.
//   - declared type: a struct or a recursive type. It gets a name in the output. Other types are written inline where they are
//     used.
package client
