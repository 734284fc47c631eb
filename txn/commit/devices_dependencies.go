package commit

import "github.com/zeebo/xxh3"

// The changes of a group must become visible together, even on a device that receives its variables one by one from a device of
// another principal. So the ledger remembers which variables each recent group has changed, and sends these dependencies with a
// variable (Ties). This file defines the types, and devices_dependencies_records.go contains the rules.

// MaxTies bounds the number of dependencies of a variable. A group contributes one dependency for each other variable that it has
// changed.
const MaxTies = 256

// Ties lists the dependencies of one variable: the other variables that recent groups have changed together with it. If a device
// accepted a state of this variable from another principal's device while its own state of a listed variable is older than the
// Tie's Position, it would show only part of that group. So the device does not apply such a state yet.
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
// devices_dependencies_records.go.
type groups struct {
	records systemRecords
	last    uint64 // see [Fed.Group]
}

// noteApplied records that a group has taken effect at pos, or may have.
func (g *groups) noteApplied(pos uint64) { g.last = pos }

// variableSet is the set of variables that a group has changed. The ledger stores it once, however many groups change the same
// set.
//
//pb:options append=*body decode=decodeVariableSet
type variableSet struct {
	members     []byte `pb:"1"` // encoded Ties, without positions
	memberCount int    `pb:"2"` // the number of members
	// A variable set is in the queue of the principal whose group created it. next is the following variable set in that queue,
	// and queued is when this variable set was added. Times come from deviceTimes.adjusted.
	next   Tag   `pb:"3,omitzero,get=DecodeTag"`
	queued int64 `pb:"4"`
	used   int64 `pb:"5"` // the time of its last group
}

// variableSetQueue holds the variable sets of one principal, in eviction order.
//
//pb:options append=*body decode=decodeVariableSetQueue
type variableSetQueue struct {
	first Tag `pb:"1,omitzero,get=DecodeTag"`
	last  Tag `pb:"2,omitzero,get=DecodeTag"`
	bytes int `pb:"3"` // 0 if it is empty
}

// setMemberships lists the recent variable sets that one variable belongs to, oldest first. forgotten becomes Ties.Forgotten.
//
//pb:options append=*body decode=decodeSetMemberships
type setMemberships struct {
	all       []setMembership `pb:"1"`
	forgotten uint64          `pb:"2"`
}

// setMembership is a variable's membership in one variable set. others counts the other members.
type setMembership struct {
	variableSet Tag    `pb:"1,omitzero,get=DecodeTag"` // the hash of the variable set's members
	others      int    `pb:"2"`
	position    uint64 `pb:"3"` // the position of the variable set's last group
}
