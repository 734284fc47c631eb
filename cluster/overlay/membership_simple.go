package overlay

// This file has the simple implementations of membership (link.go): static for Static, mesh for FullMesh and ClientServer,
// and viaServer for a client in a group other than Everybody. group.newMembership chooses among them and hyParView. The type
// mesh has nothing to do with package mesh.

// static links a node to its contacts, and to any node that asks.
type static struct{ g *group }

func (s static) join(contact Peer)             { s.g.request(contact, true) }
func (static) admits(Peer, *Message) bool      { return true }
func (static) introduce(Peer, *Message) []Peer { return nil }
func (static) learn([]Peer, Kind)              {}
func (static) linked(*link)                    {}
func (static) unlinked(Peer, Reason)           {}
func (static) handle(Peer, *Message)           {}

func (s static) heartbeat() Message {
	for _, p := range s.g.m.contacts {
		s.g.request(p, true)
	}
	return Message{Kind: KindHeartbeat}
}

// mesh extends static: it also links a node to each node that a neighbour lists. Neighbours list only the nodes that they have
// links to, so a node that is gone is forgotten without a tombstone. They never list clients. So this is FullMesh if there are no
// clients, and otherwise ClientServer.
type mesh struct{ static }

const (
	meshShuffleHeartbeats = 2
	maxPeersPerMessage    = 1024 // a larger mesh is learnt from several messages
)

func (s mesh) sampleNeighbours(to Peer) []Peer {
	return s.g.m.sample(s.g.peers(to.ID), maxPeersPerMessage)
}

// introduce lists this node's neighbours for a node that joins. Requests to a contact are forced, and the requests that learn
// sends are not.
func (s mesh) introduce(to Peer, request *Message) []Peer {
	if !request.Force { // a neighbour has introduced this node to the sender, and has introduced the other nodes too
		return nil
	}
	return s.sampleNeighbours(to)
}

func (s mesh) learn(peers []Peer, _ Kind) {
	for _, p := range peers {
		s.g.request(p, false)
	}
}

func (s mesh) heartbeat() Message {
	if m := s.g.m; m.heartbeats%meshShuffleHeartbeats == 0 {
		for _, p := range m.sample(s.g.peers(0), 1) {
			s.g.send(p, Message{Kind: KindShuffle, Peers: s.sampleNeighbours(p)})
		}
	}

	return s.static.heartbeat()
}

func (s mesh) handle(from Peer, msg *Message) {
	if msg.Kind == KindShuffle {
		s.g.send(from, Message{Kind: KindPeers, Peers: s.sampleNeighbours(from)})
	}
	s.learn(msg.Peers, msg.Kind)
}

// viaServer is the membership of a client in a group: the client links to one of its servers. Any server will do, so it clears
// the group's list of lost neighbours, which would otherwise be retried.
type viaServer struct{ static }

func (s viaServer) admits(from Peer, _ *Message) bool {
	return s.g.hasRequested(from.ID) || len(s.g.links) == 0
}

func (s viaServer) linked(l *link) { s.g.lostPeers = nil }

func (s viaServer) heartbeat() Message {
	if g := s.g; len(g.links)+len(g.pendingRequests) == 0 {
		g.lostPeers = nil
		for _, p := range g.m.sample(g.m.everybody.peers(0), 1) {
			g.request(p, true)
		}
	}

	return Message{Kind: KindHeartbeat}
}
