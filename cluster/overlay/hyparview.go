package overlay

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file implements the HyParView membership, which chooses a few random neighbours for a group. The group (link.go) calls it
// at each heartbeat, with messages, and when links begin or end. A newcomer asks a contact, which starts random walks (admit).
// The node where a walk ends sends an offer, and the newcomer requests a link. Shuffles refresh the passive view, a list of
// known nodes without a link (passive peers), and fill replaces lost links with links to them.

const (
	joinWalkHops    = 6 // the length of the random walk that finds a neighbour for a newcomer
	shuffleWalkHops = 4
	// A shuffle lists the node itself, shuffleActive neighbours, and shufflePassive passive peers.
	shuffleActive, shufflePassive = 3, 4

	shuffleHeartbeats      = 10
	fillHeartbeats         = 5  // the interval between requests for the last missing link
	leaderHeartbeats       = 20 // a leader with no sign of life for this long is forgotten
	stableLeaderHeartbeats = 6  // how long a node must have had its leader before it treats a different leader as a sign of a partition
	minProbeHeartbeats     = 4
	maxProbeHeartbeats     = 32
	minJoinQuota           = 4
)

// hyParView keeps Config.Active links, and passive peers to replace them. It adds three things to the paper (Leitão, Pereira and
// Rodrigues, 2007).
//
// A node that lacks two links sends a forced request. If the other node already has all its links, it drops a neighbour, and
// redirects that neighbour to the newcomer. So one link becomes two, the overlay stays connected, and nearly all nodes have all
// their links.
//
// In each quarter of a heartbeat, a contact admits 1.5 times as many newcomers as in the previous quarter. The others ask again.
// If a thousand joined at once, all walks would end at the first few nodes, and the overlay would be long and thin.
//
// Heartbeats name the leader: the lowest id that their sender knows. Nodes with different leaders are in different
// components, and link when they meet. A leader has no other task than to advertise its group.
type hyParView struct {
	g             *group
	passive       []Peer
	heartbeats    int
	fastFillUntil int // after a lost link, the last missing link is requested at each heartbeat, up to this value of heartbeats

	joining Peer // the contact that has not answered yet

	windowEnd       time.Duration // when the current window for counting joins ends
	admitted, quota int           // the newcomers admitted in this window, and their limit

	// The leader, and the two ways to find other components: probes to the contacts in Everybody, and adverts in other groups.
	// The fields that end in In count down the heartbeats to the next probe or advert, and the fields that end in Interval are
	// the current interval.
	leader           machine.NodeID
	leaderSeenAt     time.Duration // when the latest heartbeat information about the leader originated
	leaderSince      time.Duration
	probeIn          int // in heartbeats
	probeInterval    int
	probes           int
	advertIn         int
	advertInterval   int
	nextAdvertAnswer time.Duration // when an advert may be answered again
}

func newHyParView(g *group) *hyParView {
	return &hyParView{g: g, leader: g.m.self.ID, leaderSince: g.m.now, probeIn: minProbeHeartbeats, probeInterval: minProbeHeartbeats}
}

// freeLinks returns how many more links the node may have. Pending requests count as links, and links to clients do not.
func (h *hyParView) freeLinks() int {
	n := h.g.m.cfg.Active - len(h.g.pendingRequests)
	for _, l := range h.g.links {
		if !l.client {
			n--
		}
	}

	return n
}

// missingLinks is freeLinks minus one for each pending forced request, because such a request may bring a second link.
func (h *hyParView) missingLinks() int {
	n := h.freeLinks()
	for _, p := range h.g.pendingRequests {
		if p.force {
			n--
		}
	}

	return n
}

func (h *hyParView) join(contact Peer) {
	h.joining = contact
	h.g.send(contact, Message{Kind: KindJoin})
}

func (h *hyParView) admits(from Peer, request *Message) bool {
	return request.Force || request.Client || h.g.hasRequested(from.ID) || h.freeLinks() > 0
}

func (h *hyParView) introduce(Peer, *Message) []Peer { return nil }

// learn adds peers to the passive view. The peers in a disconnect message are meant to replace the lost link, so they are asked
// for a link at once.
func (h *hyParView) learn(peers []Peer, source Kind) {
	for _, p := range peers {
		h.addPassive(p)
		if source == KindDisconnect && h.freeLinks() > 0 {
			h.g.request(p, false)
		}
	}
}

// addPassive adds a node to the passive view, replacing a random node if the view is full.
func (h *hyParView) addPassive(p Peer) {
	m := h.g.m
	switch i := index(h.passive, p.ID); {
	case p.ID == 0 || p.ID == m.self.ID || h.g.link(p.ID) != nil:
	case i >= 0:
		h.passive[i] = p
	case len(h.passive) < m.cfg.Passive:
		h.passive = append(h.passive, p)
	default:
		h.passive[m.rand.IntN(len(h.passive))] = p
	}
}

// linked drops a random neighbour if the new link exceeds Config.Active, and redirects that neighbour to the newcomer.
func (h *hyParView) linked(l *link) {
	g := h.g
	h.passive = without(h.passive, l.ID)
	if others := g.peers(l.ID); !l.client && len(others) >= g.m.cfg.Active {
		dropped := g.m.sample(others, 1)[0]
		g.send(dropped, Message{Kind: KindDisconnect, Peers: []Peer{l.Peer}})
		g.drop(g.link(dropped.ID), Replaced)
	}
}

// unlinked forgets a node that has failed or left. Any other node is alive, and becomes a passive peer unless it is a client.
func (h *hyParView) unlinked(p Peer, reason Reason) {
	if reason == Failed || reason == Left {
		h.passive = without(h.passive, p.ID)
		h.fastFillUntil = h.heartbeats + fillHeartbeats
	} else if l := h.g.m.everybody.link(p.ID); l == nil || !l.client {
		h.addPassive(p)
	}
}

func (h *hyParView) heartbeat() Message {
	g := h.g
	m := h.g.m
	h.heartbeats++
	alone := len(g.peers(0)) == 0
	if alone || m.now-h.leaderSeenAt > m.inHeartbeats(leaderHeartbeats) {
		h.setLeader(m.self.ID, m.now)
	}
	if h.leader == m.self.ID {
		h.leaderSeenAt = m.now
	}

	h.fill()
	if h.heartbeats%shuffleHeartbeats == 0 || h.heartbeats < shuffleHeartbeats && h.heartbeats%2 == 0 {
		for _, p := range m.sample(g.peers(0), 1) {
			g.send(p, Message{Kind: KindShuffle, Peer: m.self, Peers: h.samplePeers(p.ID), Hops: shuffleWalkHops})
		}
	}

	if g == m.everybody {
		h.askContacts(alone)
	} else {
		h.advertise(alone)
	}

	return Message{Kind: KindHeartbeat, Peer: Peer{ID: h.leader}, Age: m.now - h.leaderSeenAt}
}

// fill asks passive peers for the missing links. It forces a link only while two or more are missing, because a forced request
// may bring two. The last link is requested without force, and only every fillHeartbeats heartbeats unless a link was lost recently.
func (h *hyParView) fill() {
	if h.missingLinks() <= 0 {
		return
	}

	for _, p := range slices.Clone(h.g.m.sample(h.passive, h.g.m.cfg.Active)) {
		n := h.missingLinks()
		if n <= 0 || n == 1 && h.heartbeats%fillHeartbeats != 0 && h.heartbeats > h.fastFillUntil {
			return
		}
		h.g.request(p, n > 1)
	}
}

// askContacts repeats an unanswered join, and periodically probes whether the contacts are in another component.
func (h *hyParView) askContacts(alone bool) {
	m := h.g.m
	if len(m.contacts) == 0 {
		return
	}

	if alone || h.joining.ID != 0 {
		h.join(m.contacts[m.rand.IntN(len(m.contacts))])
		return
	}

	h.probeIn--
	if h.probeIn > 0 || !h.hasStableLeader() {
		return
	}

	if h.leader != m.self.ID {
		h.probeInterval = min(2*h.probeInterval, maxProbeHeartbeats)
	}

	h.probeIn = h.probeInterval
	h.probes++
	h.g.send(m.contacts[h.probes%len(m.contacts)], Message{Kind: KindProbe, Peer: Peer{ID: h.leader}})
}

func (h *hyParView) setLeader(leader machine.NodeID, seenAt time.Duration) {
	if leader != h.leader {
		h.leader = leader
		h.leaderSince = h.g.m.now
		h.probeIn = h.g.m.rand.IntN(minProbeHeartbeats)
		h.probeInterval = minProbeHeartbeats
	}

	h.leaderSeenAt = seenAt
}

// hasStableLeader reports whether the node has had its leader for stableLeaderHeartbeats.
func (h *hyParView) hasStableLeader() bool {
	return h.g.m.now-h.leaderSince >= h.g.m.inHeartbeats(stableLeaderHeartbeats)
}

// samplePeers returns a random sample of this node's neighbours and passive peers.
func (h *hyParView) samplePeers(except machine.NodeID) []Peer {
	m := h.g.m
	return append(m.sample(h.g.peers(except), shuffleActive), m.sample(h.passive, shufflePassive)...)
}

func (h *hyParView) handle(from Peer, msg *Message) {
	g := h.g
	m := h.g.m
	switch msg.Kind {
	case KindHeartbeat:
		// Each hop adds to the age, so that the id of a dead leader cannot circulate forever.
		seenAt := m.now - msg.Age - m.cfg.Heartbeat/8
		// Adopt a leader with a lower id, or newer information about the current one, unless that information is too old.
		if id := msg.Peer.ID; id != 0 && m.now-seenAt < m.inHeartbeats(leaderHeartbeats) && (id < h.leader || id == h.leader && seenAt > h.leaderSeenAt) {
			h.setLeader(id, seenAt)
		}
	case KindJoin:
		h.admit(from)
	case KindForwardJoin:
		if !h.forwardWalk(from, msg) {
			h.offer(msg.Peer)
		}
	case KindOffer:
		// The first offer after a join is accepted even if the node has all its links: the node may have links, but in another
		// component.
		if joining := h.joining.ID != 0; h.missingLinks() > 0 || joining {
			g.request(from, joining || h.missingLinks() > 1)
		}
		h.joining = Peer{}
		h.learn(msg.Peers, msg.Kind)
	case KindShuffle:
		if !h.forwardWalk(from, msg) && msg.Peer.ID != 0 && msg.Peer.ID != m.self.ID {
			g.send(msg.Peer, Message{Kind: KindPeers, Peers: h.samplePeers(msg.Peer.ID)})
			h.addPassive(msg.Peer)
			h.learn(msg.Peers, msg.Kind)
		}
	case KindPeers:
		h.addPassive(from)
		h.learn(msg.Peers, msg.Kind)
	case KindProbe:
		// A different leader means a different component. Right after a change of leader, it may only mean that the change is
		// still propagating.
		if msg.Peer.ID != h.leader && h.hasStableLeader() {
			g.request(from, true)
		}
	}
}

// admit starts the walks that find neighbours for a newcomer. There are half as many walks as Config.Active, because each forced
// link may bring a second. A newcomer beyond the quota of the current quarter of a heartbeat gets no answer, and asks again.
func (h *hyParView) admit(newcomer Peer) {
	g := h.g
	m := h.g.m
	if window := m.cfg.Heartbeat / 4; m.now >= h.windowEnd || h.quota == 0 {
		if m.now >= h.windowEnd+m.cfg.Heartbeat {
			h.admitted = 0
		}

		h.windowEnd = m.now + window
		h.quota = max(minJoinQuota, h.admitted*3/2)
		h.admitted = 0
	}

	if h.admitted == h.quota {
		return
	}

	h.admitted++
	peers := g.peers(newcomer.ID)
	if len(peers) == 0 || h.freeLinks() > 0 {
		h.offer(newcomer)
	}

	for _, p := range m.sample(peers, (m.cfg.Active+1)/2) {
		g.send(p, Message{Kind: KindForwardJoin, Peer: newcomer, Hops: joinWalkHops})
	}
}

// forwardWalk forwards a message to a random neighbour, and reports whether it did.
func (h *hyParView) forwardWalk(from Peer, msg *Message) bool {
	if msg.Hops == 0 {
		return false
	}

	for _, p := range h.g.m.sample(without(h.g.peers(from.ID), msg.Peer.ID), 1) {
		next := *msg
		next.Hops--
		h.g.send(p, next)
		return true
	}

	return false
}

func (h *hyParView) offer(newcomer Peer) {
	if newcomer.ID != 0 && newcomer.ID != h.g.m.self.ID {
		h.g.send(newcomer, Message{Kind: KindOffer, Peers: h.samplePeers(newcomer.ID)})
	}
}
