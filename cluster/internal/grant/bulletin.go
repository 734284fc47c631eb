package grant

import (
	"slices"
	"sort"
	"time"
)

// A certificate or a grant carries the serial number that the revocation list had when it was signed. A revocation gets the next
// serial number, and so invalidates exactly what its subject was issued before. Silos sign the revocation list, and devices pass
// it on to their friends. A Lineage lets a device determine offline whether two revocation lists, or two signed states, come from
// the same history of the cluster.
//
// A certificate binds a device's key to a principal, and a grant lets a principal share variables with friends (devices of other
// principals). A subject is a hash that stands for a principal or a variable.

// MaxRevocations bounds the entries of a revocation list.
const MaxRevocations = 2048

// Bulletin is the revocation list of a cluster. The ledger stores it, without Lineage.
//
//pb:options append=Append decode=DecodeBulletin
type Bulletin struct {
	// Serial grows with each revocation. It is approximately the time of the last revocation.
	Serial int64 `pb:"1"`
	// Floor revokes, for all subjects, the certificates and grants that have a lower serial number. It rises when the list is
	// full and the oldest revocation has to be dropped.
	Floor       int64        `pb:"2"`
	Revocations []Revocation `pb:"3"` // sorted by subject
	Lineage     []Point      `pb:"4"`
}

// Revocation invalidates those certificates and grants of a subject that have a lower serial number.
type Revocation struct {
	Subject Subject `pb:"1,fixed"`
	Serial  int64   `pb:"2"`
}

func (b Bulletin) find(s Subject) int {
	return sort.Search(len(b.Revocations), func(i int) bool { return b.Revocations[i].Subject >= s })
}

// Revokes reports whether a certificate or a grant with that serial is revoked for the subject s.
func (b Bulletin) Revokes(s Subject, serial int64) bool {
	if i := b.find(s); i < len(b.Revocations) && b.Revocations[i].Subject == s {
		return serial < b.Revocations[i].Serial
	}
	return serial < b.Floor
}

// Follows reports whether b has later revocations than other, and the cluster was not rolled back between the two.
func (b Bulletin) Follows(other Bulletin) bool {
	return b.Serial > other.Serial && Lineage(b.Lineage).Agrees(other.Lineage)
}

// Revoke returns a copy of b in which s is revoked. It drops revocations that are so old that everything they invalidated has
// expired.
func (b Bulletin) Revoke(s Subject, now int64) Bulletin {
	const retention = int64(MaxTime + 24*time.Hour) // the clocks of devices may be behind
	b.Serial = max(b.Serial+1, now)
	b.Revocations = slices.DeleteFunc(slices.Clone(b.Revocations), func(r Revocation) bool { return r.Subject == s || r.Serial < now-retention })
	if len(b.Revocations) >= MaxRevocations {
		b.Floor = b.Serial
		for _, r := range b.Revocations {
			b.Floor = min(b.Floor, r.Serial)
		}
		b.Revocations = slices.DeleteFunc(b.Revocations, func(r Revocation) bool { return r.Serial == b.Floor })
	}

	b.Revocations = slices.Insert(b.Revocations, b.find(s), Revocation{s, b.Serial})
	return b
}

// Point permanently identifies one state of a ledger. Era is the restore epoch: a new epoch begins whenever the ledger may have
// been rolled back. See package history.
//
//pb:options append=Append decode=DecodePoint
type Point struct {
	Era      uint64 `pb:"1,fixed"`
	Position uint64 `pb:"2"`
}

// MaxLineage bounds the points of a Lineage.
const MaxLineage = 32

// Lineage is a state of a ledger, followed by the last points of the earlier epochs. With it, a device can determine without a
// silo whether a cluster was rolled back between two states.
type Lineage []Point

// Head returns the newest point. It is zero for an empty lineage.
func (l Lineage) Head() Point {
	if len(l) == 0 {
		return Point{}
	}
	return l[0]
}

// Has reports whether p is known to be the head or an ancestor of the head. The zero point is an ancestor of every point.
func (l Lineage) Has(p Point) bool {
	return p == Point{} || slices.ContainsFunc(l, func(end Point) bool { return end.Era == p.Era && end.Position >= p.Position })
}

// Agrees reports whether one of the two lineages contains the head of the other.
func (l Lineage) Agrees(other Lineage) bool { return l.Has(other.Head()) || other.Has(l.Head()) }
