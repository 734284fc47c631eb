// Package deltasync synchronises one CRDT among many nodes that all write to it.
//
// A broadcast costs one message per change and node. That is too much when a thousand nodes write all the time. Here
// each node collects the changes that were new to it, and forwards them once per period, as one batch per link of a
// spanning tree. So each change crosses n − 1 links, and the number of messages does not depend on the number of
// changes. The cost is latency: a change waits up to one period at each hop.
//
// A [Machine] does no I/O (see package machine). Its host tells it the neighbours that the overlay has, carries its
// frames, and calls [Tick] once per period. Frames may be lost, duplicated and reordered.
//
// # The tree
//
// The node with the lowest id is the root. Each other node takes a neighbour that is nearest to the root as its parent. A link
// carries batches if one end is the parent of the other, or while its ends report different roots. So changes keep flowing while
// a tree is repaired.
//
// # Batches
//
// A node asks a neighbour for batches by sending the digest of its state. The first batch contains what the digest lacks. Each
// later one is the join of the novelties since the previous batch, except those that came from that node (Enes, Almeida, Baquero,
// Leitão, "Efficient Synchronization of State-based CRDTs", 2019). Batches are applied in order. So a node that has a change also
// has everything that its writer had at that time.
//
// A [Coder] belongs to one direction of one link, and may refer to earlier batches. [NewCounterCoder] sends each
// replica id once, and then needs about a byte for a row. [Plain] uses the type's own encoding.
//
// # Limits
//
// Nothing is stored: a node that restarts gets the state from its neighbours, and must write under a new replica id. A
// batch or a digest has at most [MaxRecord] bytes. A link that acknowledges nothing for 16 periods drops its queued
// data and starts over with digests. Neighbours are trusted: one that lies about the tree can prevent changes from
// reaching nodes.
package deltasync

// For maintainers: package cluster/internal/spanning has the tree and the ordered channels, and machine.go the batches.
//
// # Terms
//
//   - A novelty is the new part of a delta: the part that the state did not have before the join.
//   - A digest summarizes a state, so that another node can send what the state lacks.
//   - A record is one message on a link's ordered channel. Frames carry the records.
//   - A row is one replica's count in a grow-only counter.
