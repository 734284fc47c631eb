// Package feeds serves the change feed to administrators, who follow what the ledgers commit. While there is a reader, every
// replica keeps a buffer of its latest entries in memory, so that any replica can take over. All readers share these buffers.
//
// Package operations passes each records.FeedRequest to [Feeds.Answer]. A reader asks for the end of a buffer (FeedBegin), for
// pages of the current states (FeedCopy), and for the entries after a cursor (FeedRead). Package records has the reader's side.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A buffer (commit.Trail) holds the recent entries of one replica of a ledger. A cursor (commit.Point) identifies a position
//     in a buffer.
//   - A cursor has a hash of the ledger's history besides the position. So a reader notices a replica with a different history.
//   - A step is what an entry has done for one transaction. A transaction within one ledger has a single step
//     (commit.StageAlone). Any other transaction has steps in several ledgers, which the reader matches by the transaction's hash
//     (Sum).
//   - A copy is a state in which a ledger duplicates a grains.State that another provider keeps, so that a dataflow index can
//     read it (see package indexes). Readers get no copies.
//   - A prepare is the part of a cross-ledger transaction that waits in one of its ledgers for the transaction's outcome.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package feeds
