// Package actor, which is internal, carries requests and notifications between nodes (silos and clients), and offers
// the turn lock on which grains run one call at a time. It knows nothing of grains: a payload is bytes.
// It is an engine, and not for applications: see docs/stability.md.
//
// A [Node] has an address and an incarnation, a number that is new at each start of its
// process. [Node.Request] sends a payload to a [Service] of another node and
// waits for its answer; [Node.Notify] sends and does not wait. Both travel in
// one stable message, the Envelope of envelope.proto.
//
// # What a request promises
//
// A handler runs at most once for a request, on a goroutine of its own, under a
// context that ends with the caller's deadline, with its cancellation, or when
// the caller is gone. A request ends in one of these ways:
//
//   - the handler's answer;
//   - a [*RemoteFailure]: the handler ran and failed;
//   - an error that is [ErrNotExecuted]: the handler has not run and never
//     will, so that trying again is safe;
//   - an error that is [ErrUnknown]: it may have run.
//
// A peer that is known to be gone fails all requests in flight to it at once, and
// so does the loss of a connection over which they or their answers travel.
//
// # Channels
//
// Each service is on one of four channels, which its number says ([OnBulk] and
// its like). Between two nodes each channel has a connection of its own, from its
// first use on, and all of the above holds for each by itself. Payloads on [Bulk] may be large:
// they are cut into chunks that take turns, and are paced; their order is not
// kept.
//
// Control carries founding, joining, membership, probes, requests to a leader, questions about blocks, and the orders of
// administrators. Calls carries the calls of grains, entries of the logs, and operations and reads of variables.
// Dissemination carries changes between replicas and between operators. Bulk carries their states.
//
// A client uses Calls with the silos that it calls. It uses Control with the one that it asks for the membership, and with
// those in which its blocks take part. It uses the other two with the silos whose views it follows. A connection between a
// client and a silo ends after 30 seconds without use. Connections between silos stay, because their loss tells at once
// that a silo has died. Requests use the caller's connection, and replies the one that the other side has opened.
//
// On Bulk, up to four transfers take turns in chunks of 64 KiB, so that a small one does not wait for a large one. The
// receiver reserves room for a whole transfer, or refuses it. All transfers of a node together are paced, because they
// use the processors that calls need.
//
// # Who is at the other end
//
// Connections begin with a handshake, inside TLS where [Config] has it: silos
// prove that they are silos by their certificate or by the cluster's secret. With
// neither, a node is believed. Handlers learn the result from [Peer]. A refused node gets a
// [*Foreign] or a [*LimitReached]; both are [ErrNotExecuted] to requests.
//
// Connections that have not finished the handshake have a limit of their own, and one host gets half of it. So they keep
// no silo out. At that limit, further connections wait up to 5 seconds. When a node returns as a new process, everything
// that came over the connections of the old one is cancelled.
//
// # Transports
//
// Between processes each connection carries frames: one for each envelope, or,
// on Bulk, chunks of several transfers in turns. All that waits for a connection
// is written at once; nothing waits for more to come. The length of a frame is
// checked before memory is made for it, queues are bounded, a refused address
// costs a round trip, and an end that does not answer a ping for five seconds is
// gone. Notifications go through actors of protoactor-go, one for each sender
// and service, but see [Node.HandleNotifyAtOnce]. For tests [Network] joins nodes of one process and can cut, drop,
// delay and kill.
//
// One goroutine writes to a connection, so batches grow under load. One reads, and never waits for anything else.
// Handlers run on reused goroutines. While requests wait, one more goroutine is ready to continue as soon as a handler
// blocks. What waits for a connection is bounded in bytes, with twice the room for replies. Beyond that, requests are
// refused with a typed error. A node that does not read its replies loses its connection. A request over TCP costs its
// caller one allocation.
//
// # The way of a request
//
// Packages cluster and cluster/silo start nodes, and package cluster/link sends most requests.
//
//  1. [Node.RequestPeer] puts a call into the table of unanswered calls, and gives its envelope to the transport (request.go).
//  2. The transport queues the envelope on a link (tcp.go, link.go). The link's goroutine dials (connect.go), shakes hands
//     (handshake.go, statement.go) and writes (stream.go, or bulk.go).
//  3. At the other node, the connection's reader decodes the envelope (incoming.go). Node.receive checks it (serve.go), and
//     admits it within the limits (work.go).
//  4. A worker runs the handler (worker_pool.go, served.go), and sends the reply over a link of its own node.
//  5. The caller's node takes the call out of its table, and wakes the caller.
//
// # Shared state
//
//   - peer (node.go) is what a node knows of one address, with counters for each channel in peer.on. peer.silo is set when
//     this node has dialled the address and found a silo. Each connection holds its peer, which is forgotten with the last.
//   - identity (handshake.go; not the interface [Identity]) is what a handshake has shown of the other end. Variables of
//     this type are called who. An origin, called from, is that of an incoming envelope, with its channel and its peer.
//   - outgoing (node.go) is an envelope with its destination. outgoing.wrong refuses it if the node that was reached is not
//     the silo or the store that the sender meant.
//   - A call has begun (call.begun, set by outgoing.begin) once its request may leave this process. A call that has not
//     begun can still end as [ErrNotExecuted], or go over the next connection.
//   - Node.left is set near the end of [Node.Stop]. From then on the node takes nothing in.
//   - tuning.Get returns settings of the whole process, which tests vary.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - client: here any node that is not a silo.
//   - principal: the name in a node's TLS certificate; empty without TLS.
//   - envelope: a request, a reply, a notification, a cancellation or a hello. It names its sender's address and incarnation.
//     A hello comes first on each connection, and says only that.
//   - peer: here any other node, known by its address. It need not be a device.
//   - call: a request of this node that waits for its reply. A served request is one that this node handles.
//   - fate: what is known of a request without a reply, [ErrNotExecuted] or [ErrUnknown].
//   - link: the queue and the outgoing connection to one address on one channel.
//   - transfer: one envelope on the Bulk channel, sent in chunks.
//   - store: the id of a silo's data directory. It names the silo whatever its address is.
//   - guard: the [Guard], which makes the handshakes of a node.
//   - dialler, acceptor: the node that opens a connection, and the other end.
//   - statement, proof, verdict: the parts of a handshake. They are who a node is and whom it means to reach, an HMAC under
//     the cluster's secret, and the acceptor's yes or no.
//   - first release, older form: the first release of Martinelli, and its handshake without statements.
//   - foreign: not of this cluster, or not the node that was meant.
//   - garbage: a message that is dropped and counted, because it breaks the rules or finds no room or no handler.
//
// # Reasons
//
// The four channels share one port, because several ports would mean more firewall rules and certificates. They have
// separate connections, because channels within one connection would all wait for one lost packet.
//
// A connection's writer yields the processor once, and does not wait for more envelopes. A pause would save processor
// time, but leave the processors idle for as long. It would also delay a caller that is alone, and chains of calls.
// Commits are batched above the connection, and only under load.
//
// A node that was refused at a limit of 1,024 requests or more applies that limit itself for a second (bound.go). So the
// metrics of an overloaded silo count only the refusals that reach it.
//
// [Config.HeapFloor] reserves address space and does not set GOGC, because that setting belongs to the application.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package actor
