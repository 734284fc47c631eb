package crdt

import "slices"

// This file handles the elements of a Set that another build has written; see rawbytes.go. Set.live (the store) holds each
// element as this build decodes it, and Set.rawByDot has the original bytes by dot. If this build cannot decode an element,
// the store holds the zero E for it, so lookups of the zero E must skip such dots.

// element returns a live dot's element together with its raw bytes, if any.
func (s *Set[E]) element(d Dot, e E) withRaw[E] {
	if len(s.rawByDot) == 0 {
		return canonical(e)
	}
	return withRaw[E]{e, s.rawByDot[d]}
}

// allWithRaw yields each live dot in order, including those with undecodable elements.
func (s *Set[E]) allWithRaw(yield func(Dot, withRaw[E]) bool) {
	if s != nil {
		s.live.each(func(d Dot, e E) bool { return yield(d, s.element(d, e)) })
	}
}

// setRaw sets the raw bytes of a dot's element. nil means that the element is canonical.
func (s *Set[E]) setRaw(d Dot, raw *rawBytes) {
	switch {
	case raw != nil && s.rawByDot == nil:
		s.rawByDot = map[Dot]*rawBytes{d: raw}
	case raw != nil:
		s.rawByDot[d] = raw
	case len(s.rawByDot) > 0:
		delete(s.rawByDot, d)
		if len(s.rawByDot) == 0 {
			s.rawByDot = nil
		}
	}
}

// inheritRaw copies the raw bytes from src for the dots that s has taken from it. It returns s.
func (s *Set[E]) inheritRaw(src *Set[E]) *Set[E] {
	s.encode = src.encode
	if len(src.rawByDot) > 0 {
		s.live.each(func(d Dot, _ E) bool {
			s.setRaw(d, src.rawByDot[d])
			return true
		})
	}

	return s
}

// mayBeUndecodable reports whether some of the dots that the store has for e may belong to undecodable elements.
func (s *Set[E]) mayBeUndecodable(e E) bool {
	var zero E
	return len(s.rawByDot) > 0 && e == zero
}

// appendDots appends the live dots of all elements that this build reads as e.
func (s *Set[E]) appendDots(dots []Dot, e E) []Dot {
	n := len(dots)
	dots = s.live.appendDots(dots, e)
	if !s.mayBeUndecodable(e) {
		return dots
	}

	return dots[:n+len(slices.DeleteFunc(dots[n:], func(d Dot) bool { return s.rawByDot[d].isUndecodable() }))]
}

// appendCanonicalDots appends the live dots whose elements have the bytes of e. An add replaces only these.
func (s *Set[E]) appendCanonicalDots(dots []Dot, e E) []Dot {
	n := len(dots)
	dots = s.live.appendDots(dots, e)
	if len(s.rawByDot) == 0 {
		return dots
	}

	return dots[:n+len(slices.DeleteFunc(dots[n:], func(d Dot) bool { return s.rawByDot[d] != nil }))]
}

// isMoreComplete compares the encodings of a dot that is live in both sets, with the element e in s and other in o. It reports
// whether the encoding in s wins; see compareCompleteness. It is false unless one of the sets was decoded, because only then is a
// codec known.
func (s *Set[E]) isMoreComplete(o *Set[E], d Dot, e, other E) bool {
	element, otherElement := s.element(d, e), o.element(d, other)
	if e == other && element.raw.equal(otherElement.raw) {
		return false
	}

	codec := codecOr(Codec[E]{Append: s.encode}, Codec[E]{Append: o.encode})
	return codec.Append != nil && compareCompleteness(element.append(nil, codec), otherElement.append(nil, codec)) > 0
}

// Encoded returns a subset of the set, with each element as the bytes that its writer produced. The subset has the elements that
// this build cannot distinguish from the given encodings, or all elements if no encoding is given. Use it to read and to prepare
// operations. It is not a delta.
func (s *Set[E]) Encoded(codec Codec[E], matches ...string) *Set[string] {
	return encodedSet(s, codec, matches, func(b []byte) string { return string(b) })
}

// encodedSet implements Encoded. fromBytes converts the bytes of an element to an element of the result.
func encodedSet[E, T comparable](s *Set[E], codec Codec[E], matches []string, fromBytes func([]byte) T) *Set[T] {
	out := &Set[T]{}
	if s.Size() == 0 {
		return out
	}

	var dots []Dot
	if len(matches) == 0 {
		dots = s.liveDots()
	}

	for _, b := range matches {
		if k, err := decodeWithRaw(codec, []byte(b)); err == nil {
			dots = s.live.appendDots(dots, k.v)
		}
	}

	out.ctx = contextOf(dots)
	var buffer []byte
	for _, run := range out.ctx.runs {
		s.live.within(run, func(d Dot, e E) {
			buffer = s.element(d, e).append(buffer[:0], codec)
			out.live.insert(d, fromBytes(buffer))
		})
	}

	out.live.indexIfLarge()
	return out
}
