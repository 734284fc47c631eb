// Package workflows has the sagas of the workload of that name: loops, a parent with children, calls with limits, and a
// pivot with a deadline. Their Steps write to a Log, and their Calls go to a Service, so checkers see both kinds of effect from outside.
package workflows

//go:generate go tool grainc .
