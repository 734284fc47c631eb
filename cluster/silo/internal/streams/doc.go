// Package streams opens the event log for an incarnation, and delivers events to grains.
//
// Package hosts calls [Open], which opens the provider of silo.Config.Streams. [Streams.Serve] wraps the provider's log for
// grains (log.go), and [Streams.Deliver] starts the subscriptions. [Deletions] deletes the events of a key in the whole
// cluster (delete.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The log is the provider's event log, a wire.EventLog, unless it is called the log of a ledger.
//   - A topic is a stream together with one key. A stream's keys are divided among partitions (Part in the API).
//   - Providers and subscriptions keep their progress in small records in the ledger ([Notes]).
//   - A dead letter (wire.Letter) is, in this package, an event whose delivery was abandoned.
//   - A position is the number of an event in its stream. A read may also yield control records (Mark in the API), which are not
//     events: wire.MarkPassed is a watermark, and means that the query has no more events up to its position.
//   - A view is, in this package, one version of the membership.
//   - An embedded log runs a server inside each silo. A silo that stops hands its events over to the other silos.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package streams
