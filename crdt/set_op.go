package crdt

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// SetOp is an operation on a Set that has not been assigned dots yet. A transaction records it. The replica that applies the
// transaction's log entry then creates the delta under its own replica id, without holding the set.
//
// Removes come first: an element that is both added and removed is in the set afterwards, under a new dot.
type SetOp[E comparable] struct {
	// Add and Remove are the elements. A repeated element counts once.
	Add, Remove []E
	// Observed are the live dots of these elements in the state at which the operation was prepared. The operation removes them.
	// Set.Prepare fills it.
	Observed []Dot
}

// IsZero reports whether op would change nothing.
func (op SetOp[E]) IsZero() bool {
	return len(op.Add) == 0 && len(op.Observed) == 0
}

// Prepare returns op with a new Observed: the live dots that the set has for op's elements.
func (s *Set[E]) Prepare(op SetOp[E]) SetOp[E] {
	op.Observed = nil
	if s == nil || s.live.size() == 0 {
		return op
	}

	for _, e := range op.Add {
		op.Observed = s.appendCanonicalDots(op.Observed, e)
	}

	for _, e := range op.Remove {
		op.Observed = s.appendDots(op.Observed, e)
	}

	c := contextOf(op.Observed) // sorts the dots, and drops duplicates
	op.Observed = op.Observed[:0]
	for r := range c.Runs() {
		for n := r.From; ; n++ {
			op.Observed = append(op.Observed, Dot{r.Actor, n})
			if n == r.To {
				break
			}
		}
	}

	return op
}

// Effect returns the delta, or nil if there is nothing to change. In the delta, the observed dots are dead, and the
// added elements are live under fresh dots of m. m may be nil if op adds nothing. Effect needs no state, and the same
// op and minter give the same delta.
//
// Effect does not check Observed. If you accept operations from untrusted writers, check that they may remove these dots.
func (op SetOp[E]) Effect(m *Minter) *Set[E] {
	if op.IsZero() {
		return nil
	}

	delta := &Set[E]{ctx: contextOf(append([]Dot(nil), op.Observed...))}
	if n := m.deviceSettings(); n != nil { // a device's change: translate the dots that it has observed
		delta.ctx = n.translateContext(&delta.ctx, m)
	}

	add := unique(op.Add)
	if len(add) == 0 {
		if delta.ctx.IsEmpty() {
			return nil
		}
		return delta
	}

	// If m undoes a device's change, the new dots enter only the context, and so are dead.
	if len(add) > 1 && !m.isUndo() {
		delta.live.ext = &storeExtension[E]{flat: make([]dotElement[E], 0, len(add))}
	}

	var fresh Context
	for _, e := range add {
		d := m.Mint()
		fresh.push(Run{d.Actor, d.Counter, d.Counter})
		if !m.isUndo() {
			delta.live.insert(d, e)
		}
	}

	delta.ctx.Join(&fresh)
	return delta
}

// AppendSetAdd appends the encoded Effect of an encoded operation that adds one element and has observed no dot. It
// is a fast path, and allocates nothing. For any other bytes, and for the change of a device, ok is false and m is unchanged.
func AppendSetAdd[E comparable](b, op []byte, m *Minter, codec Codec[E]) (delta []byte, ok bool) {
	r := reader{message: "SetOp", b: op}
	r.version()
	if !r.next() || r.num != 2 || m.deviceSettings() != nil {
		return b, false
	}

	raw := r.bytes()
	if r.err != nil || r.off != len(op) {
		return b, false
	}
	if validateEncoded(codec, raw) != nil {
		return b, false
	}

	d := m.Mint()
	ctx := Context{runs: []Run{{d.Actor, d.Counter, d.Counter}}}
	return appendNested(appendNested(appendVersion(b), 2, ctx.Append), 3, func(b []byte) []byte {
		b = appendUint(b, 1, uint64(d.Actor))
		return appendBytes(appendNested(b, 2, func(b []byte) []byte { return appendPacked(b, d.Counter-1) }), 3, raw)
	}), true
}

// AppendSetOp appends the encoding of op, message SetOp of crdt.proto. It keeps the order of the elements.
func AppendSetOp[E comparable](b []byte, op SetOp[E], codec Codec[E]) []byte {
	b = appendVersion(b)
	for _, e := range op.Add {
		b = appendNested(b, 2, func(b []byte) []byte { return codec.Append(b, e) })
	}

	for _, e := range op.Remove {
		b = appendNested(b, 3, func(b []byte) []byte { return codec.Append(b, e) })
	}

	if len(op.Observed) > 0 {
		b = appendDots(b, 4, op.Observed)
	}

	return b
}

// DecodeSetOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeSetOp[E comparable](b []byte, codec Codec[E]) (SetOp[E], error) {
	var op SetOp[E]
	r := reader{message: "SetOp", b: b}
	r.version()

	for r.next(2, 3, 4) {
		switch r.num {
		case 2, 3:
			e, err := codec.Decode(r.bytes())
			if err != nil {
				r.failWith(err, "element")
			} else if r.num == 2 {
				op.Add = push(&r, op.Add, e, 0)
			} else {
				op.Remove = push(&r, op.Remove, e, 0)
			}
		case 4:
			op.Observed = r.dots(op.Observed)
		}
	}

	return finished(&r, op)
}

// context reads a non-empty context.
func (r *reader) context() Context { return r.contextIn(nil) }

func (r *reader) contextIn(buffer []Run) Context {
	c, err := decodeContext(buffer, r.bytes())
	if err != nil {
		r.failWith(err, "context")
	} else if r.err == nil && c.IsEmpty() {
		r.fail("field %d is empty and should be left out", r.num)
	}

	return c
}

// appendDots appends the dots, sorted and without duplicates, as one message Dots per actor. Unlike the runs of a context, this
// encoding takes at least a byte per dot, so that a short input never stands for many dots.
func appendDots(b []byte, num protowire.Number, dots []Dot) []byte {
	dots = slices.Clone(dots)
	order.By(dots, Dot.Compare)
	dots = slices.Compact(dots)
	for len(dots) > 0 {
		n := 1
		for n < len(dots) && dots[n].Actor == dots[0].Actor {
			n++
		}

		actorDots := dots[:n]
		dots = dots[n:]

		b = appendNested(b, num, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(actorDots[0].Actor))
			return appendNested(b, 2, func(b []byte) []byte {
				var last uint64
				for _, d := range actorDots {
					b = appendPacked(b, d.Counter-last-1)
					last = d.Counter
				}

				return b
			})
		})
	}

	return b
}

// dots reads one message Dots and appends its dots. Their actor must be greater than that of the last dot in the slice.
func (r *reader) dots(dots []Dot) []Dot {
	var last Actor
	if n := len(dots); n > 0 {
		last = dots[n-1].Actor
	}

	in := reader{message: "Dots", b: r.bytes()}
	a := in.actor(last)
	packed := in.packed(2, "Dots.counters")
	if len(packed.b) == 0 {
		in.fail("no dots")
	}

	var c uint64
	for packed.err == nil && packed.off < len(packed.b) {
		c = packed.sum(packed.sum(c, packed.varint()), 1)
		if packed.err == nil {
			dots = ensureCapacity(r, dots, func() int {
				return countVarints(packed.b[packed.off:]) + r.countAhead(func(row []byte) int { return countVarints(row) - rowHeaderVarints })
			})
			dots = append(dots, Dot{a, c})
		}
	}

	in.inner(&packed)
	r.inner(&in)
	return dots
}

// Append appends the encoding of the minter's state, message Minter of crdt.proto.
func (m Minter) Append(b []byte) []byte {
	b = appendVersion(b)
	b = appendUint(b, 2, uint64(m.Actor))
	return appendUint(b, 3, m.Next)
}

// DecodeMinter decodes a minter from all of b. Invalid input returns a *DecodeError.
func DecodeMinter(b []byte) (Minter, error) {
	var m Minter
	r := reader{message: "Minter", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			m.Actor = Actor(r.uint())
		case 3:
			m.Next = r.uint()
		}
	}

	return finished(&r, m)
}
