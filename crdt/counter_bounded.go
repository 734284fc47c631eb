package crdt

import (
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// BoundedCounter is a counter that never falls below zero, although replicas decrement it without coordination. A replica's
// rights are the amount by which it may decrement. An increment gives rights to its replica, a decrement uses them up, and a
// transfer gives them to another replica. See Balegas, Serra, Duarte, Ferreira, Shapiro, Rodrigues, Preguiça, "Extending
// Eventually Consistent Cloud Databases for Enforcing Numeric Invariants" (SRDS 2015), section IV. For a lower bound other than
// zero, count the excess over the bound. For an upper bound, count the remainder.
//
// Each replica has a row: what it has incremented, what it has decremented, and what it has given to each other
// replica. These numbers only grow, and a join takes the larger ones. The counter stays at or above zero if
//
//   - each row has one running process as its owner, which has the complete row. An owner that has lost part of its row continues
//     under a new replica id, and the rights of the old id are lost;
//   - a decrement or a transfer is stored durably before it is announced.
//
// A replica that has received a decrement, but not the increments before it, reads as zero.
//
// The zero BoundedCounter is empty and ready for use, and nil reads as empty. It is not safe for concurrent use while it is being
// changed. Memory is 24 bytes for each number that is not zero.
type BoundedCounter struct {
	rows               countVector // sub is the actor itself for increments, 0 for decrements, or the receiver of a transfer
	incremented, spent uint128     // the sums of all increments, and of all decrements
}

// NoRights means that a replica does not have enough rights for a decrement or a transfer.
type NoRights struct {
	// Actor is the replica that has too few rights.
	Actor Actor
	// Have is how much the replica may decrement or transfer, and Want is the requested amount.
	Have, Want uint64
}

// Error says how many rights are lacking and what to do.
func (e *NoRights) Error() string {
	subject := fmt.Sprintf("replica %d", e.Actor)
	advice := fmt.Sprintf("have %d transferred by a replica that has more", e.Want-e.Have)
	if e.Actor == draftActor {
		subject = "this draft"
		advice = "the counter holds no more"
	}

	if e.Want > math.MaxInt64 {
		advice = "was that a negative amount, made unsigned?"
	}

	return fmt.Sprintf("crdt: bounded counter: %s has rights to %d and wants %d: %s", subject, e.Have, e.Want, advice)
}

// NewBoundedCounter returns a counter at zero, to which nobody has rights.
func NewBoundedCounter() *BoundedCounter { return &BoundedCounter{} }

func (c *BoundedCounter) rowList() countVector {
	if c == nil {
		return nil
	}
	return c.rows
}

// addToSums updates the sums when the number k grows.
func (c *BoundedCounter) addToSums(k countKey, increase uint64) {
	switch k.sub {
	case uint64(k.actor):
		c.incremented.add(increase)
	case 0:
		c.spent.add(increase)
	}
}

// Inc adds n, and gives the replica the rights to it. It returns the delta, or nil if n is 0. The sum of a replica's increments
// saturates at 2^64-1. A draft (a delta without a replica id yet) that goes further is refused; see [ErrOverflow]. It panics for
// replica id 0.
func (c *BoundedCounter) Inc(actor Actor, n uint64) *BoundedCounter {
	delta, _ := BoundedCounterOp{Inc: n}.Effect(actor, c) // only decrements and transfers are refused
	return delta
}

// Dec subtracts n, and uses up that much of the replica's rights. It returns the delta, or nil if n is 0. If the rights are
// insufficient, it returns *NoRights, and nothing has changed. It panics for replica id 0.
//
// Only the owner of the replica's row may call Dec, on a state that has all of that row. The owner must store the
// delta durably before it acts on the decrement.
func (c *BoundedCounter) Dec(actor Actor, n uint64) (*BoundedCounter, error) {
	return BoundedCounterOp{Dec: n}.Effect(actor, c)
}

// Transfer gives n of the rights of one replica to another. It returns the delta, or nil if n is 0 or both are the same replica.
// If the rights are insufficient, it returns *NoRights, and nothing has changed. It panics for replica id 0. The caller has the
// same obligations as a caller of Dec.
func (c *BoundedCounter) Transfer(from, to Actor, n uint64) (*BoundedCounter, error) {
	return BoundedCounterOp{Give: n, To: to}.Effect(from, c)
}

// Value returns the sum of increments minus the sum of decrements, or the largest uint64 if that is more. O(1).
func (c *BoundedCounter) Value() uint64 {
	if c == nil {
		return 0
	}
	return c.incremented.minus(c.spent)
}

// Spent returns the sum of all decrements, or the largest uint64 if that is more. It only grows. O(1).
func (c *BoundedCounter) Spent() uint64 {
	if c == nil {
		return 0
	}
	return c.spent.minus(uint128{})
}

// Rights returns how much a replica may decrement or transfer: what it incremented and received, minus what it decremented and
// gave. Only the replica itself knows the exact number; other replicas return the last value that they received. Replica id 0 has
// no rights. O(numbers).
//
// The replica id of NewDraft's minter has rights to the counter's whole value, so Dec works in a draft. Whether a replica's
// rights suffice is checked where the draft takes effect, which may then return *NoRights.
func (c *BoundedCounter) Rights(actor Actor) uint64 {
	switch actor {
	case 0:
		return 0
	case draftActor:
		return c.Value()
	}

	var in, out uint128
	for _, r := range c.rowList() {
		switch {
		case r.sub == uint64(actor): // its own increments, and transfers to it
			in.add(r.n)
		case r.actor == actor: // its decrements, and transfers from it
			out.add(r.n)
		}
	}

	return in.minus(out)
}

// All yields each replica that incremented, decremented, gave or received something, with its rights, sorted by replica id. Do
// not change the counter during the iteration. O(numbers · replicas).
func (c *BoundedCounter) All() iter.Seq2[Actor, uint64] {
	return func(yield func(Actor, uint64) bool) {
		var actors []Actor
		for _, r := range c.rowList() {
			actors = append(actors, r.actor)
			if r.sub != 0 {
				actors = append(actors, Actor(r.sub))
			}
		}

		slices.Sort(actors)
		for _, a := range slices.Compact(actors) {
			if !yield(a, c.Rights(a)) {
				return
			}
		}
	}
}

// Own returns the part of the state that decides a replica's rights: its row, and what others gave it. The owner of
// the row stores this part durably, and BoundedCounterOp.Effect needs it. O(numbers).
func (c *BoundedCounter) Own(actor Actor) *BoundedCounter {
	own := &BoundedCounter{}
	if actor == 0 {
		return own
	}

	for _, r := range c.rowList() {
		if r.actor == actor || r.sub == uint64(actor) {
			own.rows = append(own.rows, r)
			own.addToSums(r.countKey, r.n)
		}
	}

	return own
}

// Size returns how many of the counter's numbers are not zero.
func (c *BoundedCounter) Size() int { return len(c.rowList()) }

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (c *BoundedCounter) EncodedSize() int { return len(c.Append(nil)) }

// IsEmpty implements Lattice. It reports whether nobody has incremented, decremented or given anything.
func (c *BoundedCounter) IsEmpty() bool { return c.Size() == 0 }

// Join implements Lattice. The returned delta has the numbers that grew. It costs O(k · log n) for k numbers. A new number also shifts
// the numbers after it.
func (c *BoundedCounter) Join(delta *BoundedCounter) *BoundedCounter {
	if delta.IsEmpty() || c == delta {
		return nil
	}
	return boundedOf(c.rows.join(delta.rows, c.addToSums))
}

func boundedOf(rows countVector) *BoundedCounter {
	if len(rows) == 0 {
		return nil
	}

	c := &BoundedCounter{rows: rows}
	for _, r := range rows {
		c.addToSums(r.countKey, r.n)
	}

	return c
}

// LessOrEqual implements Lattice.
func (c *BoundedCounter) LessOrEqual(o *BoundedCounter) bool {
	return c.rowList().lessOrEqual(o.rowList())
}

// Equal implements Lattice.
func (c *BoundedCounter) Equal(o *BoundedCounter) bool { return slices.Equal(c.rowList(), o.rowList()) }

// Clone implements Lattice.
func (c *BoundedCounter) Clone() *BoundedCounter {
	if c == nil {
		return &BoundedCounter{}
	}
	return &BoundedCounter{rows: slices.Clone(c.rows), incremented: c.incremented, spent: c.spent}
}

// Hash implements Lattice. O(numbers).
func (c *BoundedCounter) Hash() uint64 { return c.rowList().hash() }

// Parts implements Lattice. It returns each number as a separate part.
func (c *BoundedCounter) Parts() []*BoundedCounter {
	var parts []*BoundedCounter
	for _, r := range c.rowList() {
		parts = append(parts, boundedOf(countVector{r}))
	}
	return parts
}

// String prints the value and the number of rows.
func (c *BoundedCounter) String() string {
	return fmt.Sprintf("BoundedCounter(%d of %d rows)", c.Value(), c.rowList().numActors())
}

// MarshalJSON writes the value and each replica's rights. The output is for display only, and cannot be decoded.
func (c *BoundedCounter) MarshalJSON() ([]byte, error) {
	rights := map[Actor]uint64{}
	for a, n := range c.All() {
		rights[a] = n
	}

	return json.Marshal(struct {
		Value  uint64           `json:"value"`
		Rights map[Actor]uint64 `json:"rights"`
	}{c.Value(), rights})
}

// Append appends the canonical encoding, message BoundedCounter of crdt.proto.
func (c *BoundedCounter) Append(b []byte) []byte {
	b = appendVersion(b)
	c.rowList().eachActor(func(a Actor, row countVector) bool {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(a))
			b = appendUint(b, 2, row.get(countKey{a, uint64(a)}))
			b = appendUint(b, 3, row.get(countKey{a, 0}))
			for _, r := range row {
				if r.sub != 0 && r.sub != uint64(a) {
					b = appendNested(b, 4, func(b []byte) []byte {
						return appendUint(appendUint(b, 1, r.sub), 2, r.n)
					})
				}
			}

			return b
		})

		return true
	})

	return b
}

// DecodeBoundedCounter decodes a counter from all of b. Invalid input returns a *DecodeError. It does not check whether the rows
// are true: an untrusted writer can claim to have incremented.
func DecodeBoundedCounter(b []byte) (*BoundedCounter, error) {
	c := &BoundedCounter{}
	r := reader{message: "BoundedCounter", b: b}
	r.version()

	var last Actor
	for r.repeated(2) {
		in := reader{message: "BoundedCounter.Row", b: r.bytes()}
		last = in.actor(last)
		row := in.boundedRow(last)
		r.inner(&in)

		if len(c.rows)+len(row) > max(cap(c.rows), shortListLength) {
			c.rows = slices.Grow(c.rows, len(row)+r.countAhead(func(row []byte) int { return countVarints(row)/2 - 1 }))
		}

		for _, a := range row {
			c.rows = append(c.rows, a)
			c.addToSums(a.countKey, a.n)
		}
	}

	return finished(&r, c)
}

// boundedRow reads fields 2 to 4 as the row of an actor. The encoding and its error messages call a transfer a gift.
func (r *reader) boundedRow(a Actor) (row countVector) {
	var receiver Actor
	for r.next(4) {
		k := countKey{actor: a}
		var n uint64
		switch r.num {
		case 2:
			k.sub = uint64(a)
			n = r.uint()
		case 3:
			n = r.uint()
		case 4:
			in := reader{message: "BoundedCounter.Row.Gift", b: r.bytes()}
			receiver = in.actor(receiver)
			k.sub = uint64(receiver)

			if receiver == a {
				in.fail("replica %d gives to itself", a)
			}

			for in.optional(2) {
				n = in.uint()
			}

			if n == 0 {
				in.fail("nothing is given")
			}

			r.inner(&in)
		default:
			r.unknown()
		}

		if r.err == nil {
			row = push(r, row, countEntry{k, n}, 4)
		}
	}

	if len(row) == 0 {
		r.fail("a row without counts")
	}

	order.By(row, func(a, b countEntry) int { return a.compare(b.countKey) })
	return row
}

// Digest implements Lattice. It is the encoding of the rows: no shorter digest could identify them.
func (c *BoundedCounter) Digest() []byte { return c.Append(nil) }

// Since implements Lattice; the returned delta is minimal.
func (c *BoundedCounter) Since(digest []byte) (*BoundedCounter, error) {
	return sinceEncoded(c, digest, DecodeBoundedCounter, "BoundedCounterDigest")
}

// BoundedCounterOp is an operation on a BoundedCounter that has not been assigned a row yet. A transaction records it; see
// CounterOp. It first adds Inc, then subtracts Dec, then gives Give to To. Either all of this happens, or nothing. The type
// allows no negative amounts.
type BoundedCounterOp struct {
	Inc, Dec, Give uint64
	// To is the replica that receives Give. It has no meaning if Give is 0.
	To Actor
}

// Effect carries out op with the rights that the replica has in own. It changes own, and returns the delta, or nil if nothing
// changed. own is a whole counter, or the part of it that Own returns. If the rights are insufficient, Effect returns *NoRights,
// and own is as it was. It panics for replica id 0, also as To.
func (op BoundedCounterOp) Effect(actor Actor, own *BoundedCounter) (*BoundedCounter, error) {
	mustBeReplica(actor)
	if op.Give > 0 {
		mustBeReplica(op.To)
	}

	self := countKey{actor, uint64(actor)}
	spent := countKey{actor, 0}
	transferKey := countKey{actor, uint64(op.To)}
	rows := own.rowList()
	if (CounterRow{P: rows.get(self)}).overflows(actor, CounterRow{P: op.Inc}) {
		return own.Inc(overflowActor, 1), nil // marks the draft as overflowed; see draft_overflow.go
	}

	incremented := addSaturated(rows.get(self), op.Inc)
	available := addSaturated(own.Rights(actor), incremented-rows.get(self))
	if op.Dec > 0 { // neither the sum of decrements nor, below, the sum of transfers may overflow
		available = min(available, math.MaxUint64-rows.get(spent))
	}
	if op.Give > 0 && op.To != actor {
		available = min(available, math.MaxUint64-rows.get(transferKey))
	}

	if op.Dec > available || op.Give > available-op.Dec {
		if actor == draftActor && own.Rights(overflowActor) > 0 {
			return nil, ErrOverflow // the draft has overflowed before, so its rights are too low
		}
		return nil, &NoRights{Actor: actor, Have: available, Want: addSaturated(op.Dec, op.Give)}
	}

	var delta countVector
	delta.raise(self, incremented)
	delta.raise(spent, rows.get(spent)+op.Dec)

	if op.Give > 0 && op.To != actor {
		delta.raise(transferKey, rows.get(transferKey)+op.Give)
	}

	return own.Join(&BoundedCounter{rows: delta}), nil
}

// Append appends the encoding of op, message BoundedCounterOp of crdt.proto.
func (op BoundedCounterOp) Append(b []byte) []byte {
	b = appendVersion(b)
	b = appendUint(b, 2, op.Inc)
	b = appendUint(b, 3, op.Dec)
	if op.Give == 0 {
		return b
	}

	return appendUint(appendUint(b, 4, op.Give), 5, uint64(op.To))
}

// DecodeBoundedCounterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeBoundedCounterOp(b []byte) (BoundedCounterOp, error) {
	var op BoundedCounterOp
	r := reader{message: "BoundedCounterOp", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			op.Inc = r.uint()
		case 3:
			op.Dec = r.uint()
		case 4:
			op.Give = r.uint()
		case 5:
			op.To = Actor(r.uint())
		}
	}

	if r.err == nil && (op.Give == 0) != (op.To == 0) {
		r.fail("a gift needs an amount and whom it goes to")
	}

	return finished(&r, op)
}
