// Package contexts is an application that tests what a context carries into each place where user code runs.
//
// A [Scenario] has one caller, which causes one piece of code to run. That code records a [Sight] of its context. The tests compare
// the sights with the table in docs/rules.md. work.go has background work that calls grains, and rooms.go has grains with observers.
package contexts

//go:generate go tool grainc .
