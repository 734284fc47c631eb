// Package overlay connects many nodes and broadcasts among them. It is a state machine (see package
// machine): package host runs it over TCP, and package overlaytest in the simulator. Both offer [Overlay].
//
// # Memberships
//
// [Config.Membership] determines which nodes are neighbours: [FullMesh], [ClientServer], [HyParView] or [Static]. All four share
// one kind of link. A node requests it and the other accepts. Then both send heartbeats, and a link that is silent for
// [Config.Timeout] is dropped. Packets may be lost, duplicated and reordered.
//
// Over TCP, a closed connection drops its link at once. A node keeps retrying its last eight failed neighbours for an
// hour, and its contacts indefinitely, so the sides of a partition reconnect when it heals.
//
// # Broadcast
//
// Broadcast is Plumtree (Leitão, Pereira and Rodrigues: Epidemic Broadcast Trees, 2007), with one tree for
// each sender, so that senders do not disturb each other's trees. Eager links carry payloads. All links
// carry announcements of ids, which are repeated until they are acknowledged. A node that lacks an announced
// broadcast grafts: it asks for the payload, and makes that link its eager one.
//
// In one shared tree a path could be twice the depth, and concurrent senders would prune it apart. The cost of separate trees is
// memory for each active sender on each node.
//
// Unlike in the paper, links begin lazy. The first broadcast of a sender is announced immediately and grafted hop by hop. That
// takes three network delays per hop, but sends no payload twice.
//
// A broadcast is delivered at most once to each incarnation of a node, in no particular order. It reaches every
// subscriber that is connected to a node that has it within [Config.Retain]. Nodes that join in that time get it too. A
// node that comes back later misses it: see [Missed].
//
// A node also misses broadcasts if it was cut off while more than [Config.RetainBytes] were broadcast. A broadcast is lost if its
// sender crashes before a neighbour has it. Leave, and Stop of package host, push the last broadcasts to the neighbours that the
// node has in each group.
//
// # Groups
//
// The subscribers of a [Group] form a HyParView of their own, with its own trees, regardless of the membership. So no other node
// sees their payloads. They find each other through small advertisements (adverts) that are broadcast to all nodes. Clients of
// [ClientServer] link only to servers, so a server relays the broadcasts of its clients' groups.
//
// An advert is sent every 15 seconds, and a new subscriber has its links after a few seconds. A server that subscribes to a group
// whose broadcasts it has relayed for clients does not deliver the earlier broadcasts.
//
// # Faults and the monitor
//
// A [Hook] drops, delays, duplicates or rewrites messages. A node with [Config.Monitor] collects the links of the others, raises
// an [Alert] for each [Problem] that persists, initiates repairs, and keeps a [Snapshot] of each change.
//
// Set Monitor on one node or a few, and list their addresses in host.Config.Monitors on all nodes. Nodes report their
// links of [Everybody] every three seconds. A problem that lasts for three of the monitor's scans raises an Alert, and a warning
// in the log. The monitor repairs it unless [MonitorConfig.AlertOnly] is set, and so may add links to a Static topology:
//
//   - An [Isolated] node, or one node of a [Split], is told to link to the largest component.
//   - For a [OneWay] link, the node that does not hear the other is told to link again. A fault of the network remains.
//   - A node is [Silent] after 12 seconds without a report. Nothing repairs that, and the node is forgotten after ten
//     minutes.
//
// Nodes trust each other: sizes and tables are bounded, but a member can subscribe to any group, and lie about who sent
// a broadcast.
//
// # Costs
//
// An idle node needs about 10 KB. It keeps about 200 bytes for each sender of the last five minutes, and about 100
// bytes and the payload for each broadcast of the last minute. It remembers at most 32,768 senders in a group.
//
// A node pushes at most 32 MiB at once. If the payload size times the number of neighbours exceeds that, the remaining
// neighbours request the payload after [Config.Graft]. Lost messages and changing links cost more copies and longer
// paths. A broadcast whose path leads through a dead node waits for Graft, or for Timeout if the receiver has no other
// neighbour.
//
// The times in this comment hold for the default [Config.Heartbeat]. Silos and devices run no overlay: they keep their
// own connections, and have broadcast trees of their own.
package overlay

// For maintainers.
//
// Machine.Step (machine.go) takes one input, and passes each message to its group (group.go). A group creates and maintains links
// (link.go) to the nodes that its membership chooses (hyparview.go, membership_simple.go). It pushes broadcasts over these links
// (plumtree.go), keeps them for a while (log.go), and fetches those that it has missed (repair.go).
//
// All times are durations on the host's clock, and Machine.now is the time of the current step. Node id 0 means no node.
//
// # State of a broadcast
//
// For each sender, a group has a senderState (plumtree.go). Its parent is the neighbour that pushes that sender's payloads to
// this node, and its children are the neighbours that this node pushes to. senderState.seen has the numbers of the broadcasts
// that have arrived, and senderState.missing those that were only announced. The group's log has the recent payloads of all
// senders, in the order of arrival. Each link has two positions in that log: the entries before link.announced were announced to
// the neighbour, and the entries before link.acked need no further announcement.
//
// # Terms
//
//   - A peer is any other node, a neighbour is one with a link, and a contact is one that the application told the node to join.
//   - A group is a Group of subscribers. All nodes are in the group Everybody.
//   - Constants whose names end in Heartbeats count intervals of Config.Heartbeat.
//   - A forced request asks for a link even if the other node already has all its links.
//   - A passive peer is a node in HyParView's passive view: it is known, has no link, and can replace a lost neighbour.
//   - A walk is a random walk: a message that is forwarded to random neighbours.
//   - The leader is the lowest id that a node has heard of. It only distinguishes separate components, and sends adverts.
//   - A broadcast has a sequence number, which its sender assigns, and a position in the log of each node.
//   - Grafting a link makes it eager, so that it carries payloads. Pruning makes it lazy, so that it only announces them.
//   - An immediate announcement ([KindHint]) is not batched with others, and is not acknowledged.
//   - Sender.Run is the incarnation of a sender.
//   - A component is a set of nodes that reach each other over links.
//   - An advert is a broadcast to Everybody that names the leader of one component of a group.
//   - A client is a node with Config.Client. Its links do not count towards Config.Active.
//   - A membership is the strategy that chooses a node's neighbours ([Membership]), not the glossary's table of silos.
//   - A node takes part in a group if it forwards the group's broadcasts, as a subscriber or on behalf of its clients.
//   - A newcomer is a node that is joining. A shuffle is an exchange of samples of the nodes that two nodes know.
//   - A span is a range of one sender's broadcast numbers ([Span]). Gossip is a message that carries a broadcast's payload.
