package crdt

import "fmt"

// LexPair is the lexicographic pair. Of two states, the one with the larger first part wins as a whole. The second parts are
// joined only if the first parts are equal. So raising the first part drops the second: use it for an epoch that invalidates
// earlier counts, or for a version and its contents. See Almeida, Shoker, Baquero, "Delta State Replicated Data Types" (2018), on
// composition, and for decompositions Enes, Almeida, Baquero, Leitão (ICDE 2019), appendix.
//
// First parts must be a chain: of any two states, one is LessOrEqual to the other. A Register is a chain, and so is a
// LexPair of chains. If two first parts are not ordered, the join has their join and drops both second parts. That
// converges too, but the novelty (the delta that Join returns) is then not always the smallest.
//
// Create a LexPair with NewLexPair or DecodeLexPair; nil reads as empty. It owns its parts and is not safe for concurrent use
// while it is being changed. All costs are those of the parts, and a copy of the first part for each delta.
type LexPair[A Lattice[A], B Lattice[B]] struct {
	a           A
	b           B
	emptySecond B // the value to which b is reset, or nil; immutable, so deltas share it
}

// NewLexPair returns the pair of a first part and an empty second one. The pair owns both from now on. Either may be
// nil.
func NewLexPair[A Lattice[A], B Lattice[B]](first A, empty B) *LexPair[A, B] {
	p := &LexPair[A, B]{a: first, b: empty}
	if empty.IsEmpty() {
		p.emptySecond = empty.Clone()
	}
	return p
}

// First returns the first part, which is nil or empty if nothing was joined into it. Do not change it.
func (p *LexPair[A, B]) First() (a A) {
	if p == nil {
		return a
	}
	return p.a
}

// Second returns the second part, like First.
func (p *LexPair[A, B]) Second() (b B) {
	if p == nil {
		return b
	}
	return p.b
}

// ChangeFirst calls mutate with the first part, and returns the pair's delta. mutate changes the part by the part's
// mutators, and returns their delta. Unless that delta is empty, the second part is dropped.
func (p *LexPair[A, B]) ChangeFirst(mutate func(A) A) *LexPair[A, B] {
	p.a = orEmpty(p.a)
	if mutate(p.a).IsEmpty() {
		return nil
	}

	p.b = p.emptySecond.Clone()
	return &LexPair[A, B]{a: p.a.Clone(), emptySecond: p.emptySecond}
}

// ChangeSecond does the same with the second part. The delta also contains the first part as it is. A replica whose
// first part is larger ignores the delta.
func (p *LexPair[A, B]) ChangeSecond(mutate func(B) B) *LexPair[A, B] {
	if isNil(p.b) {
		p.b = p.emptySecond.Clone()
	}
	return p.secondDelta(mutate(p.b))
}

// secondDelta wraps a delta or novelty of the second part in a pair. It returns nil if b is empty.
func (p *LexPair[A, B]) secondDelta(b B) *LexPair[A, B] {
	if b.IsEmpty() {
		return nil
	}
	return &LexPair[A, B]{a: p.a.Clone(), b: b, emptySecond: p.emptySecond}
}

// Join implements Lattice. If the first part grows, the novelty is the whole delta.
func (p *LexPair[A, B]) Join(delta *LexPair[A, B]) *LexPair[A, B] {
	if p == delta || delta.IsEmpty() {
		return nil
	}

	if isNil(p.emptySecond) {
		p.emptySecond = delta.emptySecond
	}

	// below and above compare the delta's first part with p's. If neither is true, both second parts are dropped.
	below := delta.a.LessOrEqual(p.a)
	above := p.a.LessOrEqual(delta.a)
	switch {
	case below && above:
		return p.secondDelta(joinPart(&p.b, delta.b))
	case below:
		return nil
	case above:
		joinPart(&p.a, delta.a)
		p.b = p.emptySecond.Clone()
		joinPart(&p.b, delta.b)
		return delta.Clone()
	}

	p.b = p.emptySecond.Clone()
	return &LexPair[A, B]{a: joinPart(&p.a, delta.a), emptySecond: p.emptySecond}
}

// LessOrEqual implements Lattice.
func (p *LexPair[A, B]) LessOrEqual(o *LexPair[A, B]) bool {
	if !p.First().LessOrEqual(o.First()) {
		return false
	}
	return !o.First().LessOrEqual(p.First()) || p.Second().LessOrEqual(o.Second())
}

// Equal implements Lattice.
func (p *LexPair[A, B]) Equal(o *LexPair[A, B]) bool {
	return p.First().Equal(o.First()) && p.Second().Equal(o.Second())
}

// Clone implements Lattice.
func (p *LexPair[A, B]) Clone() *LexPair[A, B] {
	c := &LexPair[A, B]{a: p.First().Clone(), b: p.Second().Clone()}
	if p != nil {
		c.emptySecond = p.emptySecond
		if isNil(p.b) {
			c.b = p.emptySecond.Clone()
		}
	}

	return c
}

// IsEmpty implements Lattice. It reports whether both parts are empty.
func (p *LexPair[A, B]) IsEmpty() bool { return p.First().IsEmpty() && p.Second().IsEmpty() }

// Size implements Lattice. It is the sum of the parts' sizes.
func (p *LexPair[A, B]) Size() int { return p.First().Size() + p.Second().Size() }

// Hash implements Lattice.
func (p *LexPair[A, B]) Hash() uint64 {
	return mixHash(3, p.First().Hash()) + mixHash(4, p.Second().Hash())
}

// Parts implements Lattice. It returns one pair for each result of Second().Parts(), each with the whole first part. If the
// second part is empty, it returns one pair for each result of First().Parts().
func (p *LexPair[A, B]) Parts() []*LexPair[A, B] {
	var parts []*LexPair[A, B]
	if p.Second().IsEmpty() {
		for _, a := range p.First().Parts() {
			parts = append(parts, &LexPair[A, B]{a: a, emptySecond: p.emptySecond})
		}
		return parts
	}

	for _, b := range p.b.Parts() {
		parts = append(parts, &LexPair[A, B]{a: p.a.Clone(), b: b, emptySecond: p.emptySecond})
	}

	return parts
}

// String prints both parts.
func (p *LexPair[A, B]) String() string { return fmt.Sprintf("(%v; %v)", p.First(), p.Second()) }

// MarshalJSON writes an array of both parts. The output is for display only, and cannot be decoded.
func (p *LexPair[A, B]) MarshalJSON() ([]byte, error) { return jsonPair(p.First(), p.Second()) }

// Append appends the canonical encoding, message LexPair of crdt.proto.
func (p *LexPair[A, B]) Append(b []byte, first Codec[A], second Codec[B]) []byte {
	b = appendVersion(b)
	b = appendPart(b, 2, p.First(), first)
	return appendPart(b, 3, p.Second(), second)
}

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (p *LexPair[A, B]) EncodedSize(first Codec[A], second Codec[B]) int {
	return len(p.Append(nil, first, second))
}

// DecodeLexPair decodes a pair from all of b. Invalid input returns a *DecodeError.
func DecodeLexPair[A Lattice[A], B Lattice[B]](b []byte, first Codec[A], second Codec[B]) (*LexPair[A, B], error) {
	r := reader{message: "LexPair", b: b}
	p := &LexPair[A, B]{emptySecond: emptyPart(second)}
	p.a, p.b = decodeParts(&r, first, second)
	return finished(&r, p)
}

// LexPairCodec is the Codec of lexicographic pairs as parts of other states.
func LexPairCodec[A Lattice[A], B Lattice[B]](first Codec[A], second Codec[B]) Codec[*LexPair[A, B]] {
	return Codec[*LexPair[A, B]]{
		Append: func(b []byte, p *LexPair[A, B]) []byte { return p.Append(b, first, second) },
		Decode: func(b []byte) (*LexPair[A, B], error) { return DecodeLexPair(b, first, second) },
		Clone:  (*LexPair[A, B]).Clone,
	}
}

// Digest implements Lattice. It contains the digests of both parts, and the hash of the first part, which shows whether the first
// parts are the same.
func (p *LexPair[A, B]) Digest() []byte { return p.digest(false) }

// digest implements Digest, or FineDigest if fine is set.
func (p *LexPair[A, B]) digest(fine bool) []byte {
	b := appendVersion(nil)
	b = appendBytes(b, 2, partDigest(p.First(), fine))
	b = appendBytes(b, 3, partDigest(p.Second(), fine))
	return appendFixed64(b, 4, p.First().Hash())
}

// Since implements Lattice. The returned delta is minimal if those of both parts are. If the local first part is larger, the
// answer is the whole state.
func (p *LexPair[A, B]) Since(digest []byte) (*LexPair[A, B], error) {
	const message = "LexPairDigest"
	r := reader{message: message, b: digest}
	var first, second []byte
	var hash uint64
	fields := 0
	r.version()

	for ; r.next(); fields++ {
		switch r.num {
		case 2:
			first = r.bytes()
		case 3:
			second = r.bytes()
		case 4:
			hash = r.fixed64()
		}
	}

	if r.err == nil && fields != 3 {
		r.fail("%d fields of 3", fields)
	}

	if err := r.finish(); err != nil {
		return nil, err
	}

	missingFirst, err := partSince(message, 2, p.First(), first)
	if err != nil {
		return nil, err
	}

	// Since is called on both parts, so that an invalid digest is rejected regardless of the result for the first part.
	missingSecond, err := partSince(message, 3, p.Second(), second)
	switch {
	case err != nil:
		return nil, err
	case p.IsEmpty():
		return nil, nil
	case p.First().Hash() == hash: // equal first parts: only the second may differ
		return p.secondDelta(missingSecond), nil
	case missingFirst.IsEmpty(): // the other first part is larger, and would ignore this state
		return nil, nil
	}

	return p.Clone(), nil
}
