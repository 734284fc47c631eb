package commit

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the types that coordinators, participants and the ledger share: the names of blocks, attempts and states,
// the age of a block, and the Decision (the commit record) with its parts.

// ID names one atomic block over all its attempts. At most one attempt of an ID commits.
type ID struct {
	Client uint64 `pb:"1"` // the coordinator, a number that the log gave out (see [Register]); from 1
	Seq    uint64 `pb:"2"` // the coordinator's own sequence; from 1
}

// IsZero says whether id names nothing.
func (id ID) IsZero() bool { return id == ID{} }

// Compare orders ids by client, then sequence.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Client, o.Client), cmp.Compare(id.Seq, o.Seq))
}

func (id ID) String() string { return fmt.Sprintf("%d.%d", id.Client, id.Seq) }

// Attempt names one try of a block, and also every version that this try writes. A counter would not do as a version: a
// failed attempt and a committed one could both make "version 6", and a block that had read the first would commit on top of
// the second. The zero Attempt as a version means "absent": never written, or deleted.
type Attempt struct {
	ID ID     `pb:"inline"`
	N  uint32 `pb:"3,get=uint32Of"` // from 1; a retry keeps the ID and has the next N
}

// IsZero says whether a names no attempt; as a version: the state is absent.
func (a Attempt) IsZero() bool { return a == Attempt{} }

// Compare orders attempts by ID, then number.
func (a Attempt) Compare(o Attempt) int {
	return cmp.Or(a.ID.Compare(o.ID), cmp.Compare(a.N, o.N))
}

func (a Attempt) String() string {
	if a.IsZero() {
		return "unwritten"
	}
	return fmt.Sprintf("%v#%d", a.ID, a.N)
}

// Timestamp is a block's age for wound-wait. It is taken once, before the first attempt, and kept over
// the retries, so that a block that keeps losing becomes the oldest, which never loses. The order is
// total because Client and Seq are the block's ID; no clock needs to be right for anything but fairness.
type Timestamp struct {
	Time   int64 // nanoseconds since the Unix epoch, on the coordinator's clock
	Client uint64
	Seq    uint64
}

// Older says whether t is older than o, and so may wound it.
func (t Timestamp) Older(o Timestamp) bool { return t.Compare(o) < 0 }

// Bounded returns the timestamp that a silo uses for an attempt whose coordinator is a client. now is the silo's clock.
// Clients take the time from the silos, but those of the first release do not. If the client's clock is surely wrong, the
// attempt counts as the youngest of all, and after fewLosses attempts as the oldest. So it starves neither other blocks nor
// itself.
func (h Holder) Bounded(now time.Time) Timestamp {
	t := h.Timestamp
	if at := time.Unix(0, t.Time); at.Before(now.Add(-maxClockBehind)) || at.After(now.Add(maxClockAhead)) {
		t.Time = math.MaxInt64
		if h.Attempt.N > fewLosses {
			t.Time = 0
		}
	}

	return t
}

const (
	maxClockBehind = 10 * time.Minute // longer than a block takes: one that is really that old must not change its age
	maxClockAhead  = 10 * time.Second
	fewLosses      = 8
)

// Compare is negative where t is older than o.
func (t Timestamp) Compare(o Timestamp) int {
	return cmp.Or(cmp.Compare(t.Time, o.Time), cmp.Compare(t.Client, o.Client), cmp.Compare(t.Seq, o.Seq))
}

// StateKey names one transactional state: a grain and the locked number of its field.
type StateKey struct {
	Grain wire.ID `pb:"1=Kind,get=c.kind 2=Key,get=c.key"`
	State uint32  `pb:"3,get=uint32Of"`
}

// Compare orders keys by kind, key and state.
func (k StateKey) Compare(o StateKey) int {
	return cmp.Or(compareID(k.Grain, o.Grain), cmp.Compare(k.State, o.State))
}

func (k StateKey) String() string { return fmt.Sprintf("%v:%d", k.Grain, k.State) }

func compareID(a, b wire.ID) int {
	if a.Kind() != b.Kind() {
		return strings.Compare(a.Kind(), b.Kind())
	}
	return strings.Compare(a.Key(), b.Key())
}

// Read says which version of a state an attempt saw. In a [Result] it says which one is current.
//
//pb:options given=decoding
type Read struct {
	Key     StateKey `pb:"inline"`
	Version Attempt  `pb:"4,omitzero"` // zero: absent
}

// Write is a state's new value. The version that it replaces must be among the decision's reads. The
// value belongs to the machine from here on: nobody changes its bytes.
//
//pb:options given=decoding
type Write struct {
	Key   StateKey `pb:"inline"`
	Value []byte   `pb:"4"`
	// Patch says that Value is from [Diff], of the version that was read. It requires [view.Format] 5.
	Patch bool `pb:"5,known=c.format>=formatV5&&isOne(f)"`
	// Delete removes a state of the application, which then has the zero version. Value is empty. It requires [DeleteFormat].
	Delete bool `pb:"6,known=c.format>=formatV6&&isOne(f)"`
}

// DeleteFormat is the first [view.Format] whose entries can delete states.
const DeleteFormat = formatV6

// Operation is what a block does to a variable: the operation and what it had observed, in the
// encoding of the variable's kind, and never the delta: the delta is made when the entry is applied,
// under the ledger's own actor.
//
//pb:options given=decoding
type Operation struct {
	Variable wire.ID `pb:"1=Kind,get=c.kind 2=Key,get=c.key"`
	Op       []byte  `pb:"3"`
	// At is up to which position of the log the replica that prepared the operation had applied what blocks did to
	// variables.
	At uint64 `pb:"4,known=c.format>=formatV2"`
	// Order grows within a block; operations that were made at once may share it. 0: by a build that did not say. It
	// is no part of the log.
	Order uint64
}

// Decision is a block's one entry: what it read, what it writes, and the answer kept for its retries.
//
//pb:options append=body grow=v.room() order=1-6,8 given=decoding check=.checkPositions
type Decision struct {
	Attempt  Attempt     `pb:"1,omitzero"`
	Reads    []Read      `pb:"2"`
	Writes   []Write     `pb:"3,pass=c.nextWrite(v)"`
	Ops      []Operation `pb:"4,meter,enc=v.appendOperation"` // in the block's order
	Reply    []byte      `pb:"5,has=HasReply"`                // the encoded reply of the call that began the block
	HasReply bool
	// Late has each operation observe what the blocks before this one did, even if the replica that prepared the operation
	// lacked that. It requires [view.Format] 2: leave it out until all members have that.
	Late bool `pb:"6,get=flagOf,known=c.format>=formatV2"`
	// Call names the call from outside that this block is a part of, if the block has an id of its own. If the block
	// commits, that call has had an effect. The block is refused if the call has been reported as aborted, or was retried
	// with later attempts. It requires [view.Format] 3.
	Call Attempt `pb:"7,omitzero,known=c.format>=formatV3"`
	// Checks are reads of variables that must hold. They require Late, and require [view.Format] 5.
	Checks []Check `pb:"8,meter,known=c.format>=formatV5"`
}
