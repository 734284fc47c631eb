// Package trouble is the form in which silos tell of background work that fails. A silo, siloctl and the live page all add up
// and word troubles here, so they say the same.
//
// A [Trouble] is one thing that keeps failing, with its cause and the next step for an administrator. The package also has two
// other parts of a silo's report: how far its clock is off (clocks.go), and the state of its links to other regions (region.go).
package trouble
