package crdt

import (
	"fmt"
	"strconv"
)

// DWFlag is a disable-wins flag. If one replica enables it and another one disables it at the same time, it is off.
// It is on if it was enabled, and every disable was followed by an enable that has seen the disable.
//
// The zero DWFlag is off, and nil reads as off. Memory is the runs of the context, and a dot for each live enable or disable: one
// for each replica that changed the flag concurrently. A DWFlag is not safe for concurrent use while it is being changed.
//
// It is the remove-wins set of one element: enables and disables both take a dot, and replace what they have seen.
// See RWSet for the construction and its source.
type DWFlag Set[bool]

// NewDWFlag returns a flag that is off.
func NewDWFlag() *DWFlag { return &DWFlag{} }

// On reports whether the flag is on. O(1).
func (f *DWFlag) On() bool { return f != nil && f.live.contains(true) && !f.live.contains(false) }

// Enable turns the flag on under a fresh dot of m, even if it is already on, and returns the delta. If another replica disables
// the flag at the same time, it is off. Enable panics with *DotReused if m mints a dot that the flag has seen.
func (f *DWFlag) Enable(m *Minter) *DWFlag { return f.perform(m, true) }

// Disable turns the flag off under a fresh dot of m, and returns the delta. It does so even if the flag is already
// off, because it must win over concurrent enables. It panics with *DotReused as Enable does.
func (f *DWFlag) Disable(m *Minter) *DWFlag { return f.perform(m, false) }

func (f *DWFlag) perform(m *Minter, on bool) *DWFlag {
	return (*DWFlag)(f.inner().perform(SetOp[bool]{Add: []bool{on}, Remove: []bool{!on}}, m))
}

// EffectDW returns the delta of op on a DWFlag under a fresh dot of m. It needs no state.
func (op FlagOp) EffectDW(m *Minter) *DWFlag { return (*DWFlag)(op.effect(m, true)) }

func (f *DWFlag) inner() *Set[bool] { return (*Set[bool])(f) }

// Context returns the dots that the state has seen, live and dead. It belongs to the flag: do not change it, and do
// not use it after the flag has changed.
func (f *DWFlag) Context() *Context { return f.inner().Context() }

// Prepare returns op with a new Observed: the live dots of the flag.
func (f *DWFlag) Prepare(op FlagOp) FlagOp {
	op.Observed = f.inner().liveDots()
	return op
}

// Join implements Lattice. O(k · log n) for a delta of k dots and runs.
func (f *DWFlag) Join(delta *DWFlag) *DWFlag { return (*DWFlag)(f.inner().Join(delta.inner())) }

// LessOrEqual implements Lattice.
func (f *DWFlag) LessOrEqual(o *DWFlag) bool { return f.inner().LessOrEqual(o.inner()) }

// Equal implements Lattice. Two flags that are both on are equal only if they have also seen the same dots.
func (f *DWFlag) Equal(o *DWFlag) bool { return f.inner().Equal(o.inner()) }

// Clone implements Lattice.
func (f *DWFlag) Clone() *DWFlag { return (*DWFlag)(f.inner().Clone()) }

// IsEmpty implements Lattice. It reports whether the state has seen no dot at all.
func (f *DWFlag) IsEmpty() bool { return f.inner().IsEmpty() }

// Size returns the number of live dots.
func (f *DWFlag) Size() int { return f.inner().Size() }

// Hash implements Lattice. O(live dots and runs of the context).
func (f *DWFlag) Hash() uint64 { return flagHash(f.inner()) }

// Parts implements Lattice: one flag for each seen dot, live or dead. There may be very many: see Set.Parts.
func (f *DWFlag) Parts() []*DWFlag {
	return convert(f.inner().Parts(), func(p *Set[bool]) *DWFlag { return (*DWFlag)(p) })
}

// String prints the value and the context.
func (f *DWFlag) String() string { return fmt.Sprintf("DWFlag(%t)%v", f.On(), f.Context()) }

// MarshalJSON writes true or false.
func (f *DWFlag) MarshalJSON() ([]byte, error) { return strconv.AppendBool(nil, f.On()), nil }

// Append appends the canonical encoding, message DWFlag of crdt.proto.
func (f *DWFlag) Append(b []byte) []byte { return appendFlag(b, f.inner()) }

// EncodedSize returns how many bytes Append appends. It runs the encoder.
func (f *DWFlag) EncodedSize() int { return len(f.Append(nil)) }

// DecodeDWFlag decodes a flag from all of b. Invalid input returns a *DecodeError.
func DecodeDWFlag(b []byte) (*DWFlag, error) {
	s, err := decodeFlag(b, "DWFlag", true)
	return (*DWFlag)(s), err
}

// Digest implements Lattice: context and live dots.
func (f *DWFlag) Digest() []byte { return f.inner().digestDots() }

// Since implements Lattice; the returned delta is minimal.
func (f *DWFlag) Since(digest []byte) (*DWFlag, error) {
	delta, err := f.inner().sinceDots(digest)
	return (*DWFlag)(delta), err
}
