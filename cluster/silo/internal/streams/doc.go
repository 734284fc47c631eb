// Package streams opens the log of events for an incarnation, and delivers events to grains.
//
// Package hosts calls [Open], which opens the provider of silo.Config.Streams. [Streams.Serve] wraps the provider's log for
// grains (log.go), and [Streams.Deliver] starts the subscriptions. [Deletions] deletes the events of a key in the whole
// cluster (delete.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An incarnation lasts from one start of a silo until the silo stops or the others remove it. A removed silo begins a
//     new incarnation in the same process. Each incarnation makes its own instance of this package's types.
//   - A store is a silo's data directory, as the cluster knows it. Its id, a view.SiloID, outlasts incarnations.
//   - A view, or table, is one numbered version of the membership: a view.Table. Views.Current returns the newest that this
//     silo has.
//   - Ledger 0, also just "the ledger", is on all silos. Ledgers 1 and up exist only with silo.Config.Ledgers, each on a few
//     silos.
//   - Lull is the clock of idle periods, in which a test in memory skips periodic work: see package idle. It is nil over
//     TCP.
//   - Examine methods report troubles (health warnings): see package health.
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
