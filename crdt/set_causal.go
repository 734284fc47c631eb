package crdt

import (
	"errors"
	"strings"
)

// This file has helpers for the types that are built on a Set. The flags and the multi-value register store what each live dot
// stands for (an enable, a disable or a value) as an element of a Set. They have few live dots, so the digests of these types
// list all of them.

// perform prepares op, creates its delta with m, and joins it. If m mints a dot that the set has already seen, it panics with
// *DotReused before changing anything.
func (s *Set[E]) perform(op SetOp[E], m *Minter) *Set[E] {
	return s.joinMinted(s.Prepare(op).Effect(m))
}

// joinMinted joins a delta that was just minted for s, and returns it.
func (s *Set[E]) joinMinted(delta *Set[E]) *Set[E] {
	s.mustBeFresh(delta)
	s.Join(delta)
	return delta
}

// mustBeFresh panics with *DotReused when a live dot of the delta is one that the set has seen.
func (s *Set[E]) mustBeFresh(delta *Set[E]) {
	for d := range delta.allWithRaw {
		if s.ctx.Contains(d) {
			panic(&DotReused{Dot: d})
		}
	}
}

// liveDots returns the live dots in order.
func (s *Set[E]) liveDots() []Dot {
	var dots []Dot
	for d := range s.allWithRaw {
		dots = append(dots, d)
	}
	return dots
}

// digestDots returns a digest that lists every live dot (message CausalDigest of crdt.proto). It is for states that have few live
// dots.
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

// sinceDots implements Since for a digest from digestDots. The returned delta is minimal: it has the dots that the other replica
// has not seen, and the dots that are live at that replica but dead locally.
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

	return delta.inheritRaw(s), nil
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

// renameMessage replaces the message name oldName with newName in a *DecodeError. It is for types that are encoded as another
// type.
func renameMessage(err error, oldName, newName string) error {
	var e *DecodeError
	if !errors.As(err, &e) {
		return err
	}

	out := *e
	if rest, ok := strings.CutPrefix(e.Message, oldName); ok {
		out.Message = newName + rest
	}
	if e.Err != nil {
		out.Err = renameMessage(e.Err, oldName, newName)
	}

	return &out
}
