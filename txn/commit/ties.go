package commit

import "github.com/zeebo/xxh3"

// The changes of a group must show together, even at a device that gets its variables one by one from a friend. So the
// ledger remembers which variables each recent group has changed, and sends that with a variable as its Ties. This file has
// the types, and ties_groups.go the rules.

// MaxTies bounds the ties of a variable. A group counts one for each other variable that it has changed.
const MaxTies = 256

// Ties lists, for one variable, the other variables that recent groups have changed together with it. If a device took a
// copy of this variable while its copy of a listed variable is older than the Tie's Position, it would show only a part of
// that group. So the device holds such a copy back.
//
//pb:options append=*Append decode=DecodeTies
type Ties struct {
	All []Tie `pb:"1"` // the oldest first
	// Forgotten is the position of the last group that All leaves out.
	Forgotten uint64 `pb:"2"`
}

// Tie is one of those other variables, by its tag, and the position of the group's entry in the log.
type Tie struct {
	Variable Tag    `pb:"1,omitzero,get=DecodeTag"`
	Family   uint64 `pb:"2"` // see FamilyOf
	Position uint64 `pb:"3"`
}

// FamilyOf returns the hash that stands for a kind in a Tie.
func FamilyOf(kind string) uint64 { return xxh3.HashString(kind) >> 36 }

// Last returns the position of the last group; 0 if there was none.
func (t *Ties) Last() uint64 {
	if len(t.All) == 0 {
		return t.Forgotten
	}
	return t.All[len(t.All)-1].Position
}

// groups remembers which variables the groups of devices have changed together, to answer with [Ties]. Most of its methods are in
// ties_groups.go. Its records are called circles and seats in snapshots, and so are their types here.
type groups struct {
	records ownRecords
	last    uint64 // see [Fed.Group]
}

// noteApplied says that a group has taken effect at a position, or may have.
func (g *groups) noteApplied(pos uint64) { g.last = pos }

// circle is the set of variables that a group has changed. The ledger stores it once, however many groups change the same
// set.
//
//pb:options append=*body decode=decodeCircle
type circle struct {
	members []byte `pb:"1"` // Ties without positions
	seats   int    `pb:"2"` // how many members it has
	// A circle is in the queue of the principal whose group has made it. next is the circle after it there, and queued is
	// when it was added. Times are from deviceTimes.believed.
	next   Tag   `pb:"3,omitzero,get=DecodeTag"`
	queued int64 `pb:"4"`
	used   int64 `pb:"5"` // the time of its last group
}

// circleQueue is the circles of one principal, in the order in which the ledger gives them up.
//
//pb:options append=*body decode=decodeCircleQueue
type circleQueue struct {
	first Tag `pb:"1,omitzero,get=DecodeTag"`
	last  Tag `pb:"2,omitzero,get=DecodeTag"`
	bytes int `pb:"3"` // 0 if it is empty
}

// seats lists the recent circles that one variable is in, the oldest first. forgotten becomes Ties.Forgotten.
//
//pb:options append=*body decode=decodeSeats
type seats struct {
	all       []seat `pb:"1"`
	forgotten uint64 `pb:"2"`
}

// seat is a variable's membership in one circle. others counts the other members.
type seat struct {
	circle   Tag    `pb:"1,omitzero,get=DecodeTag"` // the hash of its members
	others   int    `pb:"2"`
	position uint64 `pb:"3"` // of its last group
}
