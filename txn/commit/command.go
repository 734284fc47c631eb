package commit

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Command is one thing that an entry asks of the ledger: [Register], [Decision], [Inquire], [Confirm],
// [End], [Logged], [Left] or [HandIn]; with several ledgers also [Prepare] and its kin.
type Command interface {
	tag() protowire.Number
	body(b []byte) []byte
}

// Register asks for a new client number. Answered Done, with the number. Asking twice wastes a number
// and does no other harm.
type Register struct {
	// Owner is who may use the number. It is a form that builds know whose [view.Format] is 3: until all members do, leave
	// it out.
	Owner Owner
}

// Inquire asks for a block's outcome. Where the ledger knows none, it first records the abort, so that
// a decision that is still on its way is refused, and then answers Aborted.
type Inquire struct {
	ID ID
	N  uint32 // attempts up to N are aborted, later ones may commit; 0: all that will ever be
	// Past, if not 0, is for a coordinator that takes an ID over from another, which may still run: N
	// does not count, and the next Past attempts after the last that is known to be aborted are aborted.
	// The answer's Attempt.N is given to nobody else: the attempts after it, see [NewBlockAfter], have
	// names of their own as long as no coordinator makes more than Past of them.
	Past uint32
}

// Confirm says that the client needs no results of its sequences up to UpTo any more: they are
// Forgotten from here on.
type Confirm struct {
	Client uint64
	UpTo   uint64
}

// End says that a client is gone for good: all its ids are Forgotten, and refused as new.
type End struct{ Client uint64 }

// Logged says that all replicas of variables on a silo have durably logged every delta that the silo has
// drained of the entries up to Pos. From its first Logged on, deltas are kept for the silo. A silo sends one
// before variables are kept on it, and whenever it begins anew, even with nothing to report. Positions only
// grow; one that is not yet applied is refused as Invalid.
type Logged struct {
	Silo string
	Pos  uint64
}

// Left takes a silo out of those that deltas are kept for, whatever it has not logged: no variable is kept on
// it any more. Taking out who is not in changes nothing.
type Left struct{ Silo string }

const (
	// The first byte of every entry says which build can apply it. Results have formatV1.
	formatV1 = 1
	formatV2 = 2 // decisions may be Late
	formatV3 = 3 // numbers have owners, and decisions the call that they are a part of
	formatV4 = 4 // devices hand in changes
	formatV5 = 5 // decisions have checks and patches, and span ledgers

	newestFormat = formatV5

	tagRegister = 1
	tagDecision = 2
	tagInquire  = 3
	tagConfirm  = 4
	tagEnd      = 5
	tagLogged   = 6
	tagLeft     = 7
	tagHandIn   = 8

	maxSiloName = 256 // bytes
)

var errMalformed = errors.New("malformed")

// EncodeEntry makes one log entry of several commands, which are applied in their order. Its results
// come back in that order too: see [DecodeResults].
func EncodeEntry(cmds ...Command) []byte {
	room := 24 * len(cmds)
	for _, c := range cmds {
		if d, ok := c.(Decision); ok {
			room += d.room()
		}
	}
	b := append(make([]byte, 0, 1+room), formatV1)
	for _, c := range cmds {
		b[0] = max(b[0], formatOf(c))
		b = wire.AppendElement(b, c.tag(), c, func(b []byte, c Command) []byte { return c.body(b) })
	}
	return b
}

// EncodeDecision is [EncodeEntry] of a decision, and of a confirmation behind it unless its UpTo is 0. It allocates only the
// entry.
func EncodeDecision(d *Decision, c Confirm) []byte {
	b := append(make([]byte, 0, 32+d.room()), d.format(), tagDecision<<3|byte(protowire.BytesType), 0)
	if b = wire.Sealed(d.body(b), len(b)); c.UpTo == 0 {
		return b
	}
	b = append(b, tagConfirm<<3|byte(protowire.BytesType), 0)
	return wire.Sealed(c.body(b), len(b))
}

// formatOf is the first format of entries that can have a command.
func formatOf(c Command) byte {
	switch c := c.(type) {
	case Prepare, Conclude, Finish, Abort, Peek, Settled:
		return formatV5
	case HandIn:
		return formatV4
	case Register:
		if c.Owner != (Owner{}) {
			return formatV3
		}
	case Decision:
		return c.format()
	}
	return formatV1
}

func (d Decision) format() byte {
	switch {
	case len(d.Checks) > 0 || slices.ContainsFunc(d.Writes, func(w Write) bool { return w.Patch }):
		return formatV5
	case !d.Call.IsZero():
		return formatV3
	case d.Late:
		return formatV2
	}
	return formatV1
}

// Form is the form of an entry. Builds that do not know it must not apply the entry.
func Form(entry []byte) int {
	if len(entry) == 0 {
		return formatV1
	}
	return int(entry[0])
}

// Known returns an *Unknown for an entry of a form that this build does not know.
func Known(entry []byte) error {
	if len(entry) > 0 && entry[0] > newestFormat {
		return &Unknown{Format: int(entry[0])}
	}
	return nil
}

// DecodeEntry is the inverse of [EncodeEntry]. It allocates in proportion to b, whoever made it. What
// it returns shares b's memory.
func DecodeEntry(b []byte) ([]Command, error) { return decodeEntry(b, nil) }

// commandBytes is what a command of a client's entry is counted as, besides its lists.
const commandBytes = 512

// decodeEntry decodes into the memory of a scratch, if there is one.
func decodeEntry(b []byte, into *scratch) ([]Command, error) {
	if len(b) == 0 || b[0] == 0 {
		return nil, fmt.Errorf("commit: entry: %w: unknown format", errMalformed)
	}
	if err := Known(b); err != nil {
		return nil, fmt.Errorf("commit: entry: %w", err)
	}
	var cmds []Command
	if into != nil {
		cmds = into.commands[:0]
	}
	err := eachField(b[1:], func(n protowire.Number, f field) error {
		c, err := into.decodeCommand(n, f.bytes, b[0], len(cmds))
		if err != nil {
			return err
		}
		meter.Take(b, 1, commandBytes)
		cmds = append(cmds, c)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("commit: entry: command %d: %w", len(cmds), err)
	}
	return cmds, nil
}

// decodeCommand reads a command of an entry of that format. What is wrong with one is said as all builds say it that know
// the format: it is a result, and so a part of the ledger's hash.
func decodeCommand(n protowire.Number, b []byte, format byte) (Command, error) {
	switch n {
	case tagRegister:
		var c Register
		err := eachField(b, func(n protowire.Number, f field) error {
			if n != 1 || format < formatV3 {
				return unknownField(n, f)
			}
			return c.Owner.decode(f)
		})
		return c, err
	case tagDecision:
		return decodeDecision(b, format)
	case tagInquire:
		var c Inquire
		err := eachField(b, func(n protowire.Number, f field) (err error) {
			switch n {
			case 1:
				c.ID.Client = f.num
			case 2:
				c.ID.Seq = f.num
			case 3:
				c.N, err = f.uint32()
			case 4:
				c.Past, err = f.uint32()
			default:
				err = unknownField(n, f)
			}
			return err
		})
		return c, err
	case tagConfirm:
		return decodeConfirm(b)
	case tagEnd:
		var c End
		err := eachField(b, func(n protowire.Number, f field) error {
			if n != 1 {
				return unknownField(n, f)
			}
			c.Client = f.num
			return nil
		})
		return c, err
	case tagLogged:
		var c Logged
		err := eachField(b, func(n protowire.Number, f field) error {
			switch n {
			case 1:
				if len(f.bytes) > maxSiloName {
					return errMalformed
				}
				c.Silo = string(f.bytes)
			case 2:
				c.Pos = f.num
			default:
				return unknownField(n, f)
			}
			return nil
		})
		return c, err
	case tagLeft:
		var c Left
		err := eachField(b, func(n protowire.Number, f field) error {
			if n != 1 {
				return unknownField(n, f)
			}
			if len(f.bytes) > maxSiloName {
				return errMalformed
			}
			c.Silo = string(f.bytes)
			return nil
		})
		return c, err
	case tagHandIn:
		if format >= formatV4 {
			return DecodeHandIn(b)
		}
	case tagPrepare, tagConclude, tagFinish, tagAbort, tagPeek, tagSettled:
		if format >= formatV5 {
			return decodeSpanCommand(n, b, format)
		}
	}
	return nil, fmt.Errorf("%w: unknown command %d", errMalformed, n)
}

func (Register) tag() protowire.Number { return tagRegister }
func (Decision) tag() protowire.Number { return tagDecision }
func (Inquire) tag() protowire.Number  { return tagInquire }
func (Confirm) tag() protowire.Number  { return tagConfirm }
func (End) tag() protowire.Number      { return tagEnd }
func (Logged) tag() protowire.Number   { return tagLogged }
func (Left) tag() protowire.Number     { return tagLeft }

func (c Register) body(b []byte) []byte { return c.Owner.append(b, 1) }

func (c Inquire) body(b []byte) []byte {
	b = appendNum(b, 1, c.ID.Client)
	b = appendNum(b, 2, c.ID.Seq)
	b = appendNum(b, 3, uint64(c.N))
	return appendNum(b, 4, uint64(c.Past))
}

func (c Confirm) body(b []byte) []byte {
	b = appendNum(b, 1, c.Client)
	return appendNum(b, 2, c.UpTo)
}

func (c End) body(b []byte) []byte { return appendNum(b, 1, c.Client) }

func (c Logged) body(b []byte) []byte {
	b = appendBytes(b, 1, []byte(c.Silo))
	return appendNum(b, 2, c.Pos)
}

func (c Left) body(b []byte) []byte { return appendBytes(b, 1, []byte(c.Silo)) }

// room is about how many bytes a decision takes.
func (d Decision) room() int {
	const beside = 24 // tags, lengths and numbers of one part
	n := 2*beside + len(d.Reply)
	for _, r := range d.Reads {
		n += beside + len(r.Key.Grain.Kind()) + len(r.Key.Grain.Key())
	}
	for _, w := range d.Writes {
		n += beside + len(w.Key.Grain.Kind()) + len(w.Key.Grain.Key()) + len(w.Value)
	}
	for _, o := range d.Ops {
		n += beside + len(o.Variable.Kind()) + len(o.Variable.Key()) + len(o.Op)
	}
	return n
}

func (d Decision) body(b []byte) []byte {
	b = appendAttempt(slices.Grow(b, d.room()), 1, d.Attempt)
	for _, r := range d.Reads {
		b = wire.AppendElement(b, 2, r, appendRead)
	}
	for _, w := range d.Writes {
		b = wire.AppendElement(b, 3, w, appendWrite)
	}
	for _, o := range d.Ops {
		if !d.Late {
			o.At = 0
		}
		b = wire.AppendElement(b, 4, o, appendOperation)
	}
	if d.HasReply {
		b = protowire.AppendTag(b, 5, protowire.BytesType)
		b = protowire.AppendBytes(b, d.Reply)
	}
	if d.Late {
		b = appendNum(b, 6, 1)
	}
	for _, c := range d.Checks {
		b = wire.AppendElement(b, 8, c, appendCheck)
	}
	return appendAttempt(b, 7, d.Call)
}

func appendOperation(b []byte, o Operation) []byte {
	return appendNum(appendBytes(appendID(b, o.Variable), 3, o.Op), 4, o.At)
}

func appendWrite(b []byte, w Write) []byte {
	if w.Patch {
		return appendNum(appendBytes(appendKey(b, w.Key), 4, w.Value), 5, 1)
	}
	return appendBytes(appendKey(b, w.Key), 4, w.Value)
}

func appendRead(b []byte, r Read) []byte {
	b = appendKey(b, r.Key)
	return appendAttempt(b, 4, r.Version)
}

func appendKey(b []byte, k StateKey) []byte {
	return appendNum(appendID(b, k.Grain), 3, uint64(k.State))
}

func appendID(b []byte, id wire.ID) []byte {
	if kind := id.Kind(); kind != "" {
		b = protowire.AppendString(append(b, 1<<3|byte(protowire.BytesType)), kind)
	}
	if key := id.Key(); key != "" {
		b = protowire.AppendString(append(b, 2<<3|byte(protowire.BytesType)), key)
	}
	return b
}

func decodeKeyField(n protowire.Number, f field, kind, key *string, state *uint32) (err error) {
	switch n {
	case 1:
		*kind = string(f.bytes)
	case 2:
		*key = string(f.bytes)
	case 3:
		*state, err = f.uint32()
	default:
		err = unknownField(n, f)
	}
	return err
}

func appendAttempt(b []byte, n protowire.Number, a Attempt) []byte {
	if a.IsZero() {
		return b
	}
	b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
	at := len(b)
	return wire.Sealed(appendNum(appendNum(appendNum(b, 1, a.ID.Client), 2, a.ID.Seq), 3, uint64(a.N)), at)
}

// field is one decoded protobuf field: num for a varint, bytes for a length-prefixed one.
type field struct {
	num   uint64
	bytes []byte
}

func (f field) uint32() (uint32, error) {
	if f.num > math.MaxUint32 {
		return 0, fmt.Errorf("%w: %d is over 32 bits", errMalformed, f.num)
	}
	return uint32(f.num), nil
}

func unknownField(n protowire.Number, _ field) error {
	return fmt.Errorf("%w: unknown field %d", errMalformed, n)
}

func eachField(b []byte, f func(protowire.Number, field) error) error {
	for len(b) > 0 {
		num, v, rest, ok := nextField(b)
		if !ok {
			return errMalformed
		}
		if err := f(num, v); err != nil {
			return err
		}
		b = rest
	}
	return nil
}

// nextField reads the field that b begins with.
func nextField(b []byte) (num protowire.Number, v field, rest []byte, ok bool) {
	if len(b) >= 2 && b[0]|b[1] < 0x80 && b[0] >= 8 { // most have a tag and a number or a length of one byte
		switch n := int(b[1]); {
		case protowire.Type(b[0]&7) == protowire.VarintType:
			return protowire.Number(b[0] >> 3), field{num: uint64(n)}, b[2:], true
		case protowire.Type(b[0]&7) == protowire.BytesType && n <= len(b)-2:
			return protowire.Number(b[0] >> 3), field{bytes: b[2 : 2+n]}, b[2+n:], true
		}
	}
	num, typ, n := protowire.ConsumeTag(b)
	if n < 0 {
		return 0, v, nil, false
	}
	b = b[n:]
	switch typ {
	case protowire.VarintType:
		v.num, n = protowire.ConsumeVarint(b)
	case protowire.BytesType:
		v.bytes, n = protowire.ConsumeBytes(b)
	default:
		n = -1
	}
	if n < 0 {
		return 0, v, nil, false
	}
	return num, v, b[n:], true
}

func appendNum(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	b = protowire.AppendTag(b, n, protowire.VarintType)
	return protowire.AppendVarint(b, v)
}

func appendBytes(b []byte, n protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	b = protowire.AppendTag(b, n, protowire.BytesType)
	return protowire.AppendBytes(b, v)
}
