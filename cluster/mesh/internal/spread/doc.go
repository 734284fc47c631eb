// Package spread keeps the variables of a mesh in sync. A [Machine] is one node. It has no I/O, clock or goroutine.
//
// Its host is mesh.Node. Under its lock, the host gives the machine writes, frames, changes of neighbours, and a tick each
// period. After each call it takes the [Effects].
//
// # The tree
//
// Changes travel over one spanning tree of the overlay's links (package spanning), in one batch per link and period. The root is
// a node that holds the most kinds completely, with all their keys. A path through a node that holds fewer counts as longer, so
// such nodes are leaves where the links allow it. Otherwise they tell their neighbours how many children they have, and children
// move to the parent with the fewest.
//
// # Interest
//
// Each end of a link of the tree tells the other end which variables its side wants: its own interest, and the interests that it
// has received on its other links. The link carries the variables that both sides want, which are its scope. So a variable
// reaches the nodes that want it and the nodes on the paths between them, and no others. A node on such a path keeps a replica,
// so that it can answer digests and drop deltas that are not new.
//
// # Comparing
//
// When a scope grows, each end fetches what it lacks of the new part:
//
//	sums     →   of the hashes of its variables, in buckets
//	         ←   hashes of the variables in the buckets that differ
//	digests  →   of those that differ
//	         ←   deltas
//
// The channel is ordered, so the other end has the same scope when the sums arrive, and sends all later novelties. Nothing else
// is remembered about a neighbour. So it does not matter how long a node was away, or how old its state is.
//
// # Delivering
//
// A variable that leaves the interest may have writes that no other node has. The node keeps the variable's state, and sends
// chunks of it, one at a time, towards a node that wants it. When that node has stored a chunk, it returns a receipt with the hash
// of its own state. The first chunk is empty, and equal hashes end the delivery. Intermediate nodes keep nothing: the sender
// resends lost chunks. A receiver that later drops the variable delivers it in turn, so some node is always responsible for each
// write.
//
// A node that ceases to forward a variable delivers it likewise, because the writers may have left. If that takes long, or the
// node stops, the host stores the variable. A node without a store delivers the variables that it has written or confirmed before
// it stops.
//
// # Replica ids
//
// Each incarnation writes under a new replica id. A node cannot know whether its store is an old copy, and reusing a dot, or a
// replica's count in a counter, loses data.
//
// # Links
//
// Machine.net, a spanning.Net, owns the links and the tree. Records on a link arrive once and in order. If a link fails, or its
// peer restarts, the link is reset: both ends forget its State, and all records that were in flight. The State is a neighbour
// (machine.go), which is filled in by these steps:
//
//  1. handshakeDone: the ends have compared their builds. compatibleKinds holds the kinds that both can read, and nothing else
//     crosses the link.
//  2. used: this node wants changes to cross the link, and sentInterest is the interest that it has announced for its side.
//     usedByPeer and peerInterest are the same for the peer.
//  3. scope is the intersection of sentInterest and peerInterest. Only deltas in the scope are sent and accepted.
//
// Answers that may be large wait in neighbour.pending until the link has capacity. A link's Backlog is the number of bytes that
// the peer has not acknowledged.
//
// Config.Mode is deltasync.Tree, unless all links are to be used: Flood sends novelties over them, and State whole states.
//
// # Terms
//
//   - A kind is a declared variable or family. A node holds it completely if it holds all its keys.
//   - A scope is a set of variables, made of key ranges ([Region]): single keys or prefixes of keys (scope.go). A node's interest
//     is the scope that it wants for itself.
//   - A novelty is the new part of a delta. A digest summarizes a state, so that another node can send what the state lacks.
//   - A record is one message on a link's ordered channel (message.go). Frames carry the records.
//   - A node that holds fewer kinds completely than the root adds a penalty, in hops, to the paths through it
//     (spanning.Net.Toll). Its load is the number of its children.
//   - A chunk of a state is encoded as a delta. A delivery sends one chunk per record.
//   - A barrier is a request to catch up with the neighbours. Its marker is sent back and forth on each link (route.go).
//   - A bucket holds the variables whose ids hash to one index. Its sum adds up a hash of the id and the state of each variable.
//   - A replica id (crdt.Actor) identifies a writer. A dot is that id and a count, and identifies one write.
//   - A forwarded variable is one that the node keeps only because the node lies between nodes that want it. A handover is the
//     delivery of such a variable.
//   - A faults.Switch is on only in tests, which show that a mechanism is needed.
package spread
