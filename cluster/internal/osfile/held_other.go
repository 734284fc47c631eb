//go:build !linux

package osfile

// KeepHolds does nothing outside of Linux.
func KeepHolds() {}

// Hold does nothing outside of Linux.
func Hold(string) (release func(), err error) { return func() {}, nil }

// DiedHolding always returns false outside of Linux, which proves nothing.
func DiedHolding(string) bool { return false }
