// Package lifetime ends the goroutines of an incarnation, and closes what the incarnation has opened in reverse order.
//
// Package silo creates one [Life] for each incarnation, and gives it to the other components. They start their loops with
// [Life.Go], and register what must be closed with [Life.Opened]. A component that cannot continue has three ways to report that:
//
//	Refuse   fails the start, and does nothing once the silo serves
//	Halt     fails the start, or ends a silo that serves
//	Fail     is like Halt, but always logs the error and reports it through silo.Silo.Failed
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The start is the time until the incarnation serves.
//   - An idle period is a time during which an in-memory test skips periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package lifetime
