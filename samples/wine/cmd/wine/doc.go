// Command wine runs the wine shop of package samples/wine on three silos of this machine, drives it with
// real ratings, photographs, purchases and orders by card, kills a silo in the middle, checks everything against a
// recomputation in plain Go, and exits non-zero if anything differs.
//
//	wine [flags]        the demonstration: three silo processes, which it starts and stops
//	wine edge [flags]   the shop in browsers, which go on while all silos are stopped
//	wine silo [flags]   one silo
//
// See the flags with wine -h, wine edge -h and wine silo -h.
//
// This command drives and checks the sample. To see how to use Martinelli, read package samples/wine, and silo.go, web.go and
// purchases.go in this package. The demonstration begins in demo.go, and "wine edge" in edge.go.
//
// # Terms
//
//   - fleet: the three silo processes.
//   - expectation: what the views and recommendations should be, computed without the cluster.
//   - held out: favourites that are loaded late, to measure how many of them are recommended (the hit rate).
//   - album: the photographs that the demonstration uploads.
//   - purchase: an order that purchaseDriver pays from a wallet. Guests order by card instead, through a saga.
//   - scenario: a sequence of steps in browsers. The flag --story selects one scenario.
package main
