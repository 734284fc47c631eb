// Package roundtrip sends random values through the encoders that grainc generates, and through the calls that use them, and
// reports any result that differs from what grainc's documentation promises. It is for grainc's own tests. It handles all types
// by reflection, so that one test body works for any generated code.
//
// The random tests of grainc generate packages, and a test that fills in a [Package] for each and calls [Package.Run]. Run tests
// the codecs of each method (roundtrip.go, json.go), then the text form of references, then whole calls (call.go). value.go
// generates the random values and compares them. A failed check panics, and Run returns it as an error.
//
// All files add methods to tester. Its field r is the only source of randomness, pkg is the package under test, and its method
// fail panics. budget is how many more values fill may generate before it leaves pointers, slices and maps empty, so callers set
// it first. transfer describes what the compared values have gone through, which determines what must be equal.
//
// # Terms
//
//   - stub, reference: the generated value that implements a grain interface by making calls.
//   - to bind: to attach the references in a decoded or copied value to an engine, through which they make calls.
//   - engine: the component that carries calls to grains. Here it is a small fake in place of a silo.
//   - stream: the iterator that a method returns.
//   - kind: a wire.Kind, the run-time description of a grain type. As a string, it is the name of that type.
//   - location transparency: a setting of a package, with which local calls behave like remote calls.
//   - schema table: the generated description of a package's types (wire.Schema).
//   - sentinel: an error variable of the package, which errors.Is must still recognise after a call.
//   - [Detour]: an external program in another language, such as generated TypeScript, through which a value's JSON makes a round
//     trip.
package roundtrip
