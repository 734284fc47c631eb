// Package disks watches the disks of an incarnation, and keeps the incarnation from waiting for a disk that has stalled.
//
// Package silo calls [Watch] before it opens anything, and passes the steps of its startup and shutdown through
// [Disks.UnlessStalled]. [Dir] is the data directory as the other components of a silo get it.
//
// # Terms
//
// The [glossary] defines the common terms. In addition, a disk has stalled when one operation on it has taken
// silo.Config.DiskTimeout.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package disks
