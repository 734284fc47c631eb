// Package spread keeps the variables of a mesh equal. A [Machine] is one node. It has no I/O, clock or goroutine.
//
// # The tree
//
// Changes travel over one spanning tree of the overlay's links (package spanning), in one batch for each link and period. The
// root is a node that holds the most kinds wholly. A way through a node that holds fewer counts as longer, so such nodes are
// leaves where the links allow it. Otherwise they tell their neighbours how many children they have, and those move to the
// one with the fewest.
//
// # Interest
//
// Each end of a link of the tree tells the other what its side wants: its own interest, and what it has heard on its other
// links. The link carries what both sides want, its scope. So a variable reaches the nodes that want it and those on the ways
// between them, and no others. A node on such a way keeps a replica, so that it can answer digests and drop what is not new.
//
// # Comparing
//
// When a scope grows, each end fetches what it lacks of the new part:
//
//	sums     →   of the hashes of its variables, in buckets
//	         ←   offers: the hashes of the variables in the buckets that differ
//	digests  →   of those that differ
//	         ←   deltas
//
// The channel is ordered, so the other end has the same scope when the sums arrive, and sends all later novelties. Nothing
// else is remembered of a neighbour. So it does not matter for how long a node was away, or how old its state is.
//
// # Delivering
//
// A variable that leaves the interest may have writes that nobody else has. The node keeps its state as a parcel, and sends
// parts of it towards a node that wants it, one at a time. That node returns a receipt with its hash when it has stored the
// part. The first part is empty, and equal hashes end the delivery. Nodes on the way keep nothing: the sender repeats what is
// lost. A receiver that drops the variable later delivers it in turn, so some node always answers for each write.
//
// A node that ceases to forward a variable delivers it likewise, because the writers may have left. If that takes long, or the
// run ends, the parcel is stranded: the host stores it. A node without a store delivers what it has written or confirmed
// before it stops.
//
// # Replica ids
//
// Each run writes under a new replica id. A node cannot know whether its store is an old copy, and a dot or a row that is used
// twice loses data.
package spread
