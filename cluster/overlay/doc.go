// Package overlay connects many nodes and broadcasts among them. It is a state machine (see package
// machine): package host runs it over TCP, and package overlaytest in the simulator. Both offer [Overlay].
//
// # Memberships
//
// [Config.Membership] says which nodes are neighbours: [FullMesh], [ClientServer], [HyParView] or [Static].
// All four share one kind of link. A node requests it and the other accepts. Then both send heartbeats,
// and a link that is silent for [Config.Timeout] is dropped. Packets may be lost, doubled and reordered.
//
// # Broadcast
//
// Broadcast is Plumtree (Leitão, Pereira and Rodrigues: Epidemic Broadcast Trees, 2007), with one tree for
// each sender, so that senders do not disturb each other's trees. Eager links carry payloads. All links
// carry announcements of ids, which are repeated until they are acknowledged. A node that lacks an announced
// broadcast grafts: it asks for the payload, and makes that link its eager one.
//
// Unlike in the paper, links begin lazy. The first broadcast of a sender is announced at once and grafted
// hop by hop. That takes three delays for each hop, but sends no payload twice.
//
// A broadcast is delivered at most once to each run of a node, in no particular order. It reaches every
// subscriber that is connected to a node that has it within [Config.Retain]. Nodes that join in that time get it too.
// A node that comes back later loses it: see [Missed].
//
// # Groups
//
// The subscribers of a [Group] form a HyParView of their own, with its own trees, whatever the membership is.
// So no other node sees their payloads. They find each other by small adverts that go to everybody.
// Clients of [ClientServer] link only to servers, so a server carries the groups of its clients.
//
// # Faults and the monitor
//
// A [Hook] drops, delays, doubles or rewrites messages. A node with [Config.Monitor] collects the links of
// the others, raises an [Alert] for each [Problem] that lasts, orders repairs, and keeps a [Snapshot] of each change.
//
// Nodes trust each other: sizes and tables are bounded, but a member can lie about who sent a broadcast.
package overlay
