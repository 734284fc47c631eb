package crdt

import "fmt"

// equalsItself reports whether v is equal to itself. That is false for NaN, and for values that contain a NaN.
func equalsItself[K comparable](v K) bool {
	w := v
	return v == w
}

// mustEqualItself panics for a key that could never be looked up again. Each join would treat such a key as a new one.
func mustEqualItself[K comparable](k K) {
	if !equalsItself(k) {
		panic(fmt.Sprintf("crdt: %v is not equal to itself, so it could never be found again: do not use NaN in keys or elements", k))
	}
}

// checkKey fails when a decoded key or element is not equal to itself.
func checkKey[K comparable](r *reader, k K) {
	if r.err == nil && !equalsItself(k) {
		r.fail("%v is not equal to itself", k)
	}
}
