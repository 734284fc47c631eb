// Package client writes what clients of Silo.API are made from: TypeScript, and an OpenAPI document. Both describe the JSON
// of package transcode. They are written from the model, because the schema table has no comments and no names of Go variables.
//
// The code generator grainc calls [New] for its flags -ts and -openapi, once all packages are checked and numbered. It then
// calls [App.TypeScript], [App.OpenAPI] or both. Silo.API is the HTTP API of a silo. The files typescript*.go and
// openapi*.go cover the same declarations, one for each output.
//
// # Terms
//
//   - model: a check.Model, which is what grainc has read of one Go package.
//   - kind: the name under which the API serves a grain interface, a variable, a view, a stream or a saga.
//   - runtime: the TypeScript package @martinelli/client. Generated code imports its schema functions as $.
//   - codec: in TypeScript, an object of the runtime that converts one type from and to JSON.
//   - lattice: a CRDT type. It is writable if the API has a JSON form for its changes (composed.go).
//   - node: an operator of a dataflow graph. Clients read its view.
//   - declared type: a struct or a recursive type. It gets a name in the output. Other types are unfolded: written out
//     where they are used.
package client
