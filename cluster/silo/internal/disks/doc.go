// Package disks watches the disks of an incarnation, and keeps the incarnation from waiting for one that has stalled.
//
// Package silo calls [Watch] before it opens anything, and passes the steps of its start and its stop through
// [Disks.UnlessStalled]. [Dir] is the data directory as the other parts of a silo get it.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An incarnation lasts from one start of a silo until the silo stops or the others remove it. A removed silo begins a
//     new incarnation in the same process. Each incarnation makes its own instance of this package's types.
//   - Examine methods report troubles (health warnings): see package health.
//   - A disk has stalled when one operation on it has taken silo.Config.DiskTimeout.
//   - A look is one check of how long the oldest operation has been waiting.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package disks
