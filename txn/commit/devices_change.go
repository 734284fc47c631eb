package commit

import (
	"fmt"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the changes that a device pushes, and their encoding. Devices create the changes, and a silo appends them to
// ledger 0 as a HandIn. devices_push.go applies that command, and devices_receipt.go defines the answer.

// Opening is one incarnation of a device: the time from one opening of its database to the next. Two copies of a database never
// share an incarnation that began after the copy was made.
type Opening struct {
	Name   crdt.Actor // random; see crdt.FirstOpening
	Device uint64     // random, and stored in the device's database
	// Born is the start time on the device's clock, in nanoseconds since 1970. It increases from one opening of a database to the
	// next.
	Born int64
}

// Sequence identifies the changes that one incarnation has made to one variable. They take effect in order, and only once.
type Sequence struct {
	Opening  crdt.Actor
	Variable wire.ID
}

// Change is a prepared operation that a device has made. It is immutable. In a list, its encoding omits the incarnation and the
// variable if they are the same as in the previous change.
//
//pb:options with=*Change 1=Opening.Name,if=v.Opening!=c.Opening,read=.readIncarnation 2=Opening.Device,if=v.Opening!=c.Opening
//pb:fields 3=Opening.Born,if=v.Opening!=c.Opening 4=Variable.Kind,if=v.Variable!=c.Variable,read=.readKind
//pb:fields 5=Variable.Key,if=v.Variable!=c.Variable 6=Number 7=After 8=Last,name=dots,write=.appendDots
//pb:fields 9=Previous,get=uint32Of 10=Sum,get=uint32Of 11=Op 12=Refusal,get=causeOf 13=Reason
//pb:fields 14=Group.ID,known=c!=ungrouped 15=Group.Index,get=uint32Of,known=c!=ungrouped 16=Group.Size,get=uint32Of,known=c!=ungrouped
type Change struct {
	Opening  Opening
	Variable wire.ID
	Number   uint64 // position in its sequence, starting at 1
	// The change's dots have the incarnation's name as their actor (replica id), and counters from After+1 to Last.
	After, Last uint64
	// Previous is the Sum of the previous change, and Sum is a hash of Previous and Op. They distinguish two different changes
	// with the same number, which a machine produces if it is cloned while running.
	Previous, Sum uint32
	Op            []byte
	Group         Group

	// Refusal is set by the silo, in place of Op, if the change is not allowed to take effect.
	Refusal Cause
	Reason  string
}

// Sequence returns the sequence that c belongs to.
func (c *Change) Sequence() Sequence { return Sequence{c.Opening.Name, c.Variable} }

// Seal sets Sum.
func (c *Change) Seal() { c.Sum = uint32(xxh3.HashSeed(c.Op, uint64(c.Previous))) }

// Size returns an upper bound on the size of the change's encoding, in bytes.
func (c *Change) Size() int {
	numbers := 96
	if c.Grouped() {
		numbers += 24
	}
	return numbers + len(c.Variable.Kind()) + len(c.Variable.Key()) + len(c.Op) + len(c.Reason)
}

// AppendChanges appends changes as repeated fields with field number n.
func AppendChanges(b []byte, n protowire.Number, changes []Change) []byte {
	last := &Change{}
	for i := range changes {
		b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
		b = wire.Sealed(putChange(b, &changes[i], last), len(b))
		last = &changes[i]
	}

	return b
}

func (c *Change) appendDots(b []byte, n protowire.Number) []byte {
	return wire.AppendUint(b, n, c.Last-c.After)
}

// readIncarnation reads the name of a new incarnation, and clears the fields that c has inherited from the previous change's
// incarnation. readKind does the same for the variable.
func (c *Change) readIncarnation(f wire.Field) error {
	name, _ := f.Raw()
	c.Opening = Opening{Name: crdt.Actor(name)}
	return nil
}

func (c *Change) readKind(f wire.Field) error {
	_, kind := f.Raw()
	c.Variable = wire.NewID(string(kind), "")
	return nil
}

// maxDots bounds dot counters, so that their sums cannot overflow.
const maxDots = 1 << 60

// DecodeChange decodes one field written by [AppendChanges], and appends it to changes, which holds the preceding ones. Op
// aliases b.
func DecodeChange(changes []Change, b []byte) ([]Change, error) { return decodeChange(changes, b, nil) }

// ungrouped is a sentinel that makes consumeChange reject the group fields, as builds before format 6 do.
var ungrouped = new(Change)

// decodeChange implements DecodeChange. sentinel is nil, or ungrouped for an entry whose format has no groups.
func decodeChange(changes []Change, b []byte, sentinel *Change) ([]Change, error) {
	var c Change
	if n := len(changes); n > 0 {
		c.Opening, c.Variable = changes[n-1].Opening, changes[n-1].Variable
	}

	err := consumeChange(b, &c, sentinel)
	dots := c.Last // the encoding has the number of dots in place of Last: see appendDots
	if err == nil && (!c.Opening.Name.IsOpening() || c.Opening.Born <= 0 ||
		c.Variable.Kind() == "" || c.Number == 0 || max(c.Number, c.After, dots) > maxDots) {
		err = fmt.Errorf("%w: a change without a name", errMalformed)
	}

	c.Last = c.After + dots
	return append(meter.Grow(b, changes, 1), c), err
}

// HandIn is the command for a device's push. It applies, in order, the changes that have not been applied before. Its result is
// Done, with a [Handed] as the reply. It requires [view.Format] 4.
//
//pb:options append=Append given=decoding
type HandIn struct {
	// Owner is the principal of the devices. One principal cannot affect the sequences of another.
	Owner Owner `pb:"1,omitzero,get=decodeOwner"`
	// Now is the silo's clock, in nanoseconds since 1970.
	Now int64 `pb:"2"`
	// Device is the pushing device. It has received the answers to all changes of its incarnations that began before the time Open.
	Device uint64 `pb:"3"`
	Open   int64  `pb:"4"`
	// Shared indicates that peers may have seen these changes, and may have made other changes that refer to them.
	Shared  bool     `pb:"5"`
	Changes []Change `pb:"6,put=AppendChanges,add=c.addChange"`
}

func (HandIn) tag() protowire.Number { return tagPush }

func (h HandIn) body(b []byte) []byte { return h.Append(b) }

// DecodeHandIn is the inverse of [HandIn.Append]. The result aliases b.
func DecodeHandIn(b []byte) (HandIn, error) { return decoding{format: newestFormat}.decodePush(b) }

func (d decoding) decodePush(b []byte) (h HandIn, _ error) {
	if err := consumeHandIn(b, &h, d); err != nil {
		return HandIn{}, err
	}
	return h, nil
}

func (d decoding) addChange(changes []Change, f wire.Field) ([]Change, error) {
	_, b := f.Raw()
	if d.format < formatV6 {
		return decodeChange(changes, b, ungrouped)
	}
	return DecodeChange(changes, b)
}
