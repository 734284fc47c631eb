//go:build !linux

package osfile

// KeepHolds does nothing outside of Linux.
func KeepHolds() {}

// Hold does nothing outside of Linux.
func Hold(string) (release func(), err error) { return func() {}, nil }

// DiedHolding proves nothing outside of Linux.
func DiedHolding(string) bool { return false }
