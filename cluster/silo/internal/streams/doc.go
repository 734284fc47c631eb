// Package streams opens the log of events for an incarnation, and delivers events to grains.
//
// Package hosts calls [Open], which opens the provider of silo.Config.Streams. [Streams.Serve] wraps the provider's log for
// grains (log.go), and [Streams.Deliver] starts the subscriptions. [Deletions] deletes the events of a key in the whole
// cluster (delete.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The log is the provider's log of events, a wire.EventLog, unless it is called that of a ledger.
//   - A topic is a stream with one key. A part is one of the partitions among which a stream's keys are divided.
//   - Notes are small records in the ledger, in which providers and subscriptions keep their progress.
//   - A letter is a dead letter: here, an event whose delivery was given up.
//   - A position is the number of an event in its stream. A mark is an element of a read that is no event: wire.MarkPassed
//     says that the query has no more events up to its position.
//   - A series is several events of one key that travel to a grain in one call.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package streams
