// Package churn is an application that tests what a change of the membership costs: the traffic of a join, and the memory and
// goroutines that remain after silos have left.
//
// Its tests run at small sizes. The benchmark "bench churn" runs the same measurements at full size, by their flags.
package churn

//go:generate go tool grainc .
