// Package health collects the troubles and figures of background work, and logs troubles that last.
//
// Each part of a silo has a function that says from memory what fails now (wire.Findings). The silo asks all of them for
// each report, page and scrape, and every five seconds for its log. So nobody clears a trouble. What needs a round trip
// is polled in the background: providers, the lists of each saga, and the clocks of other silos.
//
// Troubles change neither a probe nor, without --strict, the exit code of siloctl status. An upgrade that waits for a healthy
// cluster may be what mends them.
package health
