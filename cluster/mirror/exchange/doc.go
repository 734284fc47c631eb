// Package exchange, which is internal, defines the protocol between a copy of a view and its silo; see package mirror. It has no
// I/O. It is an engine, and not for applications: see docs/stability.md.
//
// A subscriber is the client or device that has the copy. It sends requests on session.ServiceViews. The columns are the Type, the
// content of the request, and the content of the answer:
//
//	Open      follow a view              the State of the silo's copy, its Seed, and the maximum number of cells (Want)
//	Compare   the next cells             a Batch and the ids to Drop, or the cells needed now (Want); Behind if much differs
//	Piece     a chunk of a snapshot      a Batch, and whether there is More
//	Since     the changes after Version  a Batch
//	Listen    the same, from now on      nothing; the changes arrive as notifications
//	Leave     stop following             nothing
//	Page      a wire.Query               its answer
//
// If the answer to Compare has Behind set, the subscriber fetches a snapshot. If any other message has it set, the subscriber
// opens the view again. The silo's notifications on session.ServiceViewChanges have no Type. A notification without a Batch
// confirms the copy.
//
// # Terms
//
//   - An element's id is a hash of its encoding, under the silo's [Seed]. A [Whole] is a hash of all elements.
//   - A [Cell] is the XOR of some ids. The difference of two sets is decoded from the first cells of their tables, which are
//     invertible Bloom lookup tables (table.go).
//   - A batch is a list of encoded elements, each with a weight: +1 adds the element, and -1 removes it.
package exchange
