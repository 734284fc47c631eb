package overlay

import (
	"fmt"
	"slices"
	"time"
)

// This file has the groups that a node takes part in: Everybody, those that it subscribes to, and at a server those whose
// broadcasts it relays for its clients. It creates and drops them, and implements the adverts: small broadcasts to all nodes, by
// which the subscribers of a group find each other. The methods of a group for links are in link.go, and those for broadcasts in
// plumtree.go and repair.go.

// group is a node's state for one group: its links to neighbours, and its part of each sender's broadcast tree over those links.
type group struct {
	m          *Machine
	id         Group
	subscribed bool // false at a server that only relays the group's broadcasts for its clients

	membership             membership
	links                  []*link          // sorted by id
	pendingRequests        []pendingRequest // sorted by time
	lostPeers              []lostPeer       // failed neighbours, which retryLost asks again
	retries                int              // counts the attempts, so that the lost neighbours are retried round-robin
	retryIn, retryInterval int              // in heartbeats: the countdown to the next retry, and the current interval
	lastLinked             time.Duration    // when a link was last known to work; 0: never

	senderStates       map[Sender]*senderState
	log                log
	sendersWithMissing []*senderState // the senders that have missing ranges
	numMissing         int            // the number of missing ranges of all senders
	graftAt            time.Duration  // when graftOverdue is due
	announceAt         time.Duration  // when announceAll is due
}

func (m *Machine) group(id Group) *group {
	for _, g := range m.groups {
		if g.id == id {
			return g
		}
	}

	return nil
}

func (m *Machine) addGroup(id Group) *group {
	g := &group{m: m, id: id, graftAt: never, announceAt: never}
	g.membership = g.newMembership()
	m.groups = append(m.groups, g)
	return g
}

func (g *group) newMembership() membership {
	switch cfg := &g.m.cfg; {
	case g.id != Everybody && cfg.Client:
		return viaServer{static{g}}
	case g.id != Everybody || cfg.Membership == HyParView:
		return newHyParView(g)
	case cfg.Membership == Static:
		return static{g}
	default:
		return mesh{static{g}}
	}
}

func (m *Machine) subscribe(id Group) error {
	g := m.group(id)
	if g == nil {
		if len(m.groups) > MaxGroups {
			return fmt.Errorf("%w: a node takes part in at most %d groups: unsubscribe from one", ErrLimit, MaxGroups)
		}
		g = m.addGroup(id)
	}

	g.subscribed = true
	return nil
}

// handleUnknownGroup handles a message of a group that this node does not take part in. If a client asks a server for a link, the
// server joins the group, and returns it. Otherwise the result is nil, and the link that the sender asks for or assumes is
// disconnected.
func (m *Machine) handleUnknownGroup(from Peer, msg *Message) *group {
	if msg.Kind == KindRequest && msg.Client && m.cfg.Membership == ClientServer && !m.cfg.Client && len(m.groups) <= MaxGroups {
		return m.addGroup(msg.Group)
	}

	if msg.Kind == KindRequest || msg.Kind == KindAccept || msg.Kind == KindHeartbeat {
		m.send(from, Message{Kind: KindDisconnect, Group: msg.Group, Force: true})
	}

	return nil
}

// dropIfUnused leaves a group that neither this node nor one of its clients subscribes to.
func (m *Machine) dropIfUnused(g *group) {
	if g.subscribed || slices.ContainsFunc(g.links, func(l *link) bool { return l.client }) {
		return
	}

	g.leave()
	m.groups = slices.DeleteFunc(m.groups, func(other *group) bool { return other == g })
	m.leftGroups.keep(g)
}

// leftGroups remembers which broadcasts had arrived in the groups that the node has left recently. A node that subscribes again
// fetches those broadcasts for its neighbours, but does not deliver them twice.
type leftGroups []leftGroup

type leftGroup struct {
	id    Group
	seen  map[Sender]numberSet
	until time.Duration
}

func (f *leftGroups) keep(g *group) {
	if len(g.senderStates) == 0 {
		return
	}

	seen := make(map[Sender]numberSet, len(g.senderStates))
	for sender, s := range g.senderStates {
		seen[sender] = s.seen
	}

	*f = append((*f)[max(0, len(*f)+1-MaxGroups):], leftGroup{g.id, seen, g.m.now + senderRetainFactor*g.m.cfg.Retain})
}

func (f leftGroups) has(id Group, sender Sender, number uint64) bool {
	return slices.ContainsFunc(f, func(g leftGroup) bool { return g.id == id && g.seen[sender].has(number) })
}

func (f *leftGroups) expire(now time.Duration) {
	*f = slices.DeleteFunc(*f, func(g leftGroup) bool { return g.until < now })
}

const (
	maxAdvertHeartbeats   = 15
	staleAdvertHeartbeats = 4 // older adverts are ignored: a new neighbour has replayed them from its log
)

// advertise makes the leader (the node with the lowest id) of each connected component of a group broadcast its address to all
// nodes. The payload of an advert is an encoded KindForwardJoin message that names the leader, with Force set if the leader has no
// neighbours in the group.
func (h *hyParView) advertise(alone bool) {
	m := h.g.m
	if h.leader != m.self.ID {
		h.advertIn = 2
		h.advertInterval = 0
		return
	}

	h.advertIn--
	if h.advertIn > 0 {
		return
	}

	h.advertInterval = min(max(2, 2*h.advertInterval), maxAdvertHeartbeats)
	h.advertIn = h.advertInterval
	m.everybody.originate(KindAdvert, Encode(m.incarnation, Message{Kind: KindForwardJoin, Group: h.g.id, Peer: m.self, Force: alone}))
}

// onAdvert links two components of a group. Only a leader answers: it joins the advertiser if it is alone itself, admits an
// advertiser that is alone, and otherwise forces a link.
func (m *Machine) onAdvert(payload []byte, age time.Duration) {
	_, messages, err := Decode(payload)
	if err != nil || len(messages) != 1 || age > m.inHeartbeats(staleAdvertHeartbeats) {
		return
	}

	advert := &messages[0]
	g := m.group(advert.Group)
	if g == nil || g == m.everybody || advert.Peer.ID == 0 || advert.Peer.ID == m.self.ID {
		return
	}

	h, ok := g.membership.(*hyParView)
	switch {
	// Clients, and nodes that are not leaders, do not answer.
	case !ok || h.leader != m.self.ID:
	case len(g.peers(0)) == 0:
		if m.now >= h.nextAdvertAnswer {
			h.nextAdvertAnswer = m.now + m.cfg.Heartbeat/4
			h.advertIn = 2
			h.join(advert.Peer)
		}
	case advert.Force: // the advertiser is alone
		h.admit(advert.Peer)
	case m.now >= h.nextAdvertAnswer:
		h.nextAdvertAnswer = m.now + m.cfg.Heartbeat
		g.request(advert.Peer, true)
	}
}
