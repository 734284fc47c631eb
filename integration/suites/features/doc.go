// Package features tests small features of grains from the outside, on several silos: references in states, initial values, types
// that encode themselves, what interceptors and hooks can ask for, the first delay of a timer, and the default number of workers.
package features

//go:generate go tool grainc .
