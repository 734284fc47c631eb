// Package statetest tests providers of grains' durable state: see package grains/state.
//
//	func TestProvider(t *testing.T) {
//		statetest.Run(t, func(t *testing.T) state.Provider { return newProvider(t) })
//	}
package statetest

// For maintainers: statetest.go has the test cases for every provider, list.go those for a state.Lister, forget.go those for a
// state.Fencer, and late.go those for saves that reach the storage after the caller has given up.
//
// # Terms
//
// An owner (state.Owner) is an activation of a grain, with a fencing token that is greater for each later owner. After an owner
// has loaded, the provider must refuse earlier owners with state.ErrFenced: they are fenced. A version identifies one stored
// value. A save specifies the version that it replaces, and a save without a value clears the field.
