package overlay

import (
	"cmp"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file creates, maintains and ends the links of a group, in the same way for all memberships. One node sends a request, the
// other replies with an accept, and the first then sends a heartbeat. Each end reports Up when it knows that the other has the
// link too (confirm). Machine.handle calls the on… methods with the messages. Machine.onHeartbeatTimer calls
// group.onHeartbeatTimer, which drops the silent links.

// link is this node's end of a link in one group. It is up once both ends have heard each other.
type link struct {
	Peer
	incarnation machine.Incarnation
	client      bool
	up          bool
	lastHeard   time.Duration // when the peer last showed that it has the link

	logStart         uint64        // the end of this node's log of broadcasts when the link was created
	announced, acked uint64        // the positions up to which this node's log was announced to the peer, and acknowledged by it
	lastProgress     time.Duration // since when announced has been ahead of acked without progress
	ackFrom, ackTo   uint64        // positions in the peer's log that are still to be acknowledged
}

// pendingRequest is a request for a link that has no answer yet.
type pendingRequest struct {
	Peer
	force bool
	at    time.Duration
}

// lostPeer is a neighbour that failed. It is retried, which is how the parts of a partition find each other.
type lostPeer struct {
	Peer
	at time.Duration
}

const (
	maxLost            = 8
	lostHeartbeats     = 3600 // how long a lost neighbour is retried
	maxRetryHeartbeats = 8    // the longest interval between two attempts
)

// membership chooses the links of a group. The group creates and maintains them.
type membership interface {
	// join is called with a new contact.
	join(contact Peer)
	// admits reports whether a request is granted.
	admits(from Peer, request *Message) bool
	// introduce returns the peers that an answer to a request names.
	introduce(to Peer, request *Message) []Peer
	// learn is called with the peers that were listed in a message of the given kind.
	learn(peers []Peer, source Kind)
	// linked is called when a link is up, and unlinked when a link has ended or could not be established.
	linked(l *link)
	unlinked(p Peer, reason Reason)
	// heartbeat is called at each heartbeat, and returns the heartbeat to send.
	heartbeat() Message
	// handle is called with heartbeats, and with the messages that are specific to memberships.
	handle(from Peer, msg *Message)
}

func (g *group) find(id machine.NodeID) (int, bool) {
	return slices.BinarySearchFunc(g.links, id, func(l *link, id machine.NodeID) int { return cmp.Compare(l.ID, id) })
}

func (g *group) link(id machine.NodeID) *link {
	if i, ok := g.find(id); ok {
		return g.links[i]
	}
	return nil
}

// peers lists the neighbours that are not clients, omitting the node with the id except, which may be 0.
func (g *group) peers(except machine.NodeID) []Peer {
	var peers []Peer
	for _, l := range g.links {
		if l.up && !l.client && l.ID != except {
			peers = append(peers, l.Peer)
		}
	}

	return peers
}

func (g *group) send(to Peer, msg Message) {
	msg.Group = g.id
	g.m.send(to, msg)
}

func (g *group) hasRequested(id machine.NodeID) bool {
	return slices.ContainsFunc(g.pendingRequests, func(p pendingRequest) bool { return p.ID == id })
}

// clearRequest forgets the request to a node, and reports whether there was one.
func (g *group) clearRequest(id machine.NodeID) bool {
	n := len(g.pendingRequests)
	g.pendingRequests = slices.DeleteFunc(g.pendingRequests, func(p pendingRequest) bool { return p.ID == id })
	return len(g.pendingRequests) < n
}

// request asks a node for a link, unless a link exists or a request is pending. With force, the node grants the link even if it
// already has all its links.
func (g *group) request(p Peer, force bool) {
	if p.ID == 0 || p.ID == g.m.self.ID || g.link(p.ID) != nil || g.hasRequested(p.ID) || len(g.links)+len(g.pendingRequests) >= MaxLinks {
		return
	}
	g.pendingRequests = append(g.pendingRequests, pendingRequest{p, force, g.m.now})
	g.send(p, Message{Kind: KindRequest, Force: force, Client: g.m.cfg.Client})
}

func (g *group) add(p Peer, incarnation machine.Incarnation, client bool) *link {
	l := &link{Peer: p, incarnation: incarnation, client: client, lastHeard: g.m.now, logStart: g.log.end()}
	i, _ := g.find(p.ID)
	g.links = slices.Insert(g.links, i, l)
	return l
}

// mayLink reports whether a request or an accept may create a new link. Two clients never link.
func (g *group) mayLink(from Peer, msg *Message) bool {
	return len(g.links) < MaxLinks && !(msg.Client && g.m.cfg.Client) && g.membership.admits(from, msg)
}

// onRequest answers a request for a link. Here and in the other on… methods, l is the current link to the sender, or nil.
func (g *group) onRequest(from Peer, incarnation machine.Incarnation, l *link, msg *Message) {
	if l == nil && !g.mayLink(from, msg) {
		g.send(from, Message{Kind: KindDisconnect, Peers: g.membership.introduce(from, msg)})
		return
	}

	if l == nil {
		l = g.add(from, incarnation, msg.Client)
	}

	g.clearRequest(from.ID)
	l.lastHeard = g.m.now
	l.announced, l.acked = 0, 0 // the peer may have dropped the link, and forgotten the earlier announcements
	g.send(from, Message{Kind: KindAccept, Client: g.m.cfg.Client, Peers: g.membership.introduce(from, msg)})
}

func (g *group) onAccept(from Peer, incarnation machine.Incarnation, l *link, msg *Message) {
	if l == nil && !g.mayLink(from, msg) {
		g.send(from, Message{Kind: KindDisconnect})
		return
	}

	if l == nil {
		l = g.add(from, incarnation, msg.Client)
	}

	g.clearRequest(from.ID)
	g.send(from, Message{Kind: KindHeartbeat})
	g.confirm(l)
	g.membership.learn(msg.Peers, KindAccept)
}

func (g *group) onHeartbeat(from Peer, l *link, msg *Message) {
	switch {
	case l != nil:
		g.confirm(l)
		g.membership.handle(from, msg)
	case !g.hasRequested(from.ID): // otherwise the heartbeat has overtaken the accept
		g.send(from, Message{Kind: KindDisconnect})
		if g.id == Everybody { // this node may have restarted, and may know no other node
			g.membership.learn([]Peer{from}, KindHeartbeat)
		}
	}
}

// confirm records that the peer has the link too, and reports Up the first time. If the node had no working link for about
// Config.Retain, it also reports Missed, because it may have missed broadcasts.
func (g *group) confirm(l *link) {
	if cfg := &g.m.cfg; g.lastLinked != 0 && g.m.now-g.lastLinked > cfg.Retain-cfg.Timeout { // catching up takes time too
		g.reportMissed(Span{})
	}

	l.lastHeard = g.m.now
	g.lastLinked = g.m.now
	if l.up {
		return
	}

	l.up = true
	g.forgetLost(l.ID)
	g.m.emit(Up{g.id, l.Peer})
	g.announceSoon()
	g.membership.linked(l)
}

func (g *group) forgetLost(id machine.NodeID) {
	g.lostPeers = slices.DeleteFunc(g.lostPeers, func(p lostPeer) bool { return p.ID == id })
}

// onDisconnect handles the end of a link, or the refusal of a request. Force means that the sender has left, so it is not
// retried. The message may list other nodes to link to.
func (g *group) onDisconnect(from Peer, l *link, msg *Message) {
	wasRequested := g.clearRequest(from.ID)
	reason := Replaced
	if msg.Force {
		reason = Left
		g.forgetLost(from.ID)
	}

	switch {
	case l != nil:
		g.drop(l, reason)
	case wasRequested:
		g.membership.unlinked(from, reason)
	default:
		return
	}

	g.membership.learn(msg.Peers, KindDisconnect)
}

// drop ends a link without notifying the peer.
func (g *group) drop(l *link, reason Reason) {
	i, _ := g.find(l.ID)
	g.links = slices.Delete(g.links, i, i+1)
	if l.up {
		g.m.emit(Down{g.id, l.Peer, reason})
		if reason == Failed && !l.client { // clients reconnect by themselves
			g.lostPeers = append(g.lostPeers[max(0, len(g.lostPeers)+1-maxLost):], lostPeer{l.Peer, g.m.now})
			g.retryInterval = 0
			g.retryIn = 0
		}
	}

	g.membership.unlinked(l.Peer, reason)
}

// leave ends all links. It tells each neighbour about another of its neighbours, so that they can link to each other.
func (g *group) leave() {
	peers := g.peers(0)
	for _, l := range g.links {
		g.pushBeforeLeaving(l)
		msg := Message{Kind: KindDisconnect, Force: true}
		if j := index(peers, l.ID); j >= 0 && len(peers) > 1 {
			msg.Peers = []Peer{peers[(j+1)%len(peers)]}
		}

		g.send(l.Peer, msg)
		if l.up {
			g.m.emit(Down{g.id, l.Peer, Left})
		}
	}

	g.links = nil
	g.pendingRequests = nil
	g.lostPeers = nil
	g.membership = g.newMembership()
}

// onHeartbeatTimer drops silent links and unanswered requests, and sends a heartbeat and any due acknowledgements and
// announcements on each link.
func (g *group) onHeartbeatTimer() {
	m := g.m
	for i := len(g.links) - 1; i >= 0; i-- {
		if l := g.links[i]; m.now-l.lastHeard >= m.cfg.Timeout {
			g.send(l.Peer, Message{Kind: KindDisconnect}) // in case the other direction works
			g.drop(l, Failed)
		}
	}

	for len(g.pendingRequests) > 0 && m.now-g.pendingRequests[0].at >= m.cfg.Heartbeat {
		p := g.pendingRequests[0].Peer
		g.pendingRequests = g.pendingRequests[1:]
		g.membership.unlinked(p, Failed)
	}

	if len(g.pendingRequests) == 0 {
		g.pendingRequests = nil
	}

	heartbeat := g.membership.heartbeat()
	g.retryLost()

	for _, l := range g.links {
		g.send(l.Peer, heartbeat)
		g.acknowledge(l)
		g.announce(l)
	}
}

// retryLost asks the lost neighbours for a link, one at a time, at growing intervals.
func (g *group) retryLost() {
	g.lostPeers = slices.DeleteFunc(g.lostPeers, func(p lostPeer) bool { return g.m.now-p.at > g.m.inHeartbeats(lostHeartbeats) })
	g.retryIn--
	if g.retryIn > 0 || len(g.lostPeers) == 0 {
		return
	}

	g.retryInterval = min(g.retryInterval+1, maxRetryHeartbeats)
	g.retryIn = g.retryInterval
	if len(g.links) == 0 {
		g.retryIn = 1
	}

	g.retries++
	g.request(g.lostPeers[g.retries%len(g.lostPeers)].Peer, true)
}
