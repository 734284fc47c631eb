package host

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the protocol between subscriptions and operator instances. One struct serves all message types. A request… comes
// from a subscriber or a query, and gets an answer…. A notify… is a notification, which may be lost. The encoding is generated
// from the pb tags.

// The types of messages.
const (
	requestSubscribe   = iota + 1 // request: the changes after sequence number To of Incarnation, or else a snapshot; and all later changes
	requestPage                   // request: page Part of the snapshot at To; From equals To
	notifyChange                  // a part of a change, or a heartbeat if From equals To
	notifyAlive                   // keepalive from the subscriber
	notifyUnsubscribed            // the subscriber has left
	notifyUnknown                 // sent to a subscriber that the instance does not know
	answerPage                    // a page of a snapshot; Last marks the last page
	answerCurrent                 // the subscriber is up to date
	answerChange                  // the changes that the subscriber lacks, combined into one
	answerRefused                 // Text holds the reason
	requestReachable              // request: whether the instance is cut off; see the field Cut
	requestQuery                  // request: Part entries of a group, starting at the entry Batch, or after it if Last is set
	answerQuery                   // Entries holds the page; To is the size of the group, and Last is set if no entry follows
	requestRefresh                // request from a silo: see refresh.go. In its answerCurrent, Incarnation and To are a position
)

// message represents every message between hosts. The few message types share many fields.
//
//pb:options append=*append order=1-2,4-99
type message struct {
	Type         uint64     `pb:"1"`
	Node         string     `pb:"2"`
	Subscription uint64     `pb:"3"` // chosen by the subscriber; encoded last, so that it can be appended to the rest
	Incarnation  uint64     `pb:"4"` // identifies one start of the instance
	From         uint64     `pb:"5"` // From and To are sequence numbers of the instance; a snapshot is at To
	To           uint64     `pb:"6"`
	Frontier     frontiers  `pb:"7,put=.append,add=decodeFrontier,limit=fewSources+len(b)/sourceBytes+1,type=[]SourceFrontier"`
	Batch        []byte     `pb:"8"` // a part of a batch; the concatenation of the parts is the batch
	Part         uint64     `pb:"9"` // counts parts and pages from 0
	Last         bool       `pb:"10"`
	Reset        bool       `pb:"11"`                     // the batch may drop elements only because an instance has restarted
	Build        wire.Build `pb:"12=Fingerprint 19=Code"` // the build of the addressed instance
	Text         string     `pb:"13"`
	Sender       uint64     `pb:"14"` // random for each start of the subscriber, so that its IDs are not mistaken for earlier ones
	// Failure is the reason why the output does not follow its inputs, or nil if it does.
	Failure *wire.OperatorError `pb:"15,once,put=.Append,get=wire.DecodeOperatorError,type=wire.OperatorError"`
	// Denied is set in answerRefused if the subscriber is not allowed to follow the node.
	Denied bool `pb:"16"`
	// Cut is set if an instance from which the output is computed is unreachable.
	Cut     bool     `pb:"17"`
	Entries [][]byte `pb:"18,bounded"`
	// Role states whether a request addresses the silo as the owner of the instance's slot, or as a substitute (placement.go).
	Role role `pb:"20"`
	// Lacks is set in answerRefused if the silo's build does not have the instance.
	Lacks bool `pb:"21"`
}

// A decoded frontier may have fewSources sources, plus one per sourceBytes bytes of its message. The encoding of a real source
// takes more than sourceBytes bytes, so the limit affects only forged messages.
const fewSources, sourceBytes = 4096, 24

// decodeMessage reads a message, whose batch aliases b.
func decodeMessage(b []byte) (*message, error) {
	m := &message{}
	err := consumeMessage(b, m)
	if err == nil && m.From > m.To {
		err = wire.Field{Number: 5}.Errorf("a change from %d back to %d", m.From, m.To)
	}

	return m, err
}

// Asked returns the name of the view that a request is about, or "" if payload cannot be decoded.
func Asked(payload []byte) string {
	m, err := decodeMessage(payload)
	if err != nil {
		return ""
	}
	return parseInstanceID(m.Node).node
}

// Denied returns the encoded answer to a request for a view that the sender is not allowed to follow.
func Denied(reason error) []byte {
	m := refusal(reason.Error())
	m.Denied = true
	return m.append(nil)
}

// refusalError returns the error for a refusal from silo.
func (m *message) refusalError(silo view.Member) error {
	switch {
	case m.Failure != nil:
		return m.Failure
	case m.Denied:
		return fmt.Errorf("silo %s refuses: %s: %w", silo.Addr, m.Text, wire.ErrDenied)
	}

	return fmt.Errorf("silo %s refuses: %s", silo.Addr, m.Text)
}

// overhead is the maximum size of a message in bytes, not counting its batch, node name and frontier.
const overhead = 256

// maxBatchBytes returns how many bytes of a batch fit in one message of at most limit bytes.
func maxBatchBytes(limit int, node string, f frontiers) int {
	n := limit - overhead - protowire.SizeBytes(len(node)) - len(f.append(nil, 7))
	return max(n, 1)
}
