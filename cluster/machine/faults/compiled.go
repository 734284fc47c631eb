//go:build faults

package faults

// Compiled reports whether this build has the switches.
const Compiled = true
