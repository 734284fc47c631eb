// Package host runs a node of package overlay over TCP.
//
// Two nodes share a connection for both directions, so a client in the [overlay.ClientServer] topology needs no port. A
// connection ends when its peer has been silent for twice the overlay's Timeout. A node that uses the HyParView membership
// protocol therefore keeps about ten connections, however large the overlay is. Package actor is not used: it keeps a connection
// to every node that it has met, and its libraries alone add 3 MB to a process.
//
// All nodes may have the same Config.Join, and start in any order. A node refuses nodes with a different name, membership
// protocol or CA: see [Foreign].
package host

// For maintainers.
//
// A Node (node.go) runs one overlay.Machine under one lock. Its inputs come from the application, from a timer, and from the
// reader of each connection (conn.go). Applications call Start, and so does package mesh.
//
// # Terms
//
//   - A hello is the first message of each end of a connection, which identifies the node (hello.go).
//   - A contact is an address that the node was told to join (contacts.go).
//   - A route is the connection over which the node sends to a peer. A peer is any other node.
//   - A link is the overlay.Machine's relation between two neighbours, which exchange heartbeats. It is not a TCP connection.
//     Connections also carry packets to other nodes.
