// Package health collects the troubles and figures of background work, and logs troubles that last.
//
// Each part of a silo has a function that says from memory what fails now (wire.Findings). The silo asks all of them for
// each report, page and scrape, and every five seconds for its log. So nobody clears a trouble. What needs a round trip
// is polled in the background: providers, the lists of each saga, and the clocks of other silos.
//
// Troubles change neither a probe nor, without --strict, the exit code of siloctl status. An upgrade that waits for a healthy
// cluster may be what mends them. The exception is a broken link between silos, which makes the status unhealthy.
//
// Package silo makes one [Health] for each incarnation. The other parts register with Watch, Chore or Poll, and package
// reports calls [Health.Examine].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A trouble is a failure of background work that has lasted for [TroubleAfter]. It says what fails, and what to do next.
//   - A figure is the value of a metric.
//   - A source is a function that adds its present troubles and figures to a wire.Findings.
//   - A chore is a background loop of the silo itself. It notes each outcome in a wire.Failing, which remembers the last
//     failure. Failing.Note(nil) ends the failure. With NoteFor it also ends by itself unless another follows in time, and
//     a single failure does not count. Failing.Report adds a trouble while the failure lasts.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package health
