package crdt

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// ResetCounter is a counter that goes up and down and can be reset. A reset removes what it has observed. Additions that it has
// not observed are kept. It records how much it has observed of each replica, so a reset and an addition at the same time
// commute; see Baquero, Almeida, Lerche, "The problem with embedded CRDT counters and a solution" (PaPoC 2016), which has values
// by dot where this type has sums by replica. If a join only took the larger rows, a counter that was reset would look like one
// that has not received the additions yet, and additions would be lost.
//
// Each replica has a row as in Counter, and a second one with what resets have observed of it. A join takes the larger
// numbers of both.
//
// The zero ResetCounter is empty and ready for use, and nil reads as empty. It is not safe for concurrent use while it is being
// changed. Memory is 24 bytes for each number, up to four for each replica. A reset does not free it.
type ResetCounter struct {
	rows countVector // countKey.sub is one of the four constants below
}

const (
	totalP    = iota // added
	totalN           // subtracted
	observedP        // the part of the additions that resets have observed
	observedN        // the part of the subtractions that resets have observed
)

// ObservedRow holds the amounts of one replica that a reset has observed.
type ObservedRow struct {
	Actor Actor
	CounterRow
}

// NewResetCounter returns a counter at zero.
func NewResetCounter() *ResetCounter { return &ResetCounter{} }

func (c *ResetCounter) rowList() countVector {
	if c == nil {
		return nil
	}
	return c.rows
}

// Add adds n, which may be negative, to the replica's row. It returns the delta, or nil if that changes nothing. It panics for
// replica id 0.
//
// Only one running process may write a replica's row. If two add at the same time, a join takes the larger number, and one
// addition is lost.
func (c *ResetCounter) Add(actor Actor, n int64) *ResetCounter {
	row := c.Row(actor)
	return c.Join(ResetCounterOp{N: n}.Effect(actor, &row))
}

// Reset removes all additions that the state has received. It returns the delta, or nil if there were none.
func (c *ResetCounter) Reset() *ResetCounter {
	return c.Join(c.Prepare(ResetCounterOp{Reset: true}).Effect(0, nil))
}

// Row returns what a replica has added and subtracted, as far as the state knows, or zero if nothing. It includes what was reset
// since, even if the state has received only the reset. The next addition goes on top of it.
func (c *ResetCounter) Row(actor Actor) CounterRow {
	total, observed := rowsOf(c.rowList().ofActor(actor))
	return CounterRow{P: max(total.P, observed.P), N: max(total.N, observed.N)}
}

// rowsOf splits the numbers of one actor into what it has added, and what resets have observed of that.
func rowsOf(t countVector) (total, observed CounterRow) {
	for _, a := range t {
		switch a.sub {
		case totalP:
			total.P = a.n
		case totalN:
			total.N = a.n
		case observedP:
			observed.P = a.n
		case observedN:
			observed.N = a.n
		}
	}

	return total, observed
}

// All yields each replica with additions that no reset has observed, and their amounts, sorted by replica id. Do not change the
// counter during the iteration.
func (c *ResetCounter) All() iter.Seq2[Actor, CounterRow] {
	return func(yield func(Actor, CounterRow) bool) {
		c.rowList().eachActor(func(a Actor, t countVector) bool {
			total, observed := rowsOf(t)
			remaining := CounterRow{P: total.P - min(total.P, observed.P), N: total.N - min(total.N, observed.N)}
			return remaining == (CounterRow{}) || yield(a, remaining)
		})
	}
}

// Value returns the sum of everything that no reset has observed. It is exact while the true sum fits int64. Beyond
// that, it wraps around modulo 2^64, in the same way at every replica. O(replicas).
func (c *ResetCounter) Value() int64 {
	var sum uint64
	for _, remaining := range c.All() {
		sum += remaining.P - remaining.N
	}
	return int64(sum)
}

// Size returns how many of the counter's numbers are not zero.
func (c *ResetCounter) Size() int { return len(c.rowList()) }

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (c *ResetCounter) EncodedSize() int { return len(c.Append(nil)) }

// IsEmpty implements Lattice. It reports whether nobody has added anything, ever.
func (c *ResetCounter) IsEmpty() bool { return c.Size() == 0 }

// Join implements Lattice. The returned delta has the numbers that grew. It costs O(k · log n) for k numbers. A new number also shifts
// the numbers after it.
func (c *ResetCounter) Join(delta *ResetCounter) *ResetCounter {
	if delta.IsEmpty() || c == delta {
		return nil
	}

	novelty := c.rows.join(delta.rows, nil)
	if novelty == nil {
		return nil
	}

	return &ResetCounter{rows: novelty}
}

// LessOrEqual implements Lattice.
func (c *ResetCounter) LessOrEqual(o *ResetCounter) bool { return c.rowList().lessOrEqual(o.rowList()) }

// Equal implements Lattice.
func (c *ResetCounter) Equal(o *ResetCounter) bool { return slices.Equal(c.rowList(), o.rowList()) }

// Clone implements Lattice.
func (c *ResetCounter) Clone() *ResetCounter { return &ResetCounter{rows: slices.Clone(c.rowList())} }

// Hash implements Lattice. O(numbers).
func (c *ResetCounter) Hash() uint64 { return c.rowList().hash() }

// Parts implements Lattice. It returns each number as a separate part.
func (c *ResetCounter) Parts() []*ResetCounter {
	var parts []*ResetCounter
	for _, r := range c.rowList() {
		parts = append(parts, &ResetCounter{rows: countVector{r}})
	}
	return parts
}

// String prints the value and the number of rows.
func (c *ResetCounter) String() string {
	return fmt.Sprintf("ResetCounter(%d of %d rows)", c.Value(), c.rowList().numActors())
}

// MarshalJSON writes the value. The output is for display only, and cannot be decoded.
func (c *ResetCounter) MarshalJSON() ([]byte, error) { return json.Marshal(c.Value()) }

// Append appends the canonical encoding, message ResetCounter of crdt.proto.
func (c *ResetCounter) Append(b []byte) []byte {
	b = appendVersion(b)
	c.rowList().eachActor(func(a Actor, t countVector) bool {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(a))
			for _, r := range t {
				b = appendUint(b, 2+protowire.Number(r.sub), r.n)
			}
			return b
		})

		return true
	})

	return b
}

// DecodeResetCounter decodes a counter from all of b. Invalid input returns a *DecodeError.
func DecodeResetCounter(b []byte) (*ResetCounter, error) {
	c := &ResetCounter{}
	r := reader{message: "ResetCounter", b: b}
	r.version()

	var last Actor
	for r.repeated(2) {
		in := reader{message: "ResetCounter.Row", b: r.bytes()}
		last = in.actor(last)
		before := len(c.rows)

		for in.next() {
			if in.num < 2 || in.num > 2+observedN {
				in.unknown()
				break
			}

			if n := in.uint(); in.err == nil {
				c.rows = ensureCapacity(&r, c.rows, func() int {
					return countVarints(in.b[in.off:])/2 + r.countAhead(func(row []byte) int { return countVarints(row)/2 - 1 })
				})
				c.rows = append(c.rows, countEntry{countKey{last, uint64(in.num) - 2}, n})
			}
		}

		if len(c.rows) == before {
			in.fail("a row without counts")
		}

		r.inner(&in)
	}

	return finished(&r, c)
}

// Digest implements Lattice. It is the encoding of the rows: no shorter digest could identify them.
func (c *ResetCounter) Digest() []byte { return c.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (c *ResetCounter) Since(digest []byte) (*ResetCounter, error) {
	return sinceEncoded(c, digest, DecodeResetCounter, "ResetCounterDigest")
}

// ResetCounterOp is an operation on a ResetCounter that has not been assigned a row yet. A transaction records it; see CounterOp.
// The reset comes first, so it does not remove N.
type ResetCounterOp struct {
	// Reset reports whether the operation removes what was observed.
	Reset bool
	// N is added; it may be negative.
	N int64
	// Observed is what a reset removes: the rows of the state where the operation was prepared, by replica id.
	// ResetCounter.Prepare fills it.
	Observed []ObservedRow
}

// Prepare returns op with a new Observed: what the state holds, if op resets.
func (c *ResetCounter) Prepare(op ResetCounterOp) ResetCounterOp {
	op.Observed = nil
	if op.Reset {
		for a, remaining := range c.All() { // record the whole number, not only its remainder, because joins take the larger number
			row := c.Row(a)
			if remaining.P == 0 {
				row.P = 0
			}
			if remaining.N == 0 {
				row.N = 0
			}

			op.Observed = append(op.Observed, ObservedRow{a, row})
		}
	}

	return op
}

// Effect adds to the replica's own row, which its owner stores. It returns the delta, or nil if nothing changed. It needs no
// other state, and a reset alone needs neither replica nor row. A number saturates at 2^64-1. A draft (a delta without a replica id
// yet) that goes further is refused; see [ErrOverflow]. Adding as replica id 0 panics.
//
// Effect does not check Observed. If you accept operations from untrusted writers, check that they may reset.
func (op ResetCounterOp) Effect(actor Actor, row *CounterRow) *ResetCounter {
	if op.N != 0 && row.overflows(actor, rowOf(op.N)) {
		return new(ResetCounter).Add(overflowActor, 1) // marks the draft as overflowed; see draft_overflow.go
	}

	delta := &ResetCounter{}
	if op.Reset {
		for _, o := range op.Observed {
			delta.rows.raise(countKey{o.Actor, observedP}, o.P)
			delta.rows.raise(countKey{o.Actor, observedN}, o.N)
		}
	}

	if op.N != 0 {
		mustBeReplica(actor)
		before := *row
		if op.N > 0 {
			row.P = addSaturated(row.P, uint64(op.N))
		} else {
			row.N = addSaturated(row.N, -uint64(op.N)) // also correct for math.MinInt64
		}

		if row.P > before.P {
			delta.rows.raise(countKey{actor, totalP}, row.P)
		}
		if row.N > before.N {
			delta.rows.raise(countKey{actor, totalN}, row.N)
		}
	}

	if len(delta.rows) == 0 {
		return nil
	}

	return delta
}

// Append appends the encoding of op, message ResetCounterOp of crdt.proto. It leaves out Observed if op does not
// reset.
func (op ResetCounterOp) Append(b []byte) []byte {
	b = appendVersion(b)
	b = appendUint(b, 2, uint64(boolInt(op.Reset)))
	b = appendUint(b, 3, zigzag(op.N))
	if !op.Reset {
		return b
	}

	for _, o := range op.Observed {
		b = appendNested(b, 4, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(o.Actor))
			b = appendUint(b, 2, o.P)
			return appendUint(b, 3, o.N)
		})
	}

	return b
}

// DecodeResetCounterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeResetCounterOp(b []byte) (ResetCounterOp, error) {
	var op ResetCounterOp
	r := reader{message: "ResetCounterOp", b: b}
	r.version()

	var last Actor
	for r.next(4) {
		switch r.num {
		case 2:
			op.Reset = true
			if r.uint() != 1 {
				r.fail("field 2 is neither false nor true")
			}
		case 3:
			op.N = unzigzag(r.uint())
		case 4:
			in := reader{message: "ResetCounterOp.Row", b: r.bytes()}
			last = in.actor(last)
			row := in.counts()
			if row == (CounterRow{}) {
				in.fail("a row without counts")
			}

			r.inner(&in)
			if !op.Reset {
				r.fail("something observed and no reset")
			}

			op.Observed = push(&r, op.Observed, ObservedRow{last, row}, 4)
		}
	}

	return finished(&r, op)
}
