package overlay

import (
	"fmt"
	"slices"
	"time"
)

// This file has the groups that a node takes part in: Everybody, those that it subscribes to, and at a server those that it
// carries for its clients. It makes and drops them, and has the adverts by which the subscribers of a group find each other.
// The methods of a group for links are in link.go, and those for broadcasts in plumtree.go and repair.go.

// group is a node's part in one group: its links, and its ends of the trees over them.
type group struct {
	m          *Machine
	id         Group
	subscribed bool // false at a server that carries it for clients

	membership          membership
	links               []*link       // by id
	pending             []pending     // by time
	lost                []lostPeer    // failed neighbours, which retryLost asks again
	retries             int           // counts the tries, so that the lost neighbours take turns
	retryIn, retryPause int           // heartbeats
	heard               time.Duration // when a link was last known to work; 0: never

	streams    map[Sender]*stream
	log        log
	waiting    []*stream     // those with wants
	wants      int           // of all streams together
	graftAt    time.Duration // when graftOverdue is due
	announceAt time.Duration // when announceAll is due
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
			return fmt.Errorf("%w: a node carries at most %d groups: unsubscribe from one", ErrLimit, MaxGroups)
		}
		g = m.addGroup(id)
	}

	g.subscribed = true
	return nil
}

// relay takes a message of a group that this node does not carry. If a client asks a server for a link, the server begins to
// carry the group, and relay returns it. Otherwise it returns nil, and ends the link that the sender asks for or assumes.
func (m *Machine) relay(from Peer, msg *Message) *group {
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
	m.formerGroups.keep(g)
}

// formerGroups remembers what had arrived in the groups that the node has left lately. A node that subscribes again
// fetches those broadcasts for its neighbours, but does not deliver them twice.
type formerGroups []formerGroup

type formerGroup struct {
	id    Group
	seen  map[Sender]numbers
	until time.Duration
}

func (f *formerGroups) keep(g *group) {
	if len(g.streams) == 0 {
		return
	}

	seen := make(map[Sender]numbers, len(g.streams))
	for sender, s := range g.streams {
		seen[sender] = s.seen
	}

	*f = append((*f)[max(0, len(*f)+1-MaxGroups):], formerGroup{g.id, seen, g.m.now + streamRetains*g.m.cfg.Retain})
}

func (f formerGroups) has(id Group, sender Sender, number uint64) bool {
	return slices.ContainsFunc(f, func(g formerGroup) bool { return g.id == id && g.seen[sender].has(number) })
}

func (f *formerGroups) expire(now time.Duration) {
	*f = slices.DeleteFunc(*f, func(g formerGroup) bool { return g.until < now })
}

const (
	maxAdvertBeats   = 15
	staleAdvertBeats = 4 // older adverts come from the log of a new neighbour
)

// advertise has the leader of each component of a group tell everybody where it is. The payload of an advert is
// the join that it invites, with Force if the node has no neighbours in the group.
func (h *hyParView) advertise(alone bool) {
	m := h.g.m
	if h.leader != m.self.ID {
		h.advertIn = 2
		h.advertPause = 0
		return
	}

	h.advertIn--
	if h.advertIn > 0 {
		return
	}

	h.advertPause = min(max(2, 2*h.advertPause), maxAdvertBeats)
	h.advertIn = h.advertPause
	m.base.originate(KindAdvert, Encode(m.incarnation, Message{Kind: KindForwardJoin, Group: h.g.id, Peer: m.self, Force: alone}))
}

// onAdvert links two components of a group. Only a leader answers: it joins the advertiser if it is alone itself, admits an
// advertiser that is alone, and otherwise forces a link.
func (m *Machine) onAdvert(payload []byte, age time.Duration) {
	_, messages, err := Decode(payload)
	if err != nil || len(messages) != 1 || age > m.inBeats(staleAdvertBeats) {
		return
	}

	advert := &messages[0]
	g := m.group(advert.Group)
	if g == nil || g == m.base || advert.Peer.ID == 0 || advert.Peer.ID == m.self.ID {
		return
	}

	h, ok := g.membership.(*hyParView)
	switch {
	// Clients, and nodes that are not leaders, do not answer.
	case !ok || h.leader != m.self.ID:
	case len(g.peers(0)) == 0:
		if m.now >= h.advertAnswer {
			h.advertAnswer = m.now + m.cfg.Heartbeat/4
			h.advertIn = 2
			h.join(advert.Peer)
		}
	case advert.Force: // the advertiser is alone
		h.admit(advert.Peer)
	case m.now >= h.advertAnswer:
		h.advertAnswer = m.now + m.cfg.Heartbeat
		g.request(advert.Peer, true)
	}
}
