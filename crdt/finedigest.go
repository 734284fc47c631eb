package crdt

import "bytes"

// FineDigest returns a digest of l for a replica that pays for each byte that it receives. Since and [Pieces] take it
// in place of l.Digest(). Releases without FineDigest may refuse it with a *DecodeError.
//
// It differs from Digest for a [RegisterMap], [GMap], [GSet], [TwoPhaseSet], [TwoPhaseGraph] or [PartialOrder] of more
// than 256 entries, also within a Pair, a LexPair, a GMap, or a struct with a [Layout] and an Effect. Digest is then
// answered with about 16 entries for each that differs. FineDigest is answered with only those that differ, while they
// are few: about 80 of 1,000 entries, or 6,000 of a million. An entry that both sides have in different states counts
// twice. If more differ, the answer has about 64 entries for each.
//
// It has 1.6 kB for 1,000 entries, and 226 kB for a million. A GMap with large values has the digest of each value
// instead, if that takes at most 2 bytes for each element and 4 MiB in all. Otherwise a value that differs is sent whole.
func FineDigest[L Lattice[L]](l L) []byte {
	if r, ok := any(l).(refinable[L]); ok {
		return r.fineDigest(l)
	}

	digest := l.Digest()
	op, ok := any(l).(Operation[L])
	if !ok || len(digest) < 8*listedEntries/bucketEntries { // too short to hold buckets
		return digest
	}

	// For a type of another package, Effect is the way to its Layout; see gapWalk. The Layout's fine digest is used only if its
	// ordinary digest is the type's.
	var none L
	w := &gapWalk{layout: func(digestOf func(fine bool) []byte) {
		if bytes.Equal(digestOf(false), digest) {
			digest = digestOf(true)
		}
	}}

	_, _ = op.Effect(&Minter{Actor: draftActor, draft: true, rules: draftRules{check: true, walk: w}}, none.Clone())
	return digest
}

// refinable is implemented by the types of this package that may have buckets. The argument is unused. It keeps a type
// that embeds one of them, and has a Digest of its own, from implementing it too.
type refinable[L any] interface{ fineDigest(L) []byte }

// partDigest returns the digest of a part, or its fine one.
func partDigest[L Lattice[L]](part L, fine bool) []byte {
	if fine {
		return FineDigest(part)
	}
	return part.Digest()
}

func (s *GSet[E]) fineDigest(*GSet[E]) []byte                     { return s.inner().digest(true) }
func (s *TwoPhaseSet[E]) fineDigest(*TwoPhaseSet[E]) []byte       { return s.inner().digest(true) }
func (g *TwoPhaseGraph[V]) fineDigest(*TwoPhaseGraph[V]) []byte   { return g.inner().digest(true) }
func (o *PartialOrder[E]) fineDigest(*PartialOrder[E]) []byte     { return o.inner().digest(true) }
func (m *RegisterMap[K, V]) fineDigest(*RegisterMap[K, V]) []byte { return m.digest(true) }
func (m *GMap[K, L]) fineDigest(*GMap[K, L]) []byte {
	return m.keyStates().fineDigest(m.list().size(), m.Size())
}
func (p *Pair[A, B]) fineDigest(*Pair[A, B]) []byte       { return p.digest(true) }
func (p *LexPair[A, B]) fineDigest(*LexPair[A, B]) []byte { return p.digest(true) }
