// Package workflows has the sagas of the workload of that name: a loop, a parent with children, and a call with limits that can
// pause. Their Steps write to a Log, and their Calls go to a Service, so checkers see both kinds of effect from outside.
package workflows

//go:generate go tool grainc .
