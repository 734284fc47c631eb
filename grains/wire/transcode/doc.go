// Package transcode turns JSON into the encoding of generated code, and back.
// It is an engine, and not for applications: see docs/stability.md.
//
// It needs only the schema tables that grainc writes, and none of the application's types. docs/http.md has the JSON form of
// each Go type.
//
// Pages link this package, so it uses neither reflection nor encoding/json. A Table and all its parts are only read, by any
// number of goroutines.
//
// # How it works
//
// grainc writes the function GrainSchema into each package. It returns a table of the package's types, methods and errors. This
// package follows that table, and turns JSON into the encoding of grains in one pass, and back. It writes the same bytes as
// generated code, because sets tell their elements apart by their bytes. It calls no methods such as MarshalJSON, because silos
// and tools convert values without their Go types. Protobuf's own JSON would show each int as a string, and each map as pairs.
//
// An error names the field, as in: order.lines[2].price: expected a number, found "true". A byte of a string that is not UTF-8
// becomes one of \udc80 to \udcff, as with Python's surrogateescape. Other lone surrogates become U+FFFD. A year outside 0 to
// 9999 has a sign and six digits or more. All NaNs become the same one.
//
// table.go and type.go build the Table from the schemas. fromjson.go encodes, with the JSON scanner of scan.go. tojson.go
// decodes. scalar.go and errors.go have both directions for numbers, bytes, times and errors.
//
// # Terms
//
//   - The encoding is the protobuf form that generated codecs write. To encode is to turn JSON into it, and to decode is the reverse.
//   - A value is alone if it fills a message: a struct as its fields, most other types as field 1. It is wrapped if that
//     message is a field of another message.
//   - A layer holds a stored value in one version of its type: see migrate.go of package wire.
//   - A lattice is the type of a variable. A page is a program for the browser.
//
// # Tests
//
// "make test-random" generates random interfaces. It passes random values from Go through JSON, the OpenAPI schemas and the
// generated TypeScript back to Go, and compares their bytes. "go test -fuzz FuzzJSON" searches for input that is misread.
package transcode
