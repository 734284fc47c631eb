package crdt

import (
	"errors"
	"strings"
)

// This file has helpers for the types that are built on a Set. The flags and the multi-value register store what each live
// dot stands for (its mark) as an element of a Set. They have few live dots, so their digest lists them all.

// perform prepares op, makes its delta under m and joins it. It panics with *DotReused when m hands out a
// dot that the set has seen, before anything has changed.
func (s *Set[E]) perform(op SetOp[E], m *Minter) *Set[E] {
	return s.commit(s.Prepare(op).Effect(m))
}

// commit joins a delta that was just minted for s, and returns it.
func (s *Set[E]) commit(delta *Set[E]) *Set[E] {
	s.mustBeFresh(delta)
	s.Join(delta)
	return delta
}

// mustBeFresh panics with *DotReused when a live dot of the delta is one that the set has seen.
func (s *Set[E]) mustBeFresh(delta *Set[E]) {
	for d := range delta.allKept {
		if s.ctx.Contains(d) {
			panic(&DotReused{Dot: d})
		}
	}
}

// liveDots returns the live dots in order.
func (s *Set[E]) liveDots() []Dot {
	var dots []Dot
	for d := range s.allKept {
		dots = append(dots, d)
	}
	return dots
}

// digestDots returns a digest that names every live dot, message CausalDigest of crdt.proto: for states
// that have few.
func (s *Set[E]) digestDots() []byte {
	b := appendVersion(nil)
	if s.IsEmpty() {
		return b
	}

	b = appendNested(b, 2, s.ctx.Append)
	if dots := s.liveDots(); len(dots) > 0 {
		b = appendDots(b, 3, dots)
	}

	return b
}

// sinceDots is Since for a digest of digestDots. The answer is exact: the dots that the other replica has not seen, and
// those that are live there and dead here.
func (s *Set[E]) sinceDots(digest []byte) (*Set[E], error) {
	var ctx Context
	var live []Dot
	r := reader{message: "CausalDigest", b: digest}
	r.version()

	for r.next(3) {
		switch r.num {
		case 2:
			ctx = r.context()
		case 3:
			live = r.dots(live)
		}
	}

	r.requireSeen(&ctx, live)
	if err := r.finish(); err != nil {
		return nil, err
	}
	if s.IsEmpty() {
		return nil, nil
	}

	delta := &Set[E]{ctx: s.ctx.minus(&ctx)}
	for _, run := range delta.ctx.runs {
		s.live.within(run, func(d Dot, e E) { delta.live.insert(d, e) })
	}

	var dead Context
	for _, d := range live {
		if _, ok := s.live.get(d); !ok && s.ctx.Contains(d) {
			dead.push(Run{d.Actor, d.Counter, d.Counter})
		}
	}

	delta.ctx.Join(&dead)
	if delta.ctx.IsEmpty() {
		return nil, nil
	}

	return delta.inherit(s), nil
}

// requireSeen fails unless every dot is in the context.
func (r *reader) requireSeen(ctx *Context, dots []Dot) {
	for _, d := range dots {
		if r.err == nil && !ctx.Contains(d) {
			r.fail("live dot %v is not in the context", d)
		}
	}
}

// convert applies f to each element.
func convert[A, B any](in []A, f func(A) B) []B {
	if in == nil {
		return nil
	}

	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}

	return out
}

// renamed replaces the message name from by to in a *DecodeError. It is for types that are encoded as another type.
func renamed(err error, from, to string) error {
	var e *DecodeError
	if !errors.As(err, &e) {
		return err
	}

	out := *e
	if rest, ok := strings.CutPrefix(e.Message, from); ok {
		out.Message = to + rest
	}
	if e.Err != nil {
		out.Err = renamed(e.Err, from, to)
	}

	return &out
}
