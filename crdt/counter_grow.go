package crdt

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"
)

// GCounter is a grow-only counter. It has one number for each replica, and a join takes the larger one of each; see
// Shapiro, Preguiça, Baquero, Zawirski, "A comprehensive study of Convergent and Commutative Replicated Data Types"
// (2011), section 3.1.1.
//
// The owner of a replica id stores its number durably, as P of a CounterRow. An owner that lost the number continues
// under a new id.
//
// The zero GCounter is empty and ready for use, and nil reads as empty. It is not safe for concurrent use while it is being
// changed. Memory is 24 bytes for each replica.
type GCounter struct {
	rows countVector // one number per actor, so countKey.sub is always 0
	sum  uint128
}

// NewGCounter returns a counter at zero.
func NewGCounter() *GCounter { return &GCounter{} }

func (c *GCounter) rowList() countVector {
	if c == nil {
		return nil
	}
	return c.rows
}

// Add adds n to the replica's number. It returns the delta, or nil if n is 0 or the number is already 2^64-1. It panics for
// replica id 0.
//
// Only one running process may write the number. If two add at the same time, a join takes the larger number, and one addition is
// lost.
func (c *GCounter) Add(actor Actor, n uint64) *GCounter {
	row := CounterRow{P: c.Row(actor)}
	return c.Join(GCounterOp{N: n}.Effect(actor, &row))
}

// Row returns how much a replica has added, or 0 if nothing.
func (c *GCounter) Row(actor Actor) uint64 { return c.rowList().get(countKey{actor: actor}) }

// Value returns the sum of all additions, or the largest uint64 if that is more. It only grows. O(1).
func (c *GCounter) Value() uint64 {
	if c == nil {
		return 0
	}
	return c.sum.minus(uint128{})
}

// All yields each replica and how much it has added, sorted by replica id. Do not change the counter during the iteration.
func (c *GCounter) All() iter.Seq2[Actor, uint64] {
	return func(yield func(Actor, uint64) bool) {
		for _, r := range c.rowList() {
			if !yield(r.actor, r.n) {
				return
			}
		}
	}
}

// Size returns the number of replicas that have added something.
func (c *GCounter) Size() int { return len(c.rowList()) }

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (c *GCounter) EncodedSize() int { return len(c.Append(nil)) }

// IsEmpty implements Lattice. It reports whether nobody has added anything.
func (c *GCounter) IsEmpty() bool { return c.Size() == 0 }

// Join implements Lattice. The returned delta has the numbers that grew. It costs O(k · log n) for k numbers. A new replica also shifts
// the numbers after it.
func (c *GCounter) Join(delta *GCounter) *GCounter {
	var sum uint128
	novelty := c.joinRows(delta.rowList(), &sum)
	if novelty == nil {
		return nil
	}

	return &GCounter{rows: novelty, sum: sum}
}

func (c *GCounter) joinRows(rows countVector, sum *uint128) countVector {
	if len(rows) == 0 {
		return nil
	}

	novelty := c.rows.join(rows, func(_ countKey, increase uint64) { c.sum.add(increase) })
	for _, r := range novelty {
		sum.add(r.n)
	}

	return novelty
}

// LessOrEqual implements Lattice.
func (c *GCounter) LessOrEqual(o *GCounter) bool { return c.rowList().lessOrEqual(o.rowList()) }

// Equal implements Lattice.
func (c *GCounter) Equal(o *GCounter) bool { return slices.Equal(c.rowList(), o.rowList()) }

// Clone implements Lattice.
func (c *GCounter) Clone() *GCounter {
	if c == nil {
		return &GCounter{}
	}
	return &GCounter{rows: slices.Clone(c.rows), sum: c.sum}
}

// Hash implements Lattice. O(replicas).
func (c *GCounter) Hash() uint64 { return c.rowList().hash() }

// Parts implements Lattice. It returns each replica's number as a separate part.
func (c *GCounter) Parts() []*GCounter {
	var parts []*GCounter
	for _, r := range c.rowList() {
		parts = append(parts, &GCounter{rows: countVector{r}, sum: uint128{lo: r.n}})
	}
	return parts
}

// String prints the value and the number of replicas.
func (c *GCounter) String() string {
	return fmt.Sprintf("GCounter(%d of %d rows)", c.Value(), c.Size())
}

// MarshalJSON writes the value. The output is for display only, and cannot be decoded.
func (c *GCounter) MarshalJSON() ([]byte, error) { return json.Marshal(c.Value()) }

// Append appends the canonical encoding, message GCounter of crdt.proto.
func (c *GCounter) Append(b []byte) []byte {
	b = appendVersion(b)
	for _, r := range c.rowList() {
		b = appendNested(b, 2, func(b []byte) []byte {
			return appendUint(appendUint(b, 1, uint64(r.actor)), 2, r.n)
		})
	}

	return b
}

// DecodeGCounter decodes a counter from all of b. Invalid input returns a *DecodeError.
func DecodeGCounter(b []byte) (*GCounter, error) {
	c := &GCounter{}
	r := reader{message: "GCounter", b: b}
	r.version()

	var last Actor
	for r.repeated(2) {
		in := reader{message: "GCounter.Row", b: r.bytes()}
		last = in.actor(last)
		var n uint64
		for in.optional(2) {
			n = in.uint()
		}

		if n == 0 {
			in.fail("a row without a count")
		}

		r.inner(&in)
		if r.err == nil {
			c.rows = push(&r, c.rows, countEntry{countKey{actor: last}, n}, 4)
			c.sum.add(n)
		}
	}

	return finished(&r, c)
}

// Digest implements Lattice. It is the encoding of the numbers: no shorter digest could identify them.
func (c *GCounter) Digest() []byte { return c.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (c *GCounter) Since(digest []byte) (*GCounter, error) {
	return sinceEncoded(c, digest, DecodeGCounter, "GCounterDigest")
}

// GCounterOp is an addition that has not been assigned a row yet. A transaction records it; see CounterOp.
type GCounterOp struct {
	// N is added.
	N uint64
}

// Effect adds to P of the replica's own row, which its owner stores. It returns the delta, or nil if the number did not grow. It
// needs no other state. The number saturates at 2^64-1. A draft (a delta without a replica id yet) that goes further is refused;
// see [ErrOverflow]. It panics for replica id 0.
func (op GCounterOp) Effect(actor Actor, row *CounterRow) *GCounter {
	mustBeReplica(actor)
	if row.overflows(actor, CounterRow{P: op.N}) {
		return new(GCounter).Add(overflowActor, 1) // marks the draft as overflowed; see draft_overflow.go
	}

	p := addSaturated(row.P, op.N)
	if p == row.P {
		return nil
	}

	row.P = p
	return &GCounter{rows: countVector{{countKey{actor: actor}, p}}, sum: uint128{lo: p}}
}

// mustBeReplica panics if actor is 0, which cannot own a counter row.
func mustBeReplica(actor Actor) {
	if actor == 0 {
		panic("crdt: replica id 0 is nobody, and cannot own a counter row: pass the id of the replica")
	}
}

// Append appends the encoding of op, message GCounterOp of crdt.proto.
func (op GCounterOp) Append(b []byte) []byte { return appendUint(appendVersion(b), 2, op.N) }

// DecodeGCounterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeGCounterOp(b []byte) (GCounterOp, error) {
	n, err := decodeNumber("GCounterOp", b)
	return GCounterOp{N: n}, err
}
