// Package interpreter runs the programs of the search on a test cluster, and records their traces. It uses only the public API.
//
// The grains do not receive steps as arguments. A request names an invocation in the [Lab], which all silos of the test share, and
// the grains write their records there. So a record survives even if its call's reply is lost, or its transaction is rolled back.
package interpreter

//go:generate go tool grainc .
