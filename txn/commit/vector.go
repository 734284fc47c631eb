package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
)

// Regions number their entries by origin. This file has the types that say how far a region has come.

const (
	// MaxOrigins is how many origins linked regions can have over their whole life. Each founding and each restore takes one.
	MaxOrigins = 256
	// maxOriginEras is how many eras of an origin a ledger remembers.
	maxOriginEras = 128
)

// Serial names one entry of an origin, and stands for all earlier ones too.
type Serial struct {
	Origin crdt.Actor `pb:"1"`
	Number uint64     `pb:"2"` // from 1
	// Era is that of the origin's ledger when it made the entry, or 0 if that is forgotten. A ledger that has gone back in time
	// gives the same number out again, in another era.
	Era uint64 `pb:"3"`
}

// Vector has the last entry of each of some origins, in no order. Nobody changes a vector once it is made.
type Vector []Serial

// Of returns the number of an origin, or 0.
func (v Vector) Of(origin crdt.Actor) uint64 {
	for _, s := range v {
		if s.Origin == origin {
			return s.Number
		}
	}

	return 0
}

// Covers says whether v has all entries of another vector.
func (v Vector) Covers(other Vector) bool {
	return !slices.ContainsFunc(other, func(s Serial) bool { return s.Number > v.Of(s.Origin) })
}

// Lacks counts the entries of another vector that v does not have.
func (v Vector) Lacks(other Vector) (entries uint64) {
	for _, s := range other {
		entries += s.Number - min(s.Number, v.Of(s.Origin))
	}
	return entries
}

// With returns the vector that has the entries of v, and some more.
func (v Vector) With(more ...Serial) Vector {
	v = slices.Clone(v)
	for _, s := range more {
		switch i := slices.IndexFunc(v, func(had Serial) bool { return had.Origin == s.Origin }); {
		case i < 0 && s.Number > 0:
			v = append(v, s)
		case i >= 0 && s.Number > v[i].Number:
			v[i] = s
		}
	}

	return v
}

// Origin is what a ledger has of the entries that one region has made between two restores.
type Origin struct {
	ID     crdt.Actor `pb:"1"`
	Number uint64     `pb:"2"` // of the last entry that is applied
	// Trimmed is the last entry that the log does not have any more.
	Trimmed uint64 `pb:"3"`
	// Erasure is the last entry that asks for an erasure: see [Purge].
	Erasure uint64      `pb:"4"`
	Eras    []OriginEra `pb:"5,meter,limit=maxOriginEras"` // oldest first; never changed in place
}

// OriginEra is the entries of an origin after a number, up to those of the next era.
type OriginEra struct {
	ID    uint64 `pb:"1"`
	After uint64 `pb:"2"`
}

// serial names an entry that is applied.
func (o *Origin) serial(number uint64) Serial {
	s := Serial{Origin: o.ID, Number: number}
	for _, e := range slices.Backward(o.Eras) {
		if e.After < number {
			s.Era = e.ID
			break
		}
	}

	return s
}

// contradicts says whether the origin has another entry under the number of s.
func (o *Origin) contradicts(s Serial) bool {
	if s.Number > o.Number || s.Era == 0 {
		return false
	}
	era := o.serial(s.Number).Era
	return era != 0 && era != s.Era
}

// advance counts the next entry.
func (o *Origin) advance(e GlobalEntry) {
	if n := len(o.Eras); n == 0 || o.Eras[n-1].ID != e.Era {
		o.Eras = append(slices.Clone(o.Eras[max(0, n+1-maxOriginEras):]), OriginEra{e.Era, o.Number})
	}

	o.Number++
	if e.Erases {
		o.Erasure = o.Number
	}
}
