// Package spanning is what package deltasync and the nodes of a mesh share: ordered channels to the neighbours over frames
// that may be lost, a spanning tree of those links, and a short encoding of counters. It does no I/O, and counts time in ticks.
//
// Its users are cluster/overlay/deltasync and cluster/mesh/internal/spread. Each has one [Net], notifies it of neighbours, frames
// and ticks, and writes records to its links. Nothing here is safe for concurrent use.
//
// # Terms
//
//   - A record is one message of the package's user, with a byte for its kind. A channel splits the records into segments, and a
//     frame carries one segment with acknowledgements (channel.go).
//   - An epoch identifies one end of a channel. A node begins a new epoch to reset a link at both ends.
//   - A route advertisement tells a neighbour the sender's root and depth (tree.go).
//   - Each frame carries the epochs of both ends. A frame from an earlier epoch is dropped. A frame from a later epoch resets the
//     link.
//   - A [Link] has the last advertisement in each direction.
//   - A batch and a digest are records of the users: changes of state, and a summary by which two nodes compare their states.
//   - A depth penalty (Net.Toll) is extra hops that a node adds to its depth, so that fewer nodes choose it as their parent.
package spanning
