// Package crdttest provides property tests for the laws that every type of package crdt must obey: the lattice laws hold,
// applying a mutator equals joining its delta, novelties are minimal, the order agrees with join, encodings are canonical,
// exchanging digests repairs replicas, and states, deltas and novelties share no mutable memory. Run [Laws] on a lattice of your
// own, and [Drafts] if it has an Effect.
//
// A novelty is what Join returns: the part of a delta that was new. A draft is a delta that has no replica id yet; see
// [crdt.Operation].
//
// The laws say nothing about what a state means: a type that loses every write converges too. So also test your type
// against a specification. The tests of this package do that for sets, flags, registers, maps and graphs. They use
// random histories of replicas that crash, and that receive deltas late, twice, out of order or never.
package crdttest
