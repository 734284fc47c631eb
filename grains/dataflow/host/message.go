package host

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the protocol between links and operator instances. One struct serves all types of messages. An ask… is a
// request of a subscriber or a query, and gets an answer…. A tell… is a notification, which may be lost. The encoding is
// generated from the pb tags.

// The types of messages.
const (
	askSubscribe  = iota + 1 // request: what follows the number To of Incarnation, or else a snapshot; and all later changes
	askPage                  // request: page Part of the snapshot at To, which From repeats
	tellChange               // a part of a change, or a heartbeat where From is To
	tellAlive                // the subscriber is there
	tellGone                 // the subscriber has left
	tellUnknown              // to a subscriber that the instance does not know
	answerPage               // a page of a snapshot, Last is the last one
	answerCurrent            // the subscriber holds everything
	answerChange             // what the subscriber lacks, as one change
	answerRefused            // Text says why
	askReach                 // request: whether the instance is Cut
	askQuery                 // request: Part entries of a group, from the entry Batch on, or after it if Last
	answerQuery              // Entries; To is the size of the group, and Last says that none follows
	askRefresh               // request of a silo: see refresh.go. In its answerCurrent, Incarnation and To are a position
)

// message is everything that hosts say to each other: few types share many fields.
//
//pb:options append=*append order=1-2,4-99
type message struct {
	Type         uint64     `pb:"1"`
	Node         string     `pb:"2"`
	Subscription uint64     `pb:"3"` // chosen by the subscriber; last on the wire, so that it can be put after the rest
	Incarnation  uint64     `pb:"4"` // of the instance
	From         uint64     `pb:"5"` // with To, numbers of the instance's sequence; a snapshot is at To
	To           uint64     `pb:"6"`
	Frontier     frontiers  `pb:"7,put=.append,add=decodeFrontier,limit=fewSources+len(b)/sourceBytes+1,type=[]SourceFrontier"`
	Batch        []byte     `pb:"8"` // a part of a batch; parts put end to end are the batch
	Part         uint64     `pb:"9"` // counts parts and pages from 0
	Last         bool       `pb:"10"`
	Reset        bool       `pb:"11"`                     // the batch may remove elements that nobody has removed
	Build        wire.Build `pb:"12=Fingerprint 19=Code"` // whose instance is meant
	Text         string     `pb:"13"`
	Sender       uint64     `pb:"14"` // random for each start of the subscriber, so that its ids are not taken for earlier ones
	// Failure is why the output does not follow its inputs; nil: it does.
	Failure *wire.OperatorError `pb:"15,once,put=.Append,get=wire.DecodeOperatorError,type=wire.OperatorError"`
	// Denied says, in answerRefused, that the subscriber may not follow the node.
	Denied bool `pb:"16"`
	// Cut says that an instance that the output is computed from is out of reach.
	Cut     bool     `pb:"17"`
	Entries [][]byte `pb:"18,roomy"`
	// Role is that of a request.
	Role role `pb:"20"`
	// Lacks says, in answerRefused, that the silo's build does not have the instance.
	Lacks bool `pb:"21"`
}

// A frontier may have fewSources, and one more for each sourceBytes of its message. Real ones take more bytes than that.
const fewSources, sourceBytes = 4096, 24

// decodeMessage reads a message, whose batch aliases b.
func decodeMessage(b []byte) (*message, error) {
	m := &message{}
	err := takeMessage(b, m)
	if err == nil && m.From > m.To {
		err = wire.Field{Number: 5}.Errorf("a change from %d back to %d", m.From, m.To)
	}

	return m, err
}

// Asked names the view that a request is about, "" for what is no request.
func Asked(payload []byte) string {
	m, err := decodeMessage(payload)
	if err != nil {
		return ""
	}
	return siteOf(m.Node).node
}

// Denied is the answer to a request for a view that may not be followed.
func Denied(why error) []byte {
	m := refusal(why.Error())
	m.Denied = true
	return m.append(nil)
}

// refusalBy is the error of an answer that refuses.
func (m *message) refusalBy(silo view.Member) error {
	switch {
	case m.Failure != nil:
		return m.Failure
	case m.Denied:
		return fmt.Errorf("silo %s refuses: %s: %w", silo.Addr, m.Text, wire.ErrDenied)
	}

	return fmt.Errorf("silo %s refuses: %s", silo.Addr, m.Text)
}

// overhead is what a message measures at most besides batch, name and frontier.
const overhead = 256

// room is how many bytes of batch fit in one message of at most limit bytes.
func room(limit int, node string, f frontiers) int {
	n := limit - overhead - protowire.SizeBytes(len(node)) - len(f.append(nil, 7))
	return max(n, 1)
}
