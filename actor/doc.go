// Package actor, which is internal, carries requests and notifications between nodes (silos and clients). It knows nothing of
// grains: a payload is bytes.
// It is an engine, and not for applications: see docs/stability.md.
//
// A [Node] has an address and an incarnation, a number that is new at each start of its process. [Node.Request] sends a payload
// to a [Service] of another node and waits for its reply; [Node.Notify] sends and does not wait. Both travel in one stable
// message, the Envelope of envelope.proto.
//
// # Guarantees of a request
//
// A handler runs at most once per request, on its own goroutine. Its context ends at the caller's deadline, when the caller
// cancels, or when the caller is gone. A request ends in one of these ways:
//
//   - the handler's reply;
//   - a [*RemoteFailure]: the handler ran and failed;
//   - an error that matches [ErrNotExecuted]: the handler has not run and never will, so a retry is safe;
//   - an error that matches [ErrUnknown]: the handler may have run.
//
// When a peer is known to be gone, all requests in flight to it fail at once. The same happens when a connection that carries the
// requests or their replies is lost.
//
// # Channels
//
// Each service uses one of four channels, which is encoded in the service's number (see [OnBulk] and the related constants).
// Between two nodes, each channel has its own connection, which is opened on first use, and the guarantees above hold for each
// channel separately. Payloads on [Bulk] may be large: they are split into chunks, interleaved and rate-limited, and their order
// is not preserved.
//
// Control carries bootstrapping, joining, membership, probes, requests to a leader, queries about transactions, and
// administrators' commands. Calls carries grain calls, log entries, and operations on and reads of variables. Dissemination
// carries changes between replicas and between dataflow operators. Bulk carries the states of replicas and operators.
//
// A client uses Calls with the silos that it calls. It uses Control with the silo that it asks for the membership, and with the
// silos that take part in its transactions. It uses the other two channels with the silos whose dataflow views it follows. A
// connection between a client and a silo is closed after 30 seconds without use. Connections between silos stay open, because
// their loss shows at once that a silo has died. Requests use the connection that the caller has opened, and replies use the
// connection that the other side has opened.
//
// On Bulk, up to four transfers are interleaved in chunks of 64 KiB, so that a small transfer does not wait for a large one. The
// receiver either reserves memory for a whole transfer or refuses it. All transfers of a node share one rate limit, because they
// compete with calls for CPU time.
//
// # Authentication
//
// Connections begin with a handshake, inside TLS if [Config] enables it. Silos prove that they are silos by their certificate or
// by the cluster's secret. If neither is configured, a node's claim is trusted. Handlers get the result in [Peer]. A refused node
// gets a [*Foreign] or a [*LimitReached]; its requests fail with [ErrNotExecuted] in both cases.
//
// Connections that have not finished the handshake have a separate limit, of which one host may use half, so they cannot lock
// silos out. At that limit, further connections wait up to 5 seconds. When a node restarts as a new process, all requests that
// arrived over the connections of the old process are cancelled.
//
// # Transports
//
// Between processes, each connection carries frames: one frame per envelope or, on Bulk, interleaved chunks of several transfers.
// Everything that is queued for a connection is written at once, without waiting for more. The length of a frame is checked
// before memory is allocated for it, and queues are bounded. An address that refuses connections costs one round trip, and a peer
// that does not answer a ping for five seconds is considered gone. Notifications go through protoactor-go actors, one per sender
// and service, but see [Node.HandleNotifyAtOnce]. For tests, [Network] connects nodes within one process, and can cut links, drop
// and delay messages, and kill nodes.
//
// One goroutine writes to a connection, so batches grow under load. Another goroutine reads the connection, and never waits for
// anything else. Handlers run on reused goroutines. While requests are queued, a standby goroutine is ready to continue as soon
// as a handler blocks. A connection's send queue is bounded in bytes, and the limit is twice as high for replies. Beyond the
// limit, requests are refused with a typed error. A node that does not read its replies loses its connection. A request over TCP
// costs its caller one allocation.
//
// # The path of a request
//
// Packages cluster and cluster/silo start nodes, and package cluster/link sends most requests.
//
//  1. [Node.RequestPeer] puts a call into the table of unanswered calls, and gives its envelope to the transport (request.go).
//  2. The transport queues the envelope on a link (tcp.go, link.go). The link's goroutine dials (connect.go), performs the
//     handshake (handshake.go, handshake_identity.go) and writes (stream_writer.go, or bulk_writer.go).
//  3. At the other node, the connection's reader decodes the envelope (incoming.go). Node.receive checks it (serve.go), and
//     admits it within the limits (admission.go).
//  4. A worker runs the handler (worker_pool.go, served.go), and sends the reply over a link of its own node.
//  5. The caller's node takes the call out of its table, and wakes the caller.
//
// # Shared state
//
//   - peer (node.go) is a node's state for one remote address, with counters for each channel in peer.perChannel. peer.silo is
//     set when this node has dialled the address and found a silo. Each connection holds a reference to its peer, which is
//     removed when the last connection ends.
//   - identity (handshake.go; not the interface [Identity]) is what a handshake has established about the other end. Variables of
//     this type are called peerID. An origin, usually called from, is the identity of an incoming envelope's sender, together
//     with the channel and the peer.
//   - outgoing (node.go) is an envelope with its destination. outgoing.checkDestination refuses the envelope if the node that was
//     reached is not the silo or the store that the sender intended.
//   - A call has begun (call.begun, set by outgoing.begin) once the transport has started to send it, so that it may leave this
//     process. A call that has not begun can still end as [ErrNotExecuted], or be sent over the next connection.
//   - Node.stopped is set near the end of [Node.Stop]. From then on the node accepts no messages.
//   - tuning.Get returns process-wide settings, which tests vary.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - client: here, any node that is not a silo.
//   - principal: the name in a node's TLS certificate; empty without TLS.
//   - envelope: a request, a reply, a notification, a cancellation or a hello. It contains its sender's address and incarnation.
//     A hello is the first envelope on each connection, and contains nothing else.
//   - peer: here, any other node, known by its address. It need not be a device.
//   - call: a request of this node that waits for its reply. A served request is one that this node handles.
//   - worker: a goroutine that runs the handlers of requests (worker_pool.go).
//   - link: the send queue and the outgoing connection to one address on one channel.
//   - transfer: one envelope on the Bulk channel, sent in chunks.
//   - store: the id of a silo's data directory. It identifies the silo regardless of its address.
//   - secret: Config.Secret, which all silos of a cluster share.
//   - guard: the [Guard], which performs the handshakes of a node.
//   - Raft port: the port after a silo's own, on which it accepts the connections of its Raft logs.
//   - role: whether a node claims in the handshake to be a silo or a client.
//   - dialler, acceptor: the node that opens a connection, and the node that accepts it.
//   - identity message, proof: two parts of a handshake. The identity message holds a node's identity and its intended
//     destination, and the proof is an HMAC under the cluster's secret.
//   - first release, legacy handshake: release 0.1 of Martinelli, and its handshake without identity messages.
//
// # Design decisions
//
// The four channels share one port, because several ports would mean more firewall rules and certificates. They have
// separate connections, because channels within one connection would all wait for one lost packet.
//
// A connection's writer yields the processor once, and does not wait for more envelopes. A delay would save CPU time, but would
// leave the CPUs idle for just as long. It would also slow down a lone caller, and chains of calls. Commits are batched above the
// connection layer, and only under load.
//
// A node that was refused at a limit of 1,024 requests or more applies that limit itself for a second (peer_limit.go). So the
// metrics of an overloaded silo count only the refusals that reach it.
//
// [Config.HeapFloor] reserves address space and does not set GOGC, because that setting belongs to the application.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package actor
