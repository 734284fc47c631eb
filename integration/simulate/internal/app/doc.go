// Package app is the application that the simulator runs. Nearly everything that it stores is the id of the operation
// that wrote it, so a checker can tell from any value which operations have taken effect, and how often.
package app

//go:generate go tool grainc .
