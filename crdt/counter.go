package crdt

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"
)

// CounterRow holds the totals of one replica: increments P and decrements N. Both only grow. The owner of the replica id stores
// the row durably, like the counter of a Minter. If the row is lost, the owner continues under a new id.
type CounterRow struct {
	P, N uint64
}

type counterRow struct {
	actor Actor
	CounterRow
}

// Counter is a counter that goes up and down. It has one row for each replica, and a join takes the larger of each
// number. It is the PN-counter of "A comprehensive study of Convergent and Commutative Replicated Data Types"
// (Shapiro, Preguiça, Baquero, Zawirski, 2011), section 3.1, with both numbers of a replica in one row.
//
// The zero Counter is empty and ready for use, and nil reads as empty. A Counter is not safe for concurrent use while it is being
// changed. To see what a Join has changed, compare Value before and after.
type Counter struct {
	rows []counterRow // sorted by actor, none zero
	sum  uint64       // of P - N, modulo 2^64
}

// NewCounter returns a counter at zero.
func NewCounter() *Counter { return &Counter{} }

func (c *Counter) find(a Actor) (int, bool) {
	i := sort.Search(len(c.rows), func(i int) bool { return c.rows[i].actor >= a })
	return i, i < len(c.rows) && c.rows[i].actor == a
}

// raise increases the row of a to at least (p, n). It returns the numbers that grew, with zero for a number that did not.
func (c *Counter) raise(a Actor, p, n uint64) (grown CounterRow) {
	i, ok := c.find(a)
	if !ok {
		if p == 0 && n == 0 {
			return grown
		}
		c.rows = slices.Insert(c.rows, i, counterRow{actor: a})
	}

	row := &c.rows[i]
	if p > row.P {
		c.sum += p - row.P
		row.P, grown.P = p, p
	}

	if n > row.N {
		c.sum -= n - row.N
		row.N, grown.N = n, n
	}

	return grown
}

// Add adds n, which may be negative, to the replica's row. It returns the delta, or nil if no number grew, because n is 0 or the
// row's P or N is already 2^64-1. It panics for replica id 0.
//
// Only one running process may write a replica's row. If two add at the same time, a join takes the larger number, and one
// addition is lost.
func (c *Counter) Add(actor Actor, n int64) *Counter {
	row := c.Row(actor)
	return c.Join(CounterOp{N: n}.Effect(actor, &row))
}

// Row returns the row of a replica. It is zero if the replica has none.
func (c *Counter) Row(actor Actor) CounterRow {
	if c == nil {
		return CounterRow{}
	}
	if i, ok := c.find(actor); ok {
		return c.rows[i].CounterRow
	}

	return CounterRow{}
}

// Value returns the sum of all rows. It is exact while the true sum fits int64. Beyond that, it wraps around modulo
// 2^64, in the same way at every replica. O(1).
func (c *Counter) Value() int64 {
	if c == nil {
		return 0
	}
	return int64(c.sum)
}

// All yields each replica and its row, sorted by replica id. Do not change the counter during the iteration.
func (c *Counter) All() iter.Seq2[Actor, CounterRow] {
	return func(yield func(Actor, CounterRow) bool) {
		for _, r := range c.rowList() {
			if !yield(r.actor, r.CounterRow) {
				return
			}
		}
	}
}

// Size returns the number of rows.
func (c *Counter) Size() int {
	if c == nil {
		return 0
	}
	return len(c.rows)
}

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (c *Counter) EncodedSize() int { return len(c.Append(nil)) }

// IsEmpty implements Lattice. It reports whether nobody has added anything.
func (c *Counter) IsEmpty() bool { return c.Size() == 0 }

func (c *Counter) rowList() []counterRow {
	if c == nil {
		return nil
	}
	return c.rows
}

// Join implements Lattice. The returned delta has the numbers that grew. It costs O(k · log n) for k rows. A new replica also shifts the
// rows after it.
func (c *Counter) Join(delta *Counter) *Counter {
	if c == delta {
		return nil
	}

	var novelty *Counter
	for _, r := range delta.rowList() {
		grown := c.raise(r.actor, r.P, r.N)
		if grown == (CounterRow{}) {
			continue
		}

		if novelty == nil {
			novelty = &Counter{}
		}

		novelty.raise(r.actor, grown.P, grown.N)
	}

	return novelty
}

// LessOrEqual implements Lattice.
func (c *Counter) LessOrEqual(o *Counter) bool {
	for _, r := range c.rowList() {
		if otherRow := o.Row(r.actor); r.P > otherRow.P || r.N > otherRow.N {
			return false
		}
	}

	return true
}

// Equal implements Lattice.
func (c *Counter) Equal(o *Counter) bool { return slices.Equal(c.rowList(), o.rowList()) }

// Clone implements Lattice.
func (c *Counter) Clone() *Counter {
	if c == nil {
		return &Counter{}
	}
	return &Counter{rows: slices.Clone(c.rows), sum: c.sum}
}

// Hash implements Lattice. O(rows).
func (c *Counter) Hash() uint64 {
	var h uint64
	for _, r := range c.rowList() {
		h += Dot{r.actor, r.P}.hash() ^ Dot{r.actor, r.N}.hash()*3
	}
	return h
}

// Parts implements Lattice. It returns each row's P and N as a separate part.
func (c *Counter) Parts() []*Counter {
	var parts []*Counter
	for _, r := range c.rowList() {
		if r.P > 0 {
			p := &Counter{}
			p.raise(r.actor, r.P, 0)
			parts = append(parts, p)
		}

		if r.N > 0 {
			p := &Counter{}
			p.raise(r.actor, 0, r.N)
			parts = append(parts, p)
		}
	}

	return parts
}

// String prints the value and the number of rows.
func (c *Counter) String() string { return fmt.Sprintf("Counter(%d of %d rows)", c.Value(), c.Size()) }

// Append appends the canonical encoding, message Counter of crdt.proto.
func (c *Counter) Append(b []byte) []byte {
	b = appendVersion(b)
	for _, r := range c.rowList() {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(r.actor))
			b = appendUint(b, 2, r.P)
			return appendUint(b, 3, r.N)
		})
	}

	return b
}

// DecodeCounter decodes a counter from all of b. Invalid input returns a *DecodeError.
func DecodeCounter(b []byte) (*Counter, error) {
	c := &Counter{}
	r := reader{message: "Counter", b: b}
	r.version()

	var last Actor
	for r.repeated(2) {
		in := reader{message: "Counter.Row", b: r.bytes()}
		last = in.actor(last)
		row := in.counts()
		if row == (CounterRow{}) {
			in.fail("a row without counts")
		}

		r.inner(&in)
		if r.err == nil {
			c.rows = push(&r, c.rows, counterRow{last, row}, 4)
			c.sum += row.P - row.N
		}
	}

	return finished(&r, c)
}

// counts reads fields 2 and 3 as a row.
func (r *reader) counts() (row CounterRow) {
	for r.next() {
		switch r.num {
		case 2:
			row.P = r.uint()
		case 3:
			row.N = r.uint()
		}
	}

	return row
}

// Digest implements Lattice. It is the encoding of the rows: no shorter digest could identify them.
func (c *Counter) Digest() []byte { return c.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (c *Counter) Since(digest []byte) (*Counter, error) {
	return sinceEncoded(c, digest, DecodeCounter, "CounterDigest")
}

// CounterOp is an operation on a Counter that has not been assigned a row yet. A row holds totals and not differences, so if two
// deltas were made from the same row, the larger one would absorb the other. A transaction therefore records a CounterOp, and not
// a delta.
type CounterOp struct {
	// N is added; it may be negative.
	N int64
}

// Effect adds to the replica's own row, which its owner stores. It returns the delta, which is the number that grew, or nil if
// none did. It needs no other state. A number saturates at 2^64-1. A draft (a delta without a replica id yet) that goes further is
// refused; see [ErrOverflow]. It panics for replica id 0.
func (op CounterOp) Effect(actor Actor, row *CounterRow) *Counter {
	mustBeReplica(actor)
	if row.overflows(actor, rowOf(op.N)) {
		return new(Counter).Add(overflowActor, 1) // marks the draft as overflowed; see draft_overflow.go
	}

	before := *row
	delta := &Counter{}
	if op.N > 0 {
		row.P = addSaturated(row.P, uint64(op.N))
		delta.raise(actor, row.P, 0)
	} else if op.N < 0 {
		row.N = addSaturated(row.N, -uint64(op.N)) // also correct for math.MinInt64
		delta.raise(actor, 0, row.N)
	}

	if *row == before {
		return nil
	}

	return delta
}

func addSaturated(a, b uint64) uint64 {
	if a > math.MaxUint64-b {
		return math.MaxUint64
	}
	return a + b
}

// Append appends the encoding of op, message CounterOp of crdt.proto.
func (op CounterOp) Append(b []byte) []byte {
	return appendUint(appendVersion(b), 2, zigzag(op.N))
}

// DecodeCounterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeCounterOp(b []byte) (CounterOp, error) {
	n, err := decodeNumber("CounterOp", b)
	return CounterOp{N: unzigzag(n)}, err
}

// Append appends the encoding of the row, message CounterRow of crdt.proto.
func (row CounterRow) Append(b []byte) []byte {
	b = appendVersion(b)
	b = appendUint(b, 2, row.P)
	return appendUint(b, 3, row.N)
}

// DecodeCounterRow decodes a row from all of b. Invalid input returns a *DecodeError.
func DecodeCounterRow(b []byte) (CounterRow, error) {
	r := reader{message: "CounterRow", b: b}
	r.version()
	row := r.counts()
	return finished(&r, row)
}

func zigzag(v int64) uint64   { return uint64(v<<1) ^ uint64(v>>63) }
func unzigzag(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }
