package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
)

// Regions number their entries by origin, which is a region between two restores. This file defines the types that describe which
// entries a region has applied.

const (
	// MaxOrigins is how many origins linked regions can have over their whole lifetime. Each bootstrap and each restore uses one.
	MaxOrigins = 256
	// maxOriginEpochs is how many epochs of an origin a ledger remembers. A new epoch begins whenever the origin's ledger may have
	// been rolled back.
	maxOriginEpochs = 128
)

// Serial identifies one entry of an origin, and also stands for all earlier entries of that origin.
type Serial struct {
	Origin crdt.Actor `pb:"1"`
	Number uint64     `pb:"2"` // starts at 1
	// Era is the epoch of the origin's ledger when it created the entry, or 0 if that is forgotten. A ledger that was rolled back
	// assigns the same number again, in a different epoch.
	Era uint64 `pb:"3"`
}

// Vector is a version vector. It holds the last entry of each of its origins, in no particular order, and is immutable.
type Vector []Serial

// Of returns the number of an origin's last entry, or 0.
func (v Vector) Of(origin crdt.Actor) uint64 {
	for _, s := range v {
		if s.Origin == origin {
			return s.Number
		}
	}

	return 0
}

// Covers reports whether v has all entries of another vector.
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

// With returns a vector that covers v and the given serials.
func (v Vector) With(serials ...Serial) Vector {
	v = slices.Clone(v)
	for _, s := range serials {
		switch i := slices.IndexFunc(v, func(existing Serial) bool { return existing.Origin == s.Origin }); {
		case i < 0 && s.Number > 0:
			v = append(v, s)
		case i >= 0 && s.Number > v[i].Number:
			v[i] = s
		}
	}

	return v
}

// Origin is a ledger's record of the entries that one region has created between two restores.
type Origin struct {
	ID     crdt.Actor `pb:"1"`
	Number uint64     `pb:"2"` // the last entry that has been applied
	// Trimmed is the last entry that has been dropped from the log.
	Trimmed uint64 `pb:"3"`
	// Erasure is the last entry that asks for an erasure: see [Purge].
	Erasure uint64      `pb:"4"`
	Eras    []OriginEra `pb:"5,meter,limit=maxOriginEpochs"` // the epochs, oldest first; never changed in place
}

// OriginEra is one epoch of an origin. It covers the entries after the number After, up to the start of the next epoch.
type OriginEra struct {
	ID    uint64 `pb:"1"`
	After uint64 `pb:"2"`
}

// serial returns the Serial of an entry that has been applied.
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

// contradicts reports whether the origin has a different entry under the number of s.
func (o *Origin) contradicts(s Serial) bool {
	if s.Number > o.Number || s.Era == 0 {
		return false
	}
	epoch := o.serial(s.Number).Era
	return epoch != 0 && epoch != s.Era
}

// advance counts the next entry.
func (o *Origin) advance(e GlobalEntry) {
	if n := len(o.Eras); n == 0 || o.Eras[n-1].ID != e.Era {
		o.Eras = append(slices.Clone(o.Eras[max(0, n+1-maxOriginEpochs):]), OriginEra{e.Era, o.Number})
	}

	o.Number++
	if e.Erases {
		o.Erasure = o.Number
	}
}
