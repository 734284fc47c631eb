// Package live, which is internal, is the dashboard, the web page on which a silo shows its cluster. Applications set
// silo.Config.Live, and serve the silo's Handler.
// It is an engine, and not for applications: see docs/stability.md.
//
// Each silo reports its metrics as [Figures]. A [Watcher] on the silo that serves the dashboard asks all members for their metrics,
// once per second while a dashboard is open. It builds a [Snapshot] from them: rates, links, and the problems in plain sentences.
// [Handler] serves the dashboard, which draws snapshots. [Guard] decides who may see it.
//
// The dashboard finds one-way links by probes, and by counts of the messages that arrive. Silos probe only while a dashboard is
// open, with a request that every build answers.
//
// For each request of the dashboard, [Watcher.Look] polls all members (watcher.go), builds a snapshot from the answers
// (snapshot.go), and adds the problems (problems.go). values.go serves what is stored under a key. The dashboard's other screens
// get their data from cluster/silo/internal/dashboard. The dashboard's source is in ui/, and "make dashboard" bundles it into
// page/.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A sample is one report of a silo's metrics ([Figures]).
//   - A poll asks each member once for its metrics.
//   - A probe is a request by which a silo tests its connection to another. A peer, here, is that other silo.
//   - A link is the pair of directions between two silos.
//   - A flow is an output of a dataflow graph. Its subscribers are what receives that output on a silo.
//   - A problem is a sentence that the dashboard shows, with advice.
//   - A voter is a silo that votes in the membership log.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package live
