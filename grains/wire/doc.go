// Package wire is what generated code and hosts share: identities, codecs, the sealed interfaces Place
// and Caller, and the tables ([]Kind) by which a package tells a silo what it can host.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is exported for generated code and for silos. Applications use
// packages grains, variable, dataflow and txn instead.
//
// The way of a call: a stub makes a [call] out of its arguments and hands it to the Engine of the place
// that it was got from. An engine that hosts the grain runs the call where it is, on clones of what is
// mutable; any other encodes it, sends it to the owner, and decodes the reply. Neither reflects. A one-way call
// (Send) is one whose Traits say so. A stream (StreamMethod) is made of several; the grain's side of it (source.go)
// is kept by its activation, and runs in the turns of those calls.
//
// # Between builds
//
// A request names the interface that the caller was compiled with, by a fingerprint of 8 bytes. If fingerprints differ,
// the call runs if both interfaces have the same lineage: the fingerprint at the time when the lock file was made. Then
// numbers mean the same on both sides.
//
// A method's error is encoded with its text, and with its identity if it belongs to the interface's package or to the
// framework. An error of the call itself is a plain *[CallError]. A method that returns such an error of another call
// wraps it in its own, marked as passed on.
//
// A reference travels as the text of its key. Calls through a received reference are made as the receiver.
//
// The engine reads protobuf fields with [Field], and the code of grainc with [Reader].
package wire
