package commit

import (
	"fmt"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Opening is one life of a device's store, from when it is opened. Two copies of a store share no opening from then on.
type Opening struct {
	Name   crdt.Actor // random; see crdt.FirstOpening
	Device uint64     // random, and kept by the store
	// Born is the device's clock, in nanoseconds since 1970. It grows from one opening of a store to the next.
	Born int64
}

// Sequence names the changes that one opening has made to one variable. They take effect in order, once.
type Sequence struct {
	Opening  crdt.Actor
	Variable wire.ID
}

// Change is a prepared operation that a device has made. It never changes.
type Change struct {
	Opening  Opening
	Variable wire.ID
	Number   uint64 // in its sequence, from 1
	// Its dots, under the name of the opening, are those after After, up to Last.
	After, Last uint64
	// Previous is the Sum of the change before it, and Sum a hash of both. They tell two changes of one name apart, which
	// a machine makes that was cloned while it ran.
	Previous, Sum uint32
	Op            []byte

	// Refusal is set by the silo, in place of Op, if the change may not take effect.
	Refusal Cause
	Reason  string
}

// Sequence returns the sequence that c is in.
func (c *Change) Sequence() Sequence { return Sequence{c.Opening.Name, c.Variable} }

// Seal sets Sum.
func (c *Change) Seal() { c.Sum = uint32(xxh3.HashSeed(c.Op, uint64(c.Previous))) }

// Size is the most bytes that the change's encoding takes.
func (c *Change) Size() int {
	return 96 + len(c.Variable.Kind()) + len(c.Variable.Key()) + len(c.Op) + len(c.Reason)
}

// AppendChanges appends changes as fields with that number. Each leaves out an opening and a variable that are those of the
// one before it:
//
//	1 opening  2 device  3 born  4 kind  5 key  6 number  7 after  8 dots  9 previous  10 sum  11 op  12 refusal  13 reason
func AppendChanges(b []byte, n protowire.Number, changes []Change) []byte {
	var last Change
	for _, c := range changes {
		b = wire.AppendElement(b, n, c, func(b []byte, c Change) []byte {
			if c.Opening != last.Opening {
				b = appendNum(appendNum(appendNum(b, 1, uint64(c.Opening.Name)), 2, c.Opening.Device), 3, uint64(c.Opening.Born))
			}
			if c.Variable != last.Variable {
				b = appendBytes(appendBytes(b, 4, []byte(c.Variable.Kind())), 5, []byte(c.Variable.Key()))
			}
			b = appendNum(appendNum(appendNum(b, 6, c.Number), 7, c.After), 8, c.Last-c.After)
			b = appendBytes(appendNum(appendNum(b, 9, uint64(c.Previous)), 10, uint64(c.Sum)), 11, c.Op)
			return appendBytes(appendNum(b, 12, uint64(c.Refusal)), 13, []byte(c.Reason))
		})
		last = c
	}
	return b
}

// maxDots keeps sums of counters from overflowing.
const maxDots = 1 << 60

// DecodeChange reads one field of [AppendChanges], and appends it to those before it. Op shares b's memory.
func DecodeChange(changes []Change, b []byte) ([]Change, error) {
	var c Change
	if n := len(changes); n > 0 {
		c.Opening, c.Variable = changes[n-1].Opening, changes[n-1].Variable
	}
	var dots uint64
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			c.Opening = Opening{Name: crdt.Actor(f.num)}
		case 2:
			c.Opening.Device = f.num
		case 3:
			c.Opening.Born = int64(f.num)
		case 4:
			c.Variable = wire.NewID(string(f.bytes), "")
		case 5:
			c.Variable = wire.NewID(c.Variable.Kind(), string(f.bytes))
		case 6:
			c.Number = f.num
		case 7:
			c.After = f.num
		case 8:
			dots = f.num
		case 9:
			c.Previous, err = f.uint32()
		case 10:
			c.Sum, err = f.uint32()
		case 11:
			c.Op = f.bytes
		case 12:
			c.Refusal, err = f.cause()
		case 13:
			c.Reason = string(f.bytes)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	if err == nil && (!c.Opening.Name.IsOpening() || c.Opening.Born <= 0 || c.Variable.Kind() == "" || c.Number == 0 || max(c.Number, c.After, dots) > maxDots) {
		err = fmt.Errorf("%w: a change without a name", errMalformed)
	}
	c.Last = c.After + dots
	return append(meter.Grow(b, changes, 1), c), err
}

// HandIn applies the changes of devices that were not applied before, in their order. It is answered Done, with a [Handed] as
// the reply. It is a form that builds know whose [view.Format] is 4.
type HandIn struct {
	// Owner is the principal of the devices. One principal cannot affect the sequences of another.
	Owner Owner
	// Now is the silo's clock, in nanoseconds since 1970.
	Now int64
	// Device is who hands in. It has the answers to all changes of its openings that were born before Open.
	Device uint64
	Open   int64
	// Shared says that peers may have seen these changes, and made others that refer to them.
	Shared  bool
	Changes []Change
}

func (HandIn) tag() protowire.Number { return tagHandIn }

// Append appends the encoding:
//
//	1 owner  2 now  3 device  4 open  5 shared  6 changes, repeated
func (h HandIn) Append(b []byte) []byte {
	b = appendNum(appendNum(appendNum(h.Owner.append(b, 1), 2, uint64(h.Now)), 3, h.Device), 4, uint64(h.Open))
	return AppendChanges(appendNum(b, 5, protowire.EncodeBool(h.Shared)), 6, h.Changes)
}

func (h HandIn) body(b []byte) []byte { return h.Append(b) }

// DecodeHandIn is the inverse of [HandIn.Append]. What it returns shares b's memory.
func DecodeHandIn(b []byte) (h HandIn, err error) {
	err = eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			err = h.Owner.decode(f)
		case 2:
			h.Now = int64(f.num)
		case 3:
			h.Device = f.num
		case 4:
			h.Open = int64(f.num)
		case 5:
			h.Shared = f.num != 0
		case 6:
			h.Changes, err = DecodeChange(h.Changes, f.bytes)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	return h, err
}
