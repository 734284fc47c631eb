// Package health collects the health warnings and metrics of background work, and logs the warnings that persist.
//
// Each component of a silo has a function that reports, from memory, what is failing now (wire.Findings). The silo calls all of
// these functions for each report, page and scrape, and every five seconds for its log. So a warning never has to be cleared
// explicitly. Checks that need a round trip are polled in the background: providers, the runs of each saga, and the clocks of
// other silos.
//
// Health warnings change neither the result of /healthz or /readyz nor, without --strict, the exit code of siloctl status. An
// upgrade that waits for a healthy cluster may be what fixes them. The exception is a broken link between silos, which makes the
// status unhealthy.
//
// Package silo creates one [Health] for each incarnation. The other components register with [Health.Watch], [Health.Chore] or
// [Health.Poll], and package reports calls [Health.Examine].
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A health warning (a wire.Trouble) is a failure of background work that has lasted for [TroubleAfter]. It describes what
//     fails, and what to do next.
//   - A source is a function that adds its current warnings and metric values (each a wire.Figure) to a wire.Findings.
//   - Each background loop of the silo itself ([Health.Chore]) records each outcome in a wire.Failing, which remembers the last
//     failure. Failing.Note(nil) ends the failure. With NoteFor the failure also ends automatically unless another follows in
//     time, and a single failure does not count. Failing.Report adds a warning while the failure lasts.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package health
