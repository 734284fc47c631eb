// Package lifecycle tests the hooks of grains, what may run during a turn, and contexts that outlive their turn.
//
// Its grains have no behavior of their own. A test gives them functions through a [Script].
package lifecycle

//go:generate go tool grainc .
