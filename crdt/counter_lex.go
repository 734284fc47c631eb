package crdt

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"slices"
)

// LexRow holds one replica's net sum V, and an Epoch that counts its decrements. Rows are ordered by Epoch, then V: an increment
// raises V, and a decrement raises Epoch and may then lower V. The owner of the replica id stores the row durably, like the
// counter of a Minter. If the row is lost, the owner continues under a new id.
type LexRow struct {
	Epoch uint64
	V     int64
}

func (r LexRow) compare(o LexRow) int {
	if c := cmp.Compare(r.Epoch, o.Epoch); c != 0 {
		return c
	}
	return cmp.Compare(r.V, o.V)
}

type lexRow struct {
	actor Actor
	LexRow
}

// LexCounter is a counter that goes up and down. It has a lexicographic pair for each replica; see Almeida, Shoker, Baquero,
// "Delta State Replicated Data Types" (2018), the lexicographic counter among the types with replica ids. A Counter keeps the
// sums of increments and of decrements, and a LexCounter keeps the net sum. So the encoding of its rows stays short if large
// amounts are added and subtracted again, and such changes never saturate a row.
//
// The zero LexCounter is empty and ready for use, and nil reads as empty. It is not safe for concurrent use while it is being
// changed. Memory is 24 bytes for each replica.
type LexCounter struct {
	rows []lexRow // sorted by actor, none zero
	sum  uint64   // of V, modulo 2^64
}

// NewLexCounter returns a counter at zero.
func NewLexCounter() *LexCounter { return &LexCounter{} }

func (c *LexCounter) rowList() []lexRow {
	if c == nil {
		return nil
	}
	return c.rows
}

func (c *LexCounter) find(a Actor) (int, bool) {
	return slices.BinarySearchFunc(c.rowList(), a, func(r lexRow, a Actor) int { return cmp.Compare(r.actor, a) })
}

// raise makes the row at least r and reports whether it grew.
func (c *LexCounter) raise(a Actor, r LexRow) bool {
	i, ok := c.find(a)
	if !ok {
		if r == (LexRow{}) {
			return false
		}
		c.rows = slices.Insert(c.rows, i, lexRow{actor: a})
	}

	row := &c.rows[i]
	if r.compare(row.LexRow) <= 0 {
		return false
	}

	c.sum += uint64(r.V) - uint64(row.V)
	row.LexRow = r
	return true
}

// Add adds n, which may be negative, to the replica's row. It returns the delta, or nil if that changes nothing. It panics for
// replica id 0.
//
// Only one running process may write a replica's row. If two add at the same time, one addition is lost.
func (c *LexCounter) Add(actor Actor, n int64) *LexCounter {
	row := c.Row(actor)
	return c.Join(LexCounterOp{N: n}.Effect(actor, &row))
}

// Row returns the row of a replica. It is zero if the replica has none.
func (c *LexCounter) Row(actor Actor) LexRow {
	if i, ok := c.find(actor); ok {
		return c.rows[i].LexRow
	}
	return LexRow{}
}

// Value returns the sum of all rows. It is exact while the true sum fits int64. Beyond that, it wraps around modulo
// 2^64, in the same way at every replica. O(1).
func (c *LexCounter) Value() int64 {
	if c == nil {
		return 0
	}
	return int64(c.sum)
}

// All yields each replica and its row, sorted by replica id. Do not change the counter during the iteration.
func (c *LexCounter) All() iter.Seq2[Actor, LexRow] {
	return func(yield func(Actor, LexRow) bool) {
		for _, r := range c.rowList() {
			if !yield(r.actor, r.LexRow) {
				return
			}
		}
	}
}

// Size returns the number of rows.
func (c *LexCounter) Size() int { return len(c.rowList()) }

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (c *LexCounter) EncodedSize() int { return len(c.Append(nil)) }

// IsEmpty implements Lattice. It reports whether nobody has added anything.
func (c *LexCounter) IsEmpty() bool { return c.Size() == 0 }

// Join implements Lattice. The returned delta has the rows that grew. It costs O(k · log n) for k rows. A new replica also shifts the
// rows after it.
func (c *LexCounter) Join(delta *LexCounter) *LexCounter {
	var novelty *LexCounter
	for _, r := range delta.rowList() {
		if !c.raise(r.actor, r.LexRow) {
			continue
		}

		if novelty == nil {
			novelty = &LexCounter{}
		}

		novelty.raise(r.actor, r.LexRow)
	}

	return novelty
}

// LessOrEqual implements Lattice.
func (c *LexCounter) LessOrEqual(o *LexCounter) bool {
	for _, r := range c.rowList() {
		if r.compare(o.Row(r.actor)) > 0 {
			return false
		}
	}

	return true
}

// Equal implements Lattice.
func (c *LexCounter) Equal(o *LexCounter) bool { return slices.Equal(c.rowList(), o.rowList()) }

// Clone implements Lattice.
func (c *LexCounter) Clone() *LexCounter {
	if c == nil {
		return &LexCounter{}
	}
	return &LexCounter{rows: slices.Clone(c.rows), sum: c.sum}
}

// Hash implements Lattice. O(rows).
func (c *LexCounter) Hash() uint64 {
	var h uint64
	for _, r := range c.rowList() {
		h += Dot{Actor(Dot{r.actor, r.Epoch}.hash()), uint64(r.V)}.hash()
	}
	return h
}

// Parts implements Lattice. It returns each row as a separate part.
func (c *LexCounter) Parts() []*LexCounter {
	var parts []*LexCounter
	for _, r := range c.rowList() {
		parts = append(parts, &LexCounter{rows: []lexRow{r}, sum: uint64(r.V)})
	}
	return parts
}

// String prints the value and the number of rows.
func (c *LexCounter) String() string {
	return fmt.Sprintf("LexCounter(%d of %d rows)", c.Value(), c.Size())
}

// MarshalJSON writes the value. The output is for display only, and cannot be decoded.
func (c *LexCounter) MarshalJSON() ([]byte, error) { return json.Marshal(c.Value()) }

// Append appends the canonical encoding, message LexCounter of crdt.proto.
func (c *LexCounter) Append(b []byte) []byte {
	b = appendVersion(b)
	for _, r := range c.rowList() {
		b = appendNested(b, 2, func(b []byte) []byte {
			return r.LexRow.append(appendUint(b, 1, uint64(r.actor)))
		})
	}

	return b
}

func (r LexRow) append(b []byte) []byte {
	return appendUint(appendUint(b, 2, r.Epoch), 3, zigzag(r.V))
}

// DecodeLexCounter decodes a counter from all of b. Invalid input returns a *DecodeError.
func DecodeLexCounter(b []byte) (*LexCounter, error) {
	c := &LexCounter{}
	r := reader{message: "LexCounter", b: b}
	r.version()

	var last Actor
	for r.repeated(2) {
		in := reader{message: "LexCounter.Row", b: r.bytes()}
		last = in.actor(last)
		row := in.lexRow()
		if row == (LexRow{}) {
			in.fail("a row without counts")
		}

		r.inner(&in)
		if r.err == nil {
			c.rows = push(&r, c.rows, lexRow{last, row}, 4)
			c.sum += uint64(row.V)
		}
	}

	return finished(&r, c)
}

// lexRow reads fields 2 and 3 as a row. It rejects a row that LexRow.compare orders below the zero LexRow.
func (r *reader) lexRow() (row LexRow) {
	for r.next() {
		switch r.num {
		case 2:
			row.Epoch = r.uint()
		case 3:
			row.V = unzigzag(r.uint())
		}
	}

	if row.Epoch == 0 && row.V < 0 {
		r.fail("a negative row in epoch 0")
	}

	return row
}

// Digest implements Lattice. It is the encoding of the rows: no shorter digest could identify them.
func (c *LexCounter) Digest() []byte { return c.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (c *LexCounter) Since(digest []byte) (*LexCounter, error) {
	return sinceEncoded(c, digest, DecodeLexCounter, "LexCounterDigest")
}

// LexCounterOp is an operation on a LexCounter that has not been assigned a row yet. A transaction records it; see CounterOp.
type LexCounterOp struct {
	// N is added; it may be negative.
	N int64
}

// Effect adds to the replica's own row, which its owner stores. It returns the delta, or nil if nothing changed. It needs no
// other state. A row saturates at the limits of int64. A draft (a delta without a replica id yet) that goes further is refused; see
// [ErrOverflow]. It panics for replica id 0, and so does a decrement after 2^64-1 decrements.
func (op LexCounterOp) Effect(actor Actor, row *LexRow) *LexCounter {
	mustBeReplica(actor)
	next := *row
	switch {
	case op.N > 0:
		next.V += min(op.N, math.MaxInt64-max(next.V, 0)) // adding to a negative value cannot overflow
	case op.N < 0:
		if next.Epoch == math.MaxUint64 {
			panic(fmt.Sprintf("crdt: replica id %d has no epochs left: continue under a new one", actor))
		}
		next.Epoch++
		next.V += max(op.N, math.MinInt64-min(next.V, 0))
	}

	if actor == draftActor && next.V != row.V+op.N {
		return new(LexCounter).Add(overflowActor, 1) // marks the draft as overflowed; see draft_overflow.go
	}
	if next == *row {
		return nil
	}

	*row = next
	return &LexCounter{rows: []lexRow{{actor, next}}, sum: uint64(next.V)}
}

// Append appends the encoding of op, message LexCounterOp of crdt.proto.
func (op LexCounterOp) Append(b []byte) []byte { return appendUint(appendVersion(b), 2, zigzag(op.N)) }

// DecodeLexCounterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeLexCounterOp(b []byte) (LexCounterOp, error) {
	n, err := decodeNumber("LexCounterOp", b)
	return LexCounterOp{N: unzigzag(n)}, err
}

// Append appends the encoding of the row, message LexRow of crdt.proto.
func (r LexRow) Append(b []byte) []byte { return r.append(appendVersion(b)) }

// DecodeLexRow decodes a row from all of b. Invalid input returns a *DecodeError.
func DecodeLexRow(b []byte) (LexRow, error) {
	r := reader{message: "LexRow", b: b}
	r.version()
	row := r.lexRow()
	return finished(&r, row)
}
