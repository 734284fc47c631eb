package overlay

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the membership HyParView: it chooses a few random neighbours for a group. The group (link.go) calls it at
// each heartbeat, with messages, and when links begin or end. A newcomer asks a contact, which starts random walks (admit).
// The node where a walk ends sends an offer, and the newcomer requests a link. Shuffles keep the spares fresh, which the
// paper calls the passive view, and fill replaces lost links from the spares.

const (
	joinWalk    = 6 // hops of a forward-join
	shuffleWalk = 4
	// A shuffle names the node, so many neighbours, and so many spares.
	shuffleActive, shufflePassive = 3, 4

	shuffleBeats   = 10
	fillBeats      = 5  // between requests for the last missing link
	leaderBeats    = 20 // a leader that was not heard of for so long is given up
	settledBeats   = 6  // how long a node must have had its leader before it takes another for a sign of a partition
	minProbeBeats  = 4
	maxProbeBeats  = 32
	minJoinsAtOnce = 4
)

// hyParView keeps Config.Active links, and spares to replace them. It adds three things to the paper.
//
// A node that lacks two links forces one. The node that makes room sends the neighbour that it drops to the
// newcomer. So one link becomes two, the overlay stays connected, and nearly all nodes have all their links.
//
// In each quarter of a heartbeat, a contact admits 1.5 times as many newcomers as in the last. The others ask again. If a thousand
// joined at once, all walks would end at the first few nodes, and the overlay would be long and thin.
//
// Heartbeats name the leader: the lowest id that is heard of. Nodes with different leaders are in different
// components, and link when they meet. A leader has no other task than to advertise its group.
type hyParView struct {
	g          *group
	passive    []Peer
	beats      int
	hurryUntil int // after a loss, the last missing link is asked for at each heartbeat up to this one

	joining Peer // the contact that has not answered yet

	window          time.Duration // when the present count of joins ends
	admitted, quota int           // the newcomers admitted in this window, and their limit

	// The leader, and the two ways to find other components: probes to the contacts in Everybody, and adverts in other
	// groups. The fields that end in In count down the heartbeats to the next one, and those that end in Pause are the
	// present interval.
	leader       machine.NodeID
	leaderHeard  time.Duration // when the leader said so
	leaderSince  time.Duration
	probeIn      int // heartbeats
	probePause   int
	probes       int
	advertIn     int
	advertPause  int
	advertAnswer time.Duration // when an advert may be answered again
}

func newHyParView(g *group) *hyParView {
	return &hyParView{g: g, leader: g.m.self.ID, leaderSince: g.m.now, probeIn: minProbeBeats, probePause: minProbeBeats}
}

// free returns how many more links the node may have. Pending requests count as links, and links to clients do not.
func (h *hyParView) free() int {
	n := h.g.m.cfg.Active - len(h.g.pending)
	for _, l := range h.g.links {
		if !l.client {
			n--
		}
	}

	return n
}

// lacking is free, less one for each pending forced request: such a request may bring a second link.
func (h *hyParView) lacking() int {
	n := h.free()
	for _, p := range h.g.pending {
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
	return request.Force || request.Client || h.g.asked(from.ID) || h.free() > 0
}

func (h *hyParView) introduce(Peer, *Message) []Peer { return nil }

// learn keeps peers as spares. Those in a disconnect are meant to replace the lost link, so they are asked at once.
func (h *hyParView) learn(peers []Peer, by Kind) {
	for _, p := range peers {
		h.spare(p)
		if by == KindDisconnect && h.free() > 0 {
			h.g.request(p, false)
		}
	}
}

// spare adds a node to the passive view, in place of a random one if that is full.
func (h *hyParView) spare(p Peer) {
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

// linked drops a random neighbour if the new link is one too many, and sends that neighbour to the newcomer.
func (h *hyParView) linked(l *link) {
	g := h.g
	h.passive = without(h.passive, l.ID)
	if others := g.peers(l.ID); !l.client && len(others) >= g.m.cfg.Active {
		dropped := g.m.sample(others, 1)[0]
		g.send(dropped, Message{Kind: KindDisconnect, Peers: []Peer{l.Peer}})
		g.drop(g.link(dropped.ID), Replaced)
	}
}

// unlinked forgets a node that has failed or left. Any other is alive, and becomes a spare unless it is a client.
func (h *hyParView) unlinked(p Peer, why Reason) {
	if why == Failed || why == Left {
		h.passive = without(h.passive, p.ID)
		h.hurryUntil = h.beats + fillBeats
	} else if l := h.g.m.base.link(p.ID); l == nil || !l.client {
		h.spare(p)
	}
}

func (h *hyParView) beat() Message {
	g := h.g
	m := h.g.m
	h.beats++
	alone := len(g.peers(0)) == 0
	if alone || m.now-h.leaderHeard > m.inBeats(leaderBeats) {
		h.follow(m.self.ID, m.now)
	}
	if h.leader == m.self.ID {
		h.leaderHeard = m.now
	}

	h.fill()
	if h.beats%shuffleBeats == 0 || h.beats < shuffleBeats && h.beats%2 == 0 {
		for _, p := range m.sample(g.peers(0), 1) {
			g.send(p, Message{Kind: KindShuffle, Peer: m.self, Peers: h.known(p.ID), Hops: shuffleWalk})
		}
	}

	if g == m.base {
		h.askContacts(alone)
	} else {
		h.advertise(alone)
	}

	return Message{Kind: KindHeartbeat, Peer: Peer{ID: h.leader}, Age: m.now - h.leaderHeard}
}

// fill asks spares for the links that are lacking. It forces a link only while two or more are lacking, because that may
// bring two. The last one is asked for without force, and only every fillBeats unless a link was lost lately.
func (h *hyParView) fill() {
	if h.lacking() <= 0 {
		return
	}

	for _, p := range slices.Clone(h.g.m.sample(h.passive, h.g.m.cfg.Active)) {
		n := h.lacking()
		if n <= 0 || n == 1 && h.beats%fillBeats != 0 && h.beats > h.hurryUntil {
			return
		}
		h.g.request(p, n > 1)
	}
}

// askContacts repeats a join that had no answer, and looks now and then whether the contacts are in another component.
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
	if h.probeIn > 0 || !h.settled() {
		return
	}

	if h.leader != m.self.ID {
		h.probePause = min(2*h.probePause, maxProbeBeats)
	}

	h.probeIn = h.probePause
	h.probes++
	h.g.send(m.contacts[h.probes%len(m.contacts)], Message{Kind: KindProbe, Peer: Peer{ID: h.leader}})
}

func (h *hyParView) follow(leader machine.NodeID, heard time.Duration) {
	if leader != h.leader {
		h.leader = leader
		h.leaderSince = h.g.m.now
		h.probeIn = h.g.m.rand.IntN(minProbeBeats)
		h.probePause = minProbeBeats
	}

	h.leaderHeard = heard
}

// settled says whether the node has had its leader for settledBeats.
func (h *hyParView) settled() bool { return h.g.m.now-h.leaderSince >= h.g.m.inBeats(settledBeats) }

// known is a sample of the nodes that this one knows.
func (h *hyParView) known(except machine.NodeID) []Peer {
	m := h.g.m
	return append(m.sample(h.g.peers(except), shuffleActive), m.sample(h.passive, shufflePassive)...)
}

func (h *hyParView) handle(from Peer, msg *Message) {
	g := h.g
	m := h.g.m
	switch msg.Kind {
	case KindHeartbeat:
		// Each hop adds to the age, so that news of a dead leader cannot circle for ever.
		heard := m.now - msg.Age - m.cfg.Heartbeat/8
		// Take a lower leader, or fresher news of the present one, unless that news is too old.
		if id := msg.Peer.ID; id != 0 && m.now-heard < m.inBeats(leaderBeats) && (id < h.leader || id == h.leader && heard > h.leaderHeard) {
			h.follow(id, heard)
		}
	case KindJoin:
		h.admit(from)
	case KindForwardJoin:
		if !h.walk(from, msg) {
			h.offer(msg.Peer)
		}
	case KindOffer:
		// The first offer after a join is taken even without room: the node may have links, but in another component.
		if joining := h.joining.ID != 0; h.lacking() > 0 || joining {
			g.request(from, joining || h.lacking() > 1)
		}
		h.joining = Peer{}
		h.learn(msg.Peers, msg.Kind)
	case KindShuffle:
		if !h.walk(from, msg) && msg.Peer.ID != 0 && msg.Peer.ID != m.self.ID {
			g.send(msg.Peer, Message{Kind: KindPeers, Peers: h.known(msg.Peer.ID)})
			h.spare(msg.Peer)
			h.learn(msg.Peers, msg.Kind)
		}
	case KindPeers:
		h.spare(from)
		h.learn(msg.Peers, msg.Kind)
	case KindProbe:
		// Another leader means another component. Right after a change of leader, it may only be news that is still
		// spreading.
		if msg.Peer.ID != h.leader && h.settled() {
			g.request(from, true)
		}
	}
}

// admit starts the walks that find neighbours for a newcomer. There are half as many walks as Config.Active, because each
// forced link may bring a second. A newcomer beyond the quota of the present quarter of a heartbeat gets no answer, and asks
// again.
func (h *hyParView) admit(newcomer Peer) {
	g := h.g
	m := h.g.m
	if span := m.cfg.Heartbeat / 4; m.now >= h.window || h.quota == 0 {
		if m.now >= h.window+m.cfg.Heartbeat {
			h.admitted = 0
		}

		h.window = m.now + span
		h.quota = max(minJoinsAtOnce, h.admitted*3/2)
		h.admitted = 0
	}

	if h.admitted == h.quota {
		return
	}

	h.admitted++
	peers := g.peers(newcomer.ID)
	if len(peers) == 0 || h.free() > 0 {
		h.offer(newcomer)
	}

	for _, p := range m.sample(peers, (m.cfg.Active+1)/2) {
		g.send(p, Message{Kind: KindForwardJoin, Peer: newcomer, Hops: joinWalk})
	}
}

// walk passes a message on to a random neighbour, and says whether it has.
func (h *hyParView) walk(from Peer, msg *Message) bool {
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
		h.g.send(newcomer, Message{Kind: KindOffer, Peers: h.known(newcomer.ID)})
	}
}
