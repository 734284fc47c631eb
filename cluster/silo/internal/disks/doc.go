// Package disks watches the disks of an incarnation, and keeps the incarnation from waiting for one that has stalled.
//
// Package silo calls [Watch] before it opens anything, and passes the steps of its start and its stop through
// [Disks.UnlessStalled]. [Dir] is the data directory as the other parts of a silo get it.
//
// # Terms
//
//   - An incarnation lasts from one start of a silo until the silo stops or the others remove it. A removed silo begins a
//     new incarnation in the same process. Each incarnation makes its own instance of this package's types.
//   - A trouble is a failure of background work, which siloctl status shows. Examine methods report troubles: see package
//     health.
//   - A disk has stalled when one operation on it has taken silo.Config.DiskTimeout.
//   - A look is one check of how long the oldest operation has been waiting.
package disks
