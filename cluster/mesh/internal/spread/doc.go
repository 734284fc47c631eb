// Package spread keeps the variables of a mesh equal. A [Machine] is one node. It has no I/O, clock or goroutine.
//
// Its host is mesh.Node. Under its lock, the host gives the machine writes, frames, changes of neighbours, and a tick each
// period. After each call it takes the [Effects].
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
// A variable that leaves the interest may have writes that nobody else has. The node keeps its state, and sends
// parts of it towards a node that wants it, one at a time. That node returns a receipt with its hash when it has stored the
// part. The first part is empty, and equal hashes end the delivery. Nodes on the way keep nothing: the sender repeats what is
// lost. A receiver that drops the variable later delivers it in turn, so some node always answers for each write.
//
// A node that ceases to forward a variable delivers it likewise, because the writers may have left. If that takes long, or the
// node stops, the variable is stranded: the host stores it. A node without a store delivers what it has written or confirmed
// before it stops.
//
// # Replica ids
//
// Each incarnation writes under a new replica id. A node cannot know whether its store is an old copy, and a dot or a row used
// twice loses data.
//
// # Links
//
// Machine.net, a spanning.Net, owns the links and the tree. Records on a link arrive once and in order. If a link fails, or its
// peer restarts, it begins anew: both ends forget its State, and all records that were under way. The State is a neighbour
// (machine.go), which fills in these steps:
//
//  1. agreed: the ends have compared their builds. common is the kinds that both can read, and nothing else crosses the link.
//  2. used: this node wants changes to cross the link, and told is what it has said that its side wants. serving and heard are
//     the same of the peer.
//  3. scope is the intersection of told and heard. Only its deltas are sent and accepted.
//
// Answers that may be large wait in owed until the link has room. Backlog is the bytes that the peer has not acknowledged.
//
// Config.Mode is deltasync.Tree, unless all links are to be used: Flood sends novelties over them, and State whole states.
//
// # Terms
//
//   - A kind is a declared variable or family. A node's width is the number of kinds that it holds wholly.
//   - A scope is a set of variables, made of regions: keys or prefixes of keys (scope.go).
//   - A novelty is the new part of a delta. A digest says what a state has, so that another node can send the rest.
//   - A row is one replica's count in a grow-only counter.
//   - A record is one message on a link's ordered channel (message.go). Frames carry the records.
//   - A toll is the extra hops that a narrow node adds to the ways through it. Its load is the number of its children.
//   - A piece is a bounded share of a state, as a delta. A part is a record of a delivery, with at most one piece.
//   - A barrier is a request to catch up with the neighbours. An echo is the record that goes to and fro for it (route.go).
//   - A bucket is the variables whose ids hash to one index. Its sum adds up a hash of the id and the state of each.
//   - A replica id (crdt.Actor) names a writer. A dot is that id and a count, and names one write.
//   - A forwarded variable is one that the node keeps only because it lies between nodes that want it.
//   - A faults.Switch is on only in tests, which show that a mechanism is needed.
package spread
