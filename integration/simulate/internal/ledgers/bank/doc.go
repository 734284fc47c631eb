// Package bank is the application of the simulator of transactions. A transaction stores only its own id, so a checker can tell
// from any value which transactions have taken effect, and how often.
package bank

//go:generate go tool grainc .
