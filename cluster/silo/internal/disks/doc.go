// Package disks watches the disks of an incarnation, and keeps the incarnation from waiting for one that has stalled.
//
// Package silo calls [Watch] before it opens anything, and passes the steps of its start and its stop through
// [Disks.UnlessStalled]. [Dir] is the data directory as the other parts of a silo get it.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A disk has stalled when one operation on it has taken silo.Config.DiskTimeout.
//   - A look is one check of how long the oldest operation has been waiting.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package disks
