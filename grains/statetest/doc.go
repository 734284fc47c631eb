// Package statetest tests providers of grains' durable state: see package grains/state.
//
//	func TestProvider(t *testing.T) {
//		statetest.Run(t, func(t *testing.T) state.Provider { return newProvider(t) })
//	}
package statetest

// For maintainers: statetest.go has the cases of every provider, list.go those of a state.Lister, forget.go those of a
// state.Fencer, and late.go those of saves that arrive late.
//
// # Terms
//
// An owner (state.Owner) is a silo's claim on a grain, with a fencing token that is greater for each later owner. After an owner
// has loaded, the provider must refuse earlier owners with state.ErrFenced: they are fenced. A version names one stored value. A
// save gives the version that it replaces, and a save without a value clears the field.
