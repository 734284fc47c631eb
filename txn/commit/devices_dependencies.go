package commit

import "github.com/zeebo/xxh3"

// The changes of a group must become visible together, even on a device that receives its variables one by one from a friend (a
// device of another principal). So the ledger remembers which variables each recent group has changed, and sends these
// dependencies with a variable as its Ties. This file defines the types, and devices_dependencies_records.go contains the rules.

// MaxTies bounds the number of ties of a variable. A group contributes one tie for each other variable that it has changed.
const MaxTies = 256

// Ties lists the dependencies of one variable: the other variables that recent groups have changed together with it. If a device
// accepted a friend's state of this variable while its own state of a listed variable is older than the Tie's Position, it would
// show only part of that group. So the device does not apply such a state yet.
//
//pb:options append=*Append decode=DecodeTies
type Ties struct {
	All []Tie `pb:"1"` // oldest first
	// Forgotten is the position of the last group that All omits.
	Forgotten uint64 `pb:"2"`
}

// Tie is one dependency: another variable, identified by its tag, and the log position of the group's entry.
type Tie struct {
	Variable Tag    `pb:"1,omitzero,get=DecodeTag"`
	Family   uint64 `pb:"2"` // see FamilyOf
	Position uint64 `pb:"3"`
}

// FamilyOf returns the hash that stands for a kind in a Tie.
func FamilyOf(kind string) uint64 { return xxh3.HashString(kind) >> 36 }

// Last returns the position of the last group, or 0 if there was none.
func (t *Ties) Last() uint64 {
	if len(t.All) == 0 {
		return t.Forgotten
	}
	return t.All[len(t.All)-1].Position
}

// groups remembers which variables have been changed together by groups, in order to compute [Ties]. Most of its methods are in
// devices_dependencies_records.go. Its record types are named after their kinds in snapshots: a circle is a set of variables, and a seat is a
// variable's membership in such a set.
type groups struct {
	records ownRecords
	last    uint64 // see [Fed.Group]
}

// noteApplied records that a group has taken effect at pos, or may have.
func (g *groups) noteApplied(pos uint64) { g.last = pos }

// circle is the set of variables that a group has changed. The ledger stores it once, however many groups change the same
// set.
//
//pb:options append=*body decode=decodeCircle
type circle struct {
	members []byte `pb:"1"` // encoded Ties, without positions
	seats   int    `pb:"2"` // the number of members
	// A circle is in the queue of the principal whose group created it. next is the following circle in that queue, and queued is
	// when this circle was added. Times come from deviceTimes.adjusted.
	next   Tag   `pb:"3,omitzero,get=DecodeTag"`
	queued int64 `pb:"4"`
	used   int64 `pb:"5"` // the time of its last group
}

// circleQueue holds the circles of one principal, in eviction order.
//
//pb:options append=*body decode=decodeCircleQueue
type circleQueue struct {
	first Tag `pb:"1,omitzero,get=DecodeTag"`
	last  Tag `pb:"2,omitzero,get=DecodeTag"`
	bytes int `pb:"3"` // 0 if it is empty
}

// seats lists the recent circles that one variable belongs to, oldest first. forgotten becomes Ties.Forgotten.
//
//pb:options append=*body decode=decodeSeats
type seats struct {
	all       []seat `pb:"1"`
	forgotten uint64 `pb:"2"`
}

// seat is a variable's membership in one circle. others counts the other members.
type seat struct {
	circle   Tag    `pb:"1,omitzero,get=DecodeTag"` // the hash of the circle's members
	others   int    `pb:"2"`
	position uint64 `pb:"3"` // the position of the circle's last group
}
