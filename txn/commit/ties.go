package commit

import "github.com/zeebo/xxh3"

// MaxTies bounds the ties of a variable. A group counts one for each other variable that it has changed.
const MaxTies = 256

// Ties say which other variables groups have changed together with one. A copy of that shows a part of a group unless the
// copies of those have come as far.
//
//pb:options append=*Append decode=DecodeTies
type Ties struct {
	All []Tie `pb:"1"` // the oldest first
	// Forgotten is the position of the last group that All leaves out.
	Forgotten uint64 `pb:"2"`
}

// Tie is a variable that a group has changed, without its name.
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

// circle is the variables of a group, as the ledger stores them: once for all of them, and for all groups of the same.
//
//pb:options append=*body decode=decodeCircle
type circle struct {
	members []byte `pb:"1"` // Ties without positions
	seats   int    `pb:"2"` // how many members it has
	// It is in the queue of the principal whose group has made it, since that time. Times are those that the ledger believes.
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

// seats are the last circles of a variable, the oldest first.
//
//pb:options append=*body decode=decodeSeats
type seats struct {
	all       []seat `pb:"1"`
	forgotten uint64 `pb:"2"`
}

type seat struct {
	circle   Tag    `pb:"1,omitzero,get=DecodeTag"` // the hash of its members
	others   int    `pb:"2"`
	position uint64 `pb:"3"` // of its last group
}
