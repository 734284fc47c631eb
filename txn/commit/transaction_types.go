package commit

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the types that coordinators, participants and the ledger share: the identifiers of transactions, attempts and
// states, the timestamp of a transaction, and the Decision (the commit record) with its components.

// ID identifies one transaction across all its attempts. At most one attempt of an ID commits.
type ID struct {
	Client uint64 `pb:"1"` // the coordinator's client number, assigned by the log (see [Register]); starts at 1
	Seq    uint64 `pb:"2"` // the coordinator's own sequence number; starts at 1
}

// IsZero reports whether id is the zero ID, which identifies no transaction.
func (id ID) IsZero() bool { return id == ID{} }

// Compare orders ids by client, then sequence number.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Client, o.Client), cmp.Compare(id.Seq, o.Seq))
}

func (id ID) String() string { return fmt.Sprintf("%d.%d", id.Client, id.Seq) }

// Attempt identifies one execution of a transaction, and also every version that this execution writes. A counter would not work
// as a version: a failed attempt and a committed one could both create "version 6", and a transaction that had read the first
// would commit on top of the second. As a version, the zero Attempt means "absent": never written, or deleted.
type Attempt struct {
	ID ID     `pb:"inline"`
	N  uint32 `pb:"3,get=uint32Of"` // starts at 1; a retry keeps the ID and has the next N
}

// IsZero reports whether a identifies no attempt. For a version, this means that the state is absent.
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

// Timestamp is a transaction's age for wound-wait. It is taken once, before the first attempt, and kept across retries, so a
// transaction that keeps losing eventually becomes the oldest, which never loses. The order is total because Client and Seq are
// the transaction's ID. Clock accuracy affects only fairness.
type Timestamp struct {
	Time   int64 // nanoseconds since the Unix epoch, on the coordinator's clock
	Client uint64
	Seq    uint64
}

// Older reports whether t is older than o, and so may wound it.
func (t Timestamp) Older(o Timestamp) bool { return t.Compare(o) < 0 }

// Bounded returns the timestamp that a silo uses for an attempt whose coordinator is a client. now is the silo's clock. Clients
// get the time from the silos, except for clients of release 0.1. If the client's clock is clearly wrong, the attempt counts as
// the youngest of all, and after maxSkewedAttempts attempts as the oldest. So it starves neither other transactions nor itself.
func (h Holder) Bounded(now time.Time) Timestamp {
	t := h.Timestamp
	if at := time.Unix(0, t.Time); at.Before(now.Add(-maxClockBehind)) || at.After(now.Add(maxClockAhead)) {
		t.Time = math.MaxInt64
		if h.Attempt.N > maxSkewedAttempts {
			t.Time = 0
		}
	}

	return t
}

const (
	maxClockBehind    = 10 * time.Minute // longer than a transaction takes, because one that is really this old must keep its age
	maxClockAhead     = 10 * time.Second
	maxSkewedAttempts = 8
)

// Compare returns a negative number if t is older than o.
func (t Timestamp) Compare(o Timestamp) int {
	return cmp.Or(cmp.Compare(t.Time, o.Time), cmp.Compare(t.Client, o.Client), cmp.Compare(t.Seq, o.Seq))
}

// StateKey identifies one transactional state: a grain and the number of its field, which stays the same across builds.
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

// Read records which version of a state an attempt saw. In a [Result], it holds the current version instead.
//
//pb:options given=decoding
type Read struct {
	Key     StateKey `pb:"inline"`
	Version Attempt  `pb:"4,omitzero"` // zero if the state is absent
}

// Write is a state's new value. The version that it replaces must be among the decision's reads. The Write takes ownership of
// Value, whose bytes must not be modified afterwards.
//
//pb:options given=decoding
type Write struct {
	Key   StateKey `pb:"inline"`
	Value []byte   `pb:"4"`
	// Patch indicates that Value is a patch from [Diff], relative to the version that was read. It requires [view.Format] 5.
	Patch bool `pb:"5,known=c.format>=formatV5&&isOne(f)"`
	// Delete removes a state of the application, which then has the zero version. Value is empty. It requires [DeleteFormat].
	Delete bool `pb:"6,known=c.format>=formatV6&&isOne(f)"`
}

// DeleteFormat is the first [view.Format] whose entries can delete states.
const DeleteFormat = formatV6

// Operation is a transaction's change to a variable. It contains the operation and what the operation had observed, in the
// encoding of the variable's kind. It never contains the delta, which is created when the entry is applied, under the ledger's
// own actor.
//
//pb:options given=decoding
type Operation struct {
	Variable wire.ID `pb:"1=Kind,get=c.kind 2=Key,get=c.key"`
	Op       []byte  `pb:"3"`
	// At is the log position up to which the replica that prepared the operation had applied the deltas of transactions.
	At uint64 `pb:"4,known=c.format>=formatV2"`
	// Order increases within a transaction, and concurrent operations may have the same Order. It is 0 if the operation comes
	// from a build that does not set it. It is not written to the log.
	Order uint64
}

// Decision is a transaction's commit record: its reads, its writes, and the reply that is stored for its retries.
//
//pb:options append=body grow=v.sizeHint() order=1-6,8 given=decoding check=.checkPositions
type Decision struct {
	Attempt  Attempt     `pb:"1,omitzero"`
	Reads    []Read      `pb:"2"`
	Writes   []Write     `pb:"3,pass=c.nextWrite(v)"`
	Ops      []Operation `pb:"4,meter,enc=v.appendOperation"` // in the transaction's order
	Reply    []byte      `pb:"5,has=HasReply"`                // the encoded reply of the call that began the transaction
	HasReply bool
	// Late makes each operation observe the effects of all earlier transactions, even if the replica that prepared the operation
	// had not received them. It requires [view.Format] 2: omit it until all members support that format.
	Late bool `pb:"6,get=flagOf,known=c.format>=formatV2"`
	// Call identifies the external call that this transaction is a part of, if the transaction has an id of its own. If the
	// transaction commits, that call has had an effect. The transaction is refused if the call has been reported as aborted, or
	// was retried with later attempts. It requires [view.Format] 3.
	Call Attempt `pb:"7,omitzero,known=c.format>=formatV3"`
	// Checks are reads of variables that must still be current. They require Late and [view.Format] 5.
	Checks []Check `pb:"8,meter,known=c.format>=formatV5"`
}
