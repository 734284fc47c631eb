// Package trouble defines health warnings, by which silos report background work that keeps failing. Silos, siloctl and the
// dashboard all aggregate and format warnings with this package, so their output is consistent.
//
// A [Trouble] is a health warning: one thing that keeps failing, with its cause and the next step for an administrator. The
// package also has two other parts of a silo's report: how far its clock is off (clocks.go), and the state of its links to other
// regions (region.go).
package trouble
