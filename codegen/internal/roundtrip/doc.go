// Package roundtrip sends random values through the encoders that grainc generates, and through the calls that use
// them, and says where what comes back is not what the documentation of grainc promises. It is for grainc's own
// tests: it looks at all types by reflection, so that one body serves whatever was generated.
//
// The random tests of grainc generate packages, and a test that fills in a [Package] for each and calls [Package.Run]. Run
// tests the codecs of each method (roundtrip.go, json.go), then the text form of references, then whole calls (call.go).
// value.go makes the random values and compares them. A failed check panics, and Run returns it as an error.
//
// All files extend tester. Its r is the only source of randomness, p is the package under test, and fail panics. left is
// how many more values fill may make before it leaves pointers, slices and maps empty, so callers set it first. transfer says
// what the compared values have gone through, which decides what must be equal.
//
// # Terms
//
//   - stub, reference: the generated value that implements a grain interface by making calls.
//   - to bind: to attach the references in a decoded or copied value to an engine, through which they call.
//   - engine: what carries calls to grains. Here it is a small fake in place of a silo.
//   - stream: the iterator that a method returns.
//   - sentinel: an error variable of the package, which errors.Is must still recognise after a call.
//   - mutable: of a type, that a plain Go copy would share memory with the original.
//   - hostile bytes: truncated, mutated or random input for a decoder.
//   - detour: a round trip of a value's JSON through a program in another language, such as generated TypeScript.
package roundtrip
