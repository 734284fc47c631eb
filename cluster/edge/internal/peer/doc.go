// Package peer connects an edge node to the other devices of its principal, and to friends. The connections are
// authenticated and encrypted, and need no silo once they are made. What is said over them is up to [Config.Serve].
//
// A silo gives the node a ticket for seven days. Without a valid one the node has no peers. When a login of the principal
// has ended, silos give out tickets of another group, and a node that gets one ends its connections.
//
// Natively, nodes dial addresses that are given by hand. They speak TLS 1.3, and both sides prove that they have the key
// of one day of the ticket. In browsers, nodes speak WebRTC. Silos pass the offers and answers, which hold the
// fingerprints of both certificates, and only between sessions of one principal.
//
// Friends are devices of other principals. Each signs what is unique to the connection, with a key that a silo has certified.
// Browsers that have no silo, and friends' browsers, meet by an invitation: people carry the offer and the answer.
//
// A native node and a browser cannot be peers.
//
// # What a connection proves
//
// Natively, a device of the same principal shows a key from its ticket. A friend shows its certificate, and signs a secret of
// the TLS connection. After an invitation, DTLS uses the fingerprints of the two texts. A device of the same principal then
// shows an HMAC of both fingerprints, under a key from its ticket, and a friend signs both. So a proof is of no use on another
// connection. Two devices of one principal always need valid tickets.
//
// Any principal of the cluster can connect as a friend, and gets only what it has a grant for. A device with friends tells its
// principal to whoever answers its call or its invitation. One that listens tells it only after the caller's proof.
//
// # How the parts fit
//
// An edge node calls [Start] when it opens, and [Peers.Attach] for each session with a silo. A connection is made in one of
// three ways. Each finds out the identity of the other end, gets a link from Peers.admit, and ends in Peers.serve.
//
//	peer.go, ticket.go, link.go, friend.go    both platforms: the ticket, and which connections are admitted
//	native.go, handshake*.go, stream.go       native: listening, dialling and TLS
//	signal_js.go, call_js.go                  browsers: connections that a silo introduces
//	meeting*.go, greeting_js.go               browsers: connections by an invitation, whose text is in invitation.go
//	rtc_js.go, channel_js.go                  browsers: the WebRTC connection under both
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A ticket (peering.Ticket) has one secret seed for each of seven days. Its Group identifies the principal and the cluster.
//     Tickets of one Group have the same seed for the same day.
//   - A node's id (peering.NodeID) is random, new at each start, and no secret. A day (peering.Day) is a day of UTC.
//   - A sibling is a device of the same principal. A friend is a device of another principal.
//   - Credentials (grant.Credentials) are the key and the certificate by which a node proves its principal to friends.
//   - A binding is bytes that are unique to one side of one connection. A proof is a signature or an HMAC of them.
//   - A link is the entry of one connected node in Peers.links.
//   - Of two nodes, the one with the lower id leads. It decides which of two connections between them stays.
//   - A verdict is the byte by which a node tells the other whether it has admitted the connection.
//   - A signal is a message of WebRTC's signalling, which silos pass on. A call is one WebRTC connection that is set up by signals.
//   - A meeting is one WebRTC connection that is set up by an invitation and its reply. Both are texts that people carry over.
//
// # What all three ways share
//
// An identity (friend.go) has the name under which the other node is linked. For a sibling it has the ticket, and the last day for
// which the proof holds. For a friend it has the certificate. Peers.admit keeps one link for each name. If that name has a link
// already, admit fails with errLinked if identity.keepsOld is set, and otherwise ends the old link. Except in a meeting, keepsOld is
// set on the node that leads. admit also fails with ErrTooMany at the limits, and with ErrNoTicket if the ticket's Group is gone. A
// verdict is the index of admit's result in verdicts. Each link must be given to Peers.release, which may be repeated.
//
// Peers.validTicket and Peers.credentials return nil while the node cannot have siblings, or friends. Peers.life ends at Close,
// which waits for Peers.workers. Peers.report(subject, err) logs a failure once while it lasts, and nil says that it is over.
//
// In browsers, an rtc is an RTCPeerConnection with one data channel. Its found has this side's ICE candidates. Its channel is a
// session.Conn, with the Go channels opened and ended. Peers.newRTC(true) tolerates a failed state until the channel has opened.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package peer
