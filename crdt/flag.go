package crdt

import (
	"fmt"
	"strconv"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// GFlag is a boolean that stays on once it is on. See GSet for the paper. The zero GFlag is off, and nil reads as off. A delta
// needs no replica id, so a transaction records the delta itself. A GFlag is not safe for concurrent use while it is being changed.
// Every operation costs O(1).
type GFlag struct{ on bool }

// NewGFlag returns a flag that is off.
func NewGFlag() *GFlag { return &GFlag{} }

// On reports whether anyone has turned the flag on.
func (f *GFlag) On() bool { return f != nil && f.on }

// Enable turns the flag on, and returns the delta, or nil if it was already on.
func (f *GFlag) Enable() *GFlag { return f.Join(&GFlag{on: true}) }

// Join implements Lattice.
func (f *GFlag) Join(delta *GFlag) *GFlag {
	if !delta.On() || f.on {
		return nil
	}
	f.on = true
	return &GFlag{on: true}
}

// LessOrEqual implements Lattice.
func (f *GFlag) LessOrEqual(o *GFlag) bool { return !f.On() || o.On() }

// Equal implements Lattice.
func (f *GFlag) Equal(o *GFlag) bool { return f.On() == o.On() }

// Clone implements Lattice.
func (f *GFlag) Clone() *GFlag { return &GFlag{on: f.On()} }

// IsEmpty implements Lattice. It reports whether the flag is off.
func (f *GFlag) IsEmpty() bool { return !f.On() }

// Size returns 1 if the flag is on, and otherwise 0.
func (f *GFlag) Size() int { return boolInt(f.On()) }

// Hash implements Lattice.
func (f *GFlag) Hash() uint64 { return uint64(boolInt(f.On())) }

// Parts implements Lattice. A flag that is on is its own only part.
func (f *GFlag) Parts() []*GFlag {
	if !f.On() {
		return nil
	}
	return []*GFlag{f.Clone()}
}

// String prints the value.
func (f *GFlag) String() string { return fmt.Sprintf("GFlag(%t)", f.On()) }

// MarshalJSON writes true or false.
func (f *GFlag) MarshalJSON() ([]byte, error) { return strconv.AppendBool(nil, f.On()), nil }

// Append appends the canonical encoding, message GFlag of crdt.proto.
func (f *GFlag) Append(b []byte) []byte {
	return appendUint(appendVersion(b), 2, uint64(boolInt(f.On())))
}

// EncodedSize returns how many bytes Append appends.
func (f *GFlag) EncodedSize() int { return len(f.Append(nil)) }

// DecodeGFlag decodes a flag from all of b. Invalid input returns a *DecodeError.
func DecodeGFlag(b []byte) (*GFlag, error) {
	f := &GFlag{}
	r := reader{message: "GFlag", b: b}
	r.version()

	for r.optional(2) {
		f.on = r.bool()
	}

	return finished(&r, f)
}

// bool reads a boolean field, which must be 1, because false is omitted.
func (r *reader) bool() bool {
	v := r.uint()
	if r.err == nil && v != 1 {
		r.fail("field %d is %d, want 1", r.num, v)
	}
	return v == 1
}

// Digest implements Lattice: the encoding.
func (f *GFlag) Digest() []byte { return f.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (f *GFlag) Since(digest []byte) (*GFlag, error) {
	return sinceEncoded(f, digest, DecodeGFlag, "GFlag")
}

// The rest of this file serves EWFlag and DWFlag. Each is a Set[bool], with true for an enable and false for a disable.

func appendFlag(b []byte, s *Set[bool]) []byte {
	b = appendVersion(b)
	if s.IsEmpty() {
		return b
	}

	b = appendNested(b, 2, s.ctx.Append)
	var on, off []Dot
	for d, isEnable := range s.AllDots() {
		if isEnable {
			on = append(on, d)
		} else {
			off = append(off, d)
		}
	}

	if len(on) > 0 {
		b = appendDots(b, 3, on)
	}
	if len(off) > 0 {
		b = appendDots(b, 4, off)
	}

	return b
}

// decodeFlag reads field 2 as the context, field 3 as the enables and, if hasDisables is set, field 4 as the disables.
func decodeFlag(b []byte, message string, hasDisables bool) (*Set[bool], error) {
	s := &Set[bool]{}
	var on, off []Dot
	r := reader{message: message, b: b}
	r.version()

	for r.next(3, 4) {
		switch {
		case r.num == 2:
			s.ctx = r.context()
		case r.num == 3:
			on = r.dots(on)
		case r.num == 4 && hasDisables:
			off = r.dots(off)
		}
	}

	r.requireSeen(&s.ctx, on)
	r.requireSeen(&s.ctx, off)
	if r.err == nil {
		dotValues := meter.Grow(b, []dotElement[bool](nil), len(on)+len(off)) // slices.Grow, counted against the memory limit for untrusted input
		for _, d := range on {
			dotValues = append(dotValues, dotElement[bool]{d, true})
		}

		for _, d := range off {
			dotValues = append(dotValues, dotElement[bool]{d, false})
		}

		order.By(dotValues, func(a, b dotElement[bool]) int { return a.dot.Compare(b.dot) })
		for i, p := range dotValues {
			if i > 0 && dotValues[i-1].dot == p.dot {
				r.fail("dot %v both enables and disables", p.dot)
			}
		}

		s.live.setFlat(dotValues)
	}

	return finished(&r, s)
}

// flagHash returns the Hash of a flag. It also covers which dots are enables, while the hash of a Set covers only dots. An
// untrusted writer could send one dot as an enable and as a disable, and a flag has so few dots that covering this costs nothing.
func flagHash(s *Set[bool]) uint64 {
	h := s.Hash()
	for d, isEnable := range s.AllDots() {
		if isEnable {
			h += d.hash() * 3
		}
	}

	return h
}

// FlagOp is an operation on an EWFlag or a DWFlag that has not been assigned a dot yet. A transaction records it.
type FlagOp struct {
	// On reports whether the operation turns the flag on or off.
	On bool
	// Observed are the live dots of the state at which the operation was prepared. The operation replaces them. Prepare fills it.
	Observed []Dot
}

// effect returns a delta that removes the observed dots. If mint is set, it also adds a dot for op.On. Only the disable of an
// EWFlag needs no dot.
func (op FlagOp) effect(m *Minter, mint bool) *Set[bool] {
	setOp := SetOp[bool]{Observed: op.Observed}
	if mint {
		setOp.Add = []bool{op.On}
	}
	return setOp.Effect(m)
}

// Append appends the encoding of op, message FlagOp of crdt.proto.
func (op FlagOp) Append(b []byte) []byte {
	b = appendUint(appendVersion(b), 2, uint64(boolInt(op.On)))
	if len(op.Observed) > 0 {
		b = appendDots(b, 3, op.Observed)
	}
	return b
}

// DecodeFlagOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeFlagOp(b []byte) (FlagOp, error) {
	var op FlagOp
	r := reader{message: "FlagOp", b: b}
	r.version()

	for r.next(3) {
		switch r.num {
		case 2:
			op.On = r.bool()
		case 3:
			op.Observed = r.dots(op.Observed)
		}
	}

	return finished(&r, op)
}
