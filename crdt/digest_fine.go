package crdt

import "bytes"

// FineDigest returns a digest of l for a replica that needs to minimize the bytes that it receives. Since and [Pieces] accept it
// in place of l.Digest(). Releases of Martinelli that predate FineDigest may refuse it with a *DecodeError.
//
// It differs from Digest for a [RegisterMap], [GMap], [GSet], [TwoPhaseSet], [TwoPhaseGraph] or [PartialOrder] of more than 256
// entries, including one within a Pair, a LexPair, a GMap, or a struct with a [Layout] and an Effect. The answer to Digest then
// has about 16 entries per differing entry. The answer to FineDigest has only the differing entries, as long as they are few:
// about 80 of 1,000 entries, or 6,000 of a million. An entry that both sides have in different states counts twice. If more
// entries differ, the answer has about 64 entries per differing entry.
//
// The digest takes 1.6 kB for 1,000 entries, and 226 kB for a million. For a GMap with large values it has the digest of each
// value instead, if that takes at most 2 bytes per element and 4 MiB in total. Otherwise a value that differs is sent in full.
func FineDigest[L Lattice[L]](l L) []byte {
	if r, ok := any(l).(fineDigester[L]); ok {
		return r.fineDigest(l)
	}

	digest := l.Digest()
	op, ok := any(l).(Operation[L])
	if !ok || len(digest) < 8*maxListedEntries/bucketEntries { // too short to hold buckets
		return digest
	}

	// The Layout of a type from another package can only be reached through Effect; see gapWalk. The Layout's fine digest is used
	// only if its ordinary digest equals the type's digest.
	var none L
	w := &gapWalk{layout: func(digestOf func(fine bool) []byte) {
		if bytes.Equal(digestOf(false), digest) {
			digest = digestOf(true)
		}
	}}

	_, _ = op.Effect(&Minter{Actor: draftActor, draft: true, options: effectOptions{checkOnly: true, walk: w}}, none.Clone())
	return digest
}

// fineDigester is implemented by the types of this package that may have buckets. The argument is unused. It keeps a type
// that embeds one of them, and has a Digest of its own, from implementing it too.
type fineDigester[L any] interface{ fineDigest(L) []byte }

// partDigest returns the digest of a part, or its fine digest if fine is set.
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
	return m.keyStates().fineDigest(m.entryMap().size(), m.Size())
}
func (p *Pair[A, B]) fineDigest(*Pair[A, B]) []byte       { return p.digest(true) }
func (p *LexPair[A, B]) fineDigest(*LexPair[A, B]) []byte { return p.digest(true) }
