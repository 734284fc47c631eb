//go:build !faults

package faults

// Compiled says whether this build has the switches.
const Compiled = false
