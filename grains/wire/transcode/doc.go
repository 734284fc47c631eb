// Package transcode, which is internal, turns JSON into the encoding of generated code, and back.
// It is an engine, and not for applications: see docs/stability.md.
//
// It needs only the schema tables that grainc generates, and none of the application's types. docs/http.md has the JSON form of
// each Go type.
//
// Browser programs link this package, so it uses neither reflection nor encoding/json. A Table and all its parts are read-only,
// and safe for concurrent use.
//
// # How it works
//
// grainc generates the function GrainSchema in each package. It returns a table of the package's types, methods and errors. This
// package follows that table, and turns JSON into the encoding of grains in one pass, and back. It writes the same bytes as
// generated code, because sets compare their elements by their bytes. It calls no methods such as MarshalJSON, because silos and
// tools convert values without their Go types. Protobuf's own JSON would show each int as a string, and each map as pairs.
//
// An error names the field, as in: order.lines[2].price: expected a number, found "true". A byte of a string that is not UTF-8
// becomes one of \udc80 to \udcff, as with Python's surrogateescape. Other lone surrogates become U+FFFD. A year outside 0 to
// 9999 has a sign and six digits or more. All NaNs become the same NaN.
//
// table.go and type.go build the Table from the schemas. fromjson.go encodes, with the JSON scanner of scan.go. tojson.go
// decodes. scalar.go and errors.go have both directions for numbers, bytes, times and errors.
//
// # Types and their encoding
//
// A [Type] has a Class. Of holds the types of its elements, or of its key and value. Fields holds the fields of a struct, each
// with its protobuf number and its JSON name. Len is the length of an array, or the bit size of a number.
//
//   - A field whose value is zero is left out. Only an Array always has all its elements.
//   - A Pointer that is not nil is wrapped, even if that message is empty. If its target can be null too, JSON has the target in
//     a one-element array, so that the two nulls differ.
//   - A Slice or an Array of numbers or booleans is packed into one field. Otherwise each element is a field: a string as it is,
//     anything else wrapped.
//   - An Entry has two fields, wrapped as fields 1 and 2. A Map is a list of entries, sorted by their encoded keys. In JSON it is
//     an object if its keys are strings or integers (NamesMembers), and else an array of entries.
//   - Arguments are encoded like a struct, except that a single argument is encoded standalone. JSON may give them as an array.
//   - A Reference to a grain has the text of its key as field 1. An Observer is a reference to a callback object, and becomes
//     null in JSON. Proto is an application's protobuf message, and is base64 like Bytes. With //grain:protojson, the schema has
//     a function that converts it (message.go).
//
// The encoder embeds a scanner, whose methods (text, number, object, array) read the next JSON value. It writes a nested message
// between beginField and endField, which fills in the length. Inner functions return an *[Error]. Its methods inField and atIndex
// prepend a name or an index to the path. They return nil for a nil error, so code calls them without a check.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The encoding is the protobuf form that generated codecs write. To encode is to turn JSON into it, and to decode is the
//     reverse.
//   - A value is standalone if it is a whole message: a struct as its fields, most other types as field 1. It is wrapped if that
//     message is a field of another message.
//   - A layer holds a stored value in one version of its type: see migrate.go of package wire.
//   - A kind is one declaration of the application: a grain, a variable, a view, a stream or a saga. A signal is a value that is
//     sent to a saga.
//   - A lattice is the type of a variable. A sentinel is a package-level error value, as opposed to an error struct.
//
// # Tests
//
// "make test-random" generates random interfaces. It passes random values from Go through JSON, the OpenAPI schemas and the
// generated TypeScript back to Go, and compares their bytes. "go test -fuzz FuzzJSON" searches for input that is misread.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package transcode
