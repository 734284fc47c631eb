// Package behavior tests what a user of another virtual actor framework expects of calls, turns, hooks and timers.
//
// Its grains have no logic of their own. A test adds functions to a [Script], and passes their numbers to the methods of an
// [Actor], which differ only in their directives. So each test shows the code that runs in the grain next to its assertions.
package behavior

//go:generate go tool grainc .
