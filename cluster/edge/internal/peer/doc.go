// Package peer connects an edge node to the other devices of its principal, and to friends. The connections are authenticated and
// encrypted, and need no silo once they are established. [Config.Serve] determines what is sent over them.
//
// A silo gives the node a ticket that is valid for seven days. Without a valid one the node has no peers. When a login of the
// principal has ended, silos issue tickets whose field Group is different, and a node that gets such a ticket closes its
// connections.
//
// Outside browsers, nodes dial addresses that are configured manually. They speak TLS 1.3, and both sides prove that they have
// the key that the ticket holds for one particular day. In browsers, nodes speak WebRTC. Silos relay the offers and answers,
// which contain the fingerprints of both certificates, and only between sessions of one principal.
//
// Friends are devices of other principals. Each signs a value that is unique to the connection, with a key that a silo has
// certified. Browsers that have no silo, and friends' browsers, connect by an invitation: the users transfer the offer and the
// answer themselves.
//
// A native node and a browser cannot connect to each other.
//
// # What a connection proves
//
// Outside browsers, a device of the same principal presents a key from its ticket. A friend presents its certificate, and signs a
// secret of the TLS connection. After an invitation, DTLS uses the fingerprints in the invitation and its reply. A device of the
// same principal then sends an HMAC of both fingerprints, under a key from its ticket, and a friend signs both. So a proof cannot
// be replayed on another connection. Two devices of one principal always need valid tickets.
//
// Any principal of the cluster can connect as a friend, and gets only the variables for which a silo has signed it a permission
// (a grant). A device with friends reveals its principal to whoever answers when it dials or invites. A listening device reveals
// it only after checking the dialler's proof.
//
// # How the parts fit
//
// An edge node calls [Start] when it opens, and [Peers.Attach] for each session with a silo. A connection is established in one
// of three ways. Each of them determines the identity of the other end, gets a link from Peers.admit, and ends in Peers.serve.
//
//   - peer.go, ticket.go, link.go, identity.go (both platforms): the ticket, and which connections are admitted.
//   - native.go, handshake*.go, stream.go (outside browsers): listening, dialling and TLS.
//   - signal_js.go, call_js.go (browsers): connections whose signalling goes through a silo.
//   - meeting*.go, greeting_js.go (browsers): connections by an invitation. invitation.go has the format of its text.
//   - rtc_js.go, channel_js.go (browsers): the WebRTC connection that both kinds use.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A ticket (peering.Ticket) has one secret seed for each of seven days. Its Group identifies the principal and the cluster.
//     Tickets of one Group have the same seed for the same day.
//   - A node's id (peering.NodeID) is random, new at each start, and not secret. A day (peering.Day) is a calendar day in UTC.
//   - A peer is a device of the same principal. A friend is a device of another principal. [Peers] holds the connections to both.
//   - Credentials (grant.Credentials) are the key and the certificate by which a node proves its principal to friends.
//   - A binding (channel binding) is a byte string that is unique to one side of one connection. A proof is a signature or an
//     HMAC of a binding.
//   - A link is the entry of one connected node in Peers.links.
//   - Of two nodes, the one with the lower id decides which of two connections between them stays.
//   - A signal is a message of WebRTC's signalling, which silos relay. A call is one WebRTC connection that is set up by signals.
//   - A pairing is one WebRTC connection that is set up by an invitation and its reply. Both are texts that the users transfer
//     between the devices.
//
// # What all three ways share
//
// An identity (identity.go) contains the name under which the other node is listed in Peers.links. For a peer it also contains the
// ticket, and the last day for which the proof is valid. For a friend it contains the certificate. Peers.admit keeps one link per
// name. If the name already has a link, admit fails with errLinked if identity.keepExisting is set, and otherwise cancels the old
// link. Except in a pairing, keepExisting is set on the node with the lower id. admit also fails with ErrTooMany at the connection
// limits, and with ErrNoTicket if the node no longer has a ticket of that Group. Each node tells the other whether it has admitted
// the connection, by one byte: the index of admit's result in admitResults. Each link must be passed to Peers.release, which is
// idempotent.
//
// Peers.validTicket returns nil while the node cannot have peers, and Peers.credentials while it cannot have friends. Close
// cancels Peers.lifetime, and waits for Peers.workers. Peers.report(subject, err) logs a persistent failure only once, and a nil
// error marks its end.
//
// In browsers, an rtc is an RTCPeerConnection with one data channel. Its field candidates delivers this side's ICE candidates.
// Its field channel is a session.Conn, whose Go channels opened and ended signal its state. Peers.newRTC(true) tolerates a failed
// state until the data channel has opened.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package peer
