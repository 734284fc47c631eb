// Package failover tests in simulated time for how long grains are unavailable after their silo is killed, and how soon a client
// finds silos that have moved.
//
// Its tests run at a small size. The benchmark "bench failover" runs outage_test.go at full size, also with the last release.
// So that file may use only what the last release has.
package failover
