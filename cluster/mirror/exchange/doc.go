// Package exchange, which is internal, is what a copy of a view and its silo say to each other; see package mirror. It
// has no I/O.
// It is an engine, and not for applications: see docs/stability.md.
//
// A guest is the client or device that has the copy. It asks on session.ServiceViews. The columns are the Type, what the
// request says, and what the answer has:
//
//	Open      follow a view          the State of the silo's copy, its Seed, and how many cells it Wants at most
//	Compare   the next cells         a Batch and the names to Drop, or how many cells it Wants now; Behind if much differs
//	Piece     a piece of a snapshot  a Batch, and whether there is More
//	Since     what follows Version   a Batch
//	Listen    the same, from now on  nothing; the changes come as notifications
//	Leave     stop following         nothing
//	Page      a wire.Query           its answer
//
// After Behind from Compare the guest fetches a snapshot; after any other it opens the view again.
// The silo's notifications on session.ServiceViewChanges have no
// Type. One without a Batch confirms the copy.
//
// # Terms
//
//   - An element's name is a hash of its encoding, under the silo's [Seed]. A [Whole] is a hash of all elements.
//   - A [Cell] is the exclusive or of some names. Two sets find their difference from the first cells of their tables.
//   - A batch is encoded elements, each with a weight: +1 adds it, and -1 removes it.
package exchange
