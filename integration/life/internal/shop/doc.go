// Package shop is the part of the application of command life that is the same in all builds. It uses each feature of
// Martinelli that stores or carries anything. Each file declares some, and lists how they are written and checked.
//
// Command life works in numbered rounds. Each probe.Feature stores the number of the round with Write, and reads a key
// back with Read. Want computes the expected result from the rounds that have written that key. The names of the grains
// (Cubby, Usher, Till and so on) mean nothing: each grain exists to use one feature.
//
// # Terms
//
//   - notebook: a grain in which background work records the rounds that it has handled. book returns the notebook of
//     some work, and noted reads it.
//   - marked: the expected content of a collection to which each round adds its number n and the mark -n, and from
//     which it removes the previous round's mark. So both additions and removals are checked.
//   - sure, surely: at the level variable.Majority.
//   - letter: a dead letter.
package shop
