// Package regions simulates linked regions alone. Package linked has the model of the regions, and README.md the checkers.
//
// world.go has the course of a seed, faults.go its faults, and operator.go what an administrator does about them. The workload
// files have the operations, and check what those read. history.go follows each ledger, and checks it after each entry.
// recovery.go has the checks after the faults.
//
// The lock world.mu guards the writes and the histories. Nobody calls a silo while holding it.
package regions
