// Package live is the page on which a silo shows its cluster. Applications set
// silo.Config.Live, and serve the silo's Handler.
// It is an engine, and not for applications: see docs/stability.md.
//
// Each silo describes itself with [Figures]. A [Watcher] on the silo that serves the page asks all members for theirs,
// once a second while somebody looks. It makes a [Snapshot] of them: rates, links, and the problems in plain sentences.
// [Handler] serves the page, which draws snapshots. [Guard] decides who may see it.
//
// The page finds one-way links by probes, and by counts of what arrives. Silos probe only while a page is open, with a
// request that every build answers.
package live
