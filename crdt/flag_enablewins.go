package crdt

import (
	"fmt"
	"strconv"
)

// EWFlag is an enable-wins flag. If one replica enables it and another one disables it at the same time, it is on. A
// disable overrules only the enables that it has seen.
//
// The zero EWFlag is off, and nil reads as off. Memory is the runs of the context, and a dot for each live enable: one for each
// replica that enabled the flag concurrently. An EWFlag is not safe for concurrent use while it is being changed.
//
// It is the add-wins set of one element: an enable takes a dot and replaces the enables that it has seen, and a
// disable takes none. See "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018), on causal types.
type EWFlag Set[bool]

// NewEWFlag returns a flag that is off.
func NewEWFlag() *EWFlag { return &EWFlag{} }

// On reports whether the flag is on. O(1).
func (f *EWFlag) On() bool { return f.inner().Size() > 0 }

// Enable turns the flag on under a fresh dot of m, even if it is already on, and returns the delta. It panics with *DotReused if
// m mints a dot that the flag has seen.
func (f *EWFlag) Enable(m *Minter) *EWFlag {
	return (*EWFlag)(f.inner().perform(SetOp[bool]{Add: []bool{true}}, m))
}

// Disable turns the flag off, and returns the delta, or nil if it was already off. If another replica enables the
// flag at the same time, it stays on.
func (f *EWFlag) Disable() *EWFlag {
	return (*EWFlag)(f.inner().perform(SetOp[bool]{Remove: []bool{true}}, nil))
}

// EffectEW returns the delta of op on an EWFlag, or nil if there is nothing to change. It needs no state. m may be
// nil if op turns the flag off.
func (op FlagOp) EffectEW(m *Minter) *EWFlag { return (*EWFlag)(op.effect(m, op.On)) }

func (f *EWFlag) inner() *Set[bool] { return (*Set[bool])(f) }

// Context returns the dots that the state has seen, live and dead. It belongs to the flag: do not change it, and do
// not use it after the flag has changed.
func (f *EWFlag) Context() *Context { return f.inner().Context() }

// Prepare returns op with a new Observed: the live dots of the flag.
func (f *EWFlag) Prepare(op FlagOp) FlagOp {
	op.Observed = f.inner().liveDots()
	return op
}

// Join implements Lattice. O(k · log n) for a delta of k dots and runs.
func (f *EWFlag) Join(delta *EWFlag) *EWFlag { return (*EWFlag)(f.inner().Join(delta.inner())) }

// LessOrEqual implements Lattice.
func (f *EWFlag) LessOrEqual(o *EWFlag) bool { return f.inner().LessOrEqual(o.inner()) }

// Equal implements Lattice. Two flags that are both on are equal only if they have also seen the same dots.
func (f *EWFlag) Equal(o *EWFlag) bool { return f.inner().Equal(o.inner()) }

// Clone implements Lattice.
func (f *EWFlag) Clone() *EWFlag { return (*EWFlag)(f.inner().Clone()) }

// IsEmpty implements Lattice. It reports whether the state has seen no dot at all.
func (f *EWFlag) IsEmpty() bool { return f.inner().IsEmpty() }

// Size returns the number of live dots.
func (f *EWFlag) Size() int { return f.inner().Size() }

// Hash implements Lattice. O(live dots and runs of the context).
func (f *EWFlag) Hash() uint64 { return flagHash(f.inner()) }

// Parts implements Lattice: one flag for each seen dot, live or dead. There may be very many: see Set.Parts.
func (f *EWFlag) Parts() []*EWFlag {
	return convert(f.inner().Parts(), func(p *Set[bool]) *EWFlag { return (*EWFlag)(p) })
}

// String prints the value and the context.
func (f *EWFlag) String() string { return fmt.Sprintf("EWFlag(%t)%v", f.On(), f.Context()) }

// MarshalJSON writes true or false.
func (f *EWFlag) MarshalJSON() ([]byte, error) { return strconv.AppendBool(nil, f.On()), nil }

// Append appends the canonical encoding, message EWFlag of crdt.proto.
func (f *EWFlag) Append(b []byte) []byte { return appendFlag(b, f.inner()) }

// EncodedSize returns how many bytes Append appends. It runs the encoder.
func (f *EWFlag) EncodedSize() int { return len(f.Append(nil)) }

// DecodeEWFlag decodes a flag from all of b. Invalid input returns a *DecodeError.
func DecodeEWFlag(b []byte) (*EWFlag, error) {
	s, err := decodeFlag(b, "EWFlag", false)
	return (*EWFlag)(s), err
}

// Digest implements Lattice: context and live dots.
func (f *EWFlag) Digest() []byte { return f.inner().digestDots() }

// Since implements Lattice; the returned delta is minimal.
func (f *EWFlag) Since(digest []byte) (*EWFlag, error) {
	delta, err := f.inner().sinceDots(digest)
	return (*EWFlag)(delta), err
}
