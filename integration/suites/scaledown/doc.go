// Package scaledown tests that variables stay whole and readable while silos leave a cluster for good.
//
// The test with real processes is small by default. make bench-scaledown runs it with 100,000 variables.
package scaledown
