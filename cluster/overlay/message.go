package overlay

import (
	"fmt"
	"strings"
	"time"
)

// Kind is the type of a message. The numbers are part of the protocol.
type Kind uint8

// The kinds of messages. The leader is the lowest node id that the sender knows, and identifies its connected component. An eager
// link carries the payloads of broadcasts, and a lazy link only announces them (Plumtree).
const (
	KindRequest     Kind = iota + 1 // asks for a link; with Force, even from a node that has all its links
	KindAccept                      // grants the link
	KindDisconnect                  // refuses or ends a link; Peers may be tried instead; with Force the sender leaves
	KindHeartbeat                   // keeps a link alive; names the leader in Peer, and gives the Age of that information
	KindJoin                        // asks a contact for neighbours
	KindForwardJoin                 // a random walk of Hops more hops, to find a neighbour for Peer
	KindOffer                       // tells a newcomer that a walk has ended at the sender, so that it may ask for a link
	KindShuffle                     // a random walk of Hops more hops, with Peers that Peer knows
	KindPeers                       // answers a shuffle
	KindProbe                       // names the leader in Peer to a contact, which links if it has a different leader
	KindGossip                      // carries the payload of a broadcast
	KindAdvert                      // an internal broadcast, by which the subscribers of a group find each other
	KindHint                        // announces one broadcast at once, while its tree is being built
	KindAnnounce                    // names the broadcasts at the positions From to To in the log of the node that sends this message
	KindAck                         // acknowledges those positions
	KindGraft                       // makes a link eager, and with Force asks for the payloads of Span
	KindPrune                       // makes a link lazy for the sender of Span
	KindDirect                      // a payload for one node
	KindReport                      // tells a monitor the links in Peers; with Force the sender leaves
	KindRepair                      // a monitor's order to link to Peer
	numKinds
)

// field is a part of a Message on the wire.
type field uint8

const (
	withPeer field = 1 << iota
	withPeers
	withHops
	withAge
	withPositions
	withSpan
	withSpans
	withPayload
)

var kindFormats = [numKinds]struct {
	name   string
	fields field
}{
	KindRequest:     {"request", 0},
	KindAccept:      {"accept", withPeers},
	KindDisconnect:  {"disconnect", withPeers},
	KindHeartbeat:   {"heartbeat", withPeer | withAge},
	KindJoin:        {"join", 0},
	KindForwardJoin: {"forward-join", withPeer | withHops},
	KindOffer:       {"offer", withPeers},
	KindShuffle:     {"shuffle", withPeer | withPeers | withHops},
	KindPeers:       {"peers", withPeers},
	KindProbe:       {"probe", withPeer},
	KindGossip:      {"gossip", withSpan | withAge | withPayload},
	KindAdvert:      {"advert", withSpan | withAge | withPayload},
	KindHint:        {"hint", withSpan},
	KindAnnounce:    {"announce", withPositions | withSpans},
	KindAck:         {"ack", withPositions},
	KindGraft:       {"graft", withSpan},
	KindPrune:       {"prune", withSpan},
	KindDirect:      {"direct", withPayload},
	KindReport:      {"report", withPeers},
	KindRepair:      {"repair", withPeer},
}

func (k Kind) known() bool { return k > 0 && k < numKinds }

func (k Kind) String() string {
	if k.known() {
		return kindFormats[k].name
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Message is one message between two nodes. Its kind determines which fields are sent. Hooks see messages one by one.
type Message struct {
	Kind     Kind
	Force    bool
	Client   bool // the sender is a client; set in requests, accepts and reports
	Group    Group
	Peer     Peer
	Peers    []Peer
	Hops     int
	Age      time.Duration // rounded up to milliseconds
	From, To uint64
	Span     Span
	Spans    []Span // smallest on the wire if sorted by sender
	Payload  []byte
}

// String formats the kind and the most informative fields, for traces.
func (m Message) String() string {
	var b strings.Builder
	b.WriteString(m.Kind.String())
	if m.Force {
		b.WriteByte('!')
	}

	if !m.Kind.known() {
		return b.String()
	}

	add := func(present bool, format string, args ...any) {
		if present {
			fmt.Fprintf(&b, format, args...)
		}
	}

	fields := kindFormats[m.Kind].fields
	add(m.Group != Everybody, " group %d", m.Group)
	add(m.Peer.ID != 0, " %v", m.Peer)
	add(len(m.Peers) > 0, " %v", m.Peers)
	add(fields&withPositions != 0, " %d..%d", m.From, m.To)
	add(fields&withSpan != 0, " %v", m.Span)
	add(len(m.Spans) > 0, " %v", m.Spans)
	add(fields&withPayload != 0 && m.Kind != KindAdvert, " %.32q", m.Payload)

	return b.String()
}
