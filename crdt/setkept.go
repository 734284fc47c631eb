package crdt

import "slices"

// This file handles the elements of a Set that another build has written; see kept.go. The store holds each element as this
// build decodes it, and Set.written has the original bytes by dot. An element that this build cannot decode is hidden: the
// store holds the zero E for it, so lookups of the zero E must skip such dots.

// element returns a live dot's element with its bytes.
func (s *Set[E]) element(d Dot, e E) kept[E] {
	if len(s.written) == 0 {
		return plain(e)
	}
	return kept[E]{e, s.written[d]}
}

// allKept yields each live dot in order, hidden ones too.
func (s *Set[E]) allKept(yield func(Dot, kept[E]) bool) {
	if s != nil {
		s.live.each(func(d Dot, e E) bool { return yield(d, s.element(d, e)) })
	}
}

// note sets the bytes of a dot's element; nil stands for those that the codec makes.
func (s *Set[E]) note(d Dot, as *written) {
	switch {
	case as != nil && s.written == nil:
		s.written = map[Dot]*written{d: as}
	case as != nil:
		s.written[d] = as
	case len(s.written) > 0:
		delete(s.written, d)
		if len(s.written) == 0 {
			s.written = nil
		}
	}
}

// inherit gives a set the bytes of the dots that it has taken from another one. It returns s.
func (s *Set[E]) inherit(from *Set[E]) *Set[E] {
	s.encode = from.encode
	if len(from.written) > 0 {
		s.live.each(func(d Dot, _ E) bool {
			s.note(d, from.written[d])
			return true
		})
	}

	return s
}

// mayHide says whether dots that the store has for e may be hidden.
func (s *Set[E]) mayHide(e E) bool {
	var zero E
	return len(s.written) > 0 && e == zero
}

// appendDots appends the live dots of all elements that this build reads as e.
func (s *Set[E]) appendDots(dots []Dot, e E) []Dot {
	n := len(dots)
	dots = s.live.appendDots(dots, e)
	if !s.mayHide(e) {
		return dots
	}

	return dots[:n+len(slices.DeleteFunc(dots[n:], func(d Dot) bool { return s.written[d].hides() }))]
}

// appendPlainDots appends the live dots whose elements have the bytes of e. An add replaces only these.
func (s *Set[E]) appendPlainDots(dots []Dot, e E) []Dot {
	n := len(dots)
	dots = s.live.appendDots(dots, e)
	if len(s.written) == 0 {
		return dots
	}

	return dots[:n+len(slices.DeleteFunc(dots[n:], func(d Dot) bool { return s.written[d] != nil }))]
}

// fuller compares the encodings of a dot that is live in both sets, with the element e in s and other in o. It says whether
// the encoding in s wins; see compareFullness. It is false unless one of the sets was decoded, because only then is a codec
// known.
func (s *Set[E]) fuller(o *Set[E], d Dot, e, other E) bool {
	mine, theirs := s.element(d, e), o.element(d, other)
	if e == other && mine.as.equal(theirs.as) {
		return false
	}

	codec := either(Codec[E]{Append: s.encode}, Codec[E]{Append: o.encode})
	return codec.Append != nil && compareFullness(mine.append(nil, codec), theirs.append(nil, codec)) > 0
}

// Encoded returns a part of the set, with each element as the bytes that its writer made. The part has the elements that
// this build cannot tell from the given encodings, or all elements if none is given. Use it to read and to prepare
// operations. It is no delta.
func (s *Set[E]) Encoded(codec Codec[E], like ...string) *Set[string] {
	return encodedSet(s, codec, like, func(b []byte) string { return string(b) })
}

// encodedSet is Encoded, where as makes an element of its bytes.
func encodedSet[E, T comparable](s *Set[E], codec Codec[E], like []string, as func([]byte) T) *Set[T] {
	out := &Set[T]{}
	if s.Size() == 0 {
		return out
	}

	var dots []Dot
	if len(like) == 0 {
		dots = s.liveDots()
	}

	for _, b := range like {
		if k, err := keep(codec, []byte(b)); err == nil {
			dots = s.live.appendDots(dots, k.v)
		}
	}

	out.ctx = contextOf(dots)
	var buffer []byte
	for _, run := range out.ctx.runs {
		s.live.within(run, func(d Dot, e E) {
			buffer = s.element(d, e).append(buffer[:0], codec)
			out.live.insert(d, as(buffer))
		})
	}

	out.live.indexIfLarge()
	return out
}
