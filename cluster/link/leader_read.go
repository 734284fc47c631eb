package link

import (
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ReadRequest is the Entry of OpRead. A silo uses it to read at the leader of a ledger what it would otherwise read at a
// replica of its own. The leader does not confirm that it still leads. At most one of Keys, List, Scan, News and Await is
// set.
//
//pb:options append=*Append decode=DecodeReadRequest
type ReadRequest struct {
	Position uint64            `pb:"1"` // a leader that is behind it does not answer
	Keys     []commit.StateKey `pb:"2"` // the reply has the first of these states, without their keys
	List     []byte            `pb:"3"` // a commit.ListQuery
	Scan     *Scan             `pb:"4"`
	// News asks for the keys of the reminders that were written after the position Since. The leader waits up to a second for
	// such a write.
	News  bool   `pb:"5"`
	Since uint64 `pb:"6"`
	// Await asks for a ledger position after the end of the pending prepares that write reminders. A prepare is one ledger's part
	// of a transaction that spans ledgers. No other read waits for a prepare.
	Await bool `pb:"7"`
}

// Scan asks for a page of the saved states and journals of a kind. The page may have other records too.
type Scan struct {
	From commit.StateKey `pb:"1"`
	// Slots is a view.SlotSet. Grouping says which slot a grain is in.
	Slots    []byte        `pb:"2"`
	Grouping wire.Grouping `pb:"3,zigzag"`
	// Field, unless it is 0, selects only the state with that number, or the journal with that number and all its stored
	// segments.
	Field uint32 `pb:"4"`
}

// ReadReply is the Result of OpRead.
//
//pb:options append=*Append decode=DecodeReadReply
type ReadReply struct {
	Position uint64          `pb:"1"` // nothing in the reply is newer. News is complete up to here
	States   []Stored        `pb:"2"`
	List     []byte          `pb:"3"`          // a commit.ListPage
	Next     commit.StateKey `pb:"4,omitzero"` // where a Scan continues; zero at its end
	Lost     bool            `pb:"5"`          // the leader's record of written reminders (News) does not reach back to Since
}

// Stored is a state in a ledger.
type Stored struct {
	Key     commit.StateKey `pb:"1,omitzero"`
	Version commit.Attempt  `pb:"2"`
	Value   []byte          `pb:"3,copy"`
}

// Size returns the maximum number of bytes that the state adds to a reply.
func (s Stored) Size() int {
	return 64 + len(s.Key.Grain.Kind()) + len(s.Key.Grain.Key()) + len(s.Value)
}
