package commit

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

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
	b := []byte{formatV1}
	for _, c := range cmds {
		b[0] = max(b[0], formatOf(c))
		b = wire.AppendElement(b, c.tag(), c, func(b []byte, c Command) []byte { return c.body(b) })
	}
	return b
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
		switch {
		case len(c.Checks) > 0 || slices.ContainsFunc(c.Writes, func(w Write) bool { return w.Patch }):
			return formatV5
		case !c.Call.IsZero():
			return formatV3
		case c.Late:
			return formatV2
		}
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
func DecodeEntry(b []byte) ([]Command, error) {
	if len(b) == 0 || b[0] == 0 {
		return nil, fmt.Errorf("commit: entry: %w: unknown format", errMalformed)
	}
	if err := Known(b); err != nil {
		return nil, fmt.Errorf("commit: entry: %w", err)
	}
	var cmds []Command
	err := eachField(b[1:], func(n protowire.Number, f field) error {
		c, err := decodeCommand(n, f.bytes, b[0])
		if err != nil {
			return err
		}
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
		var c Confirm
		err := eachField(b, func(n protowire.Number, f field) error {
			switch n {
			case 1:
				c.Client = f.num
			case 2:
				c.UpTo = f.num
			default:
				return unknownField(n, f)
			}
			return nil
		})
		return c, err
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

// room is about how many bytes a decision takes, with a small command after it.
func (d Decision) room() int {
	const beside = 24 // tags, lengths and numbers of one part
	n := 3*beside + len(d.Reply)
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
	var sub []byte
	for _, o := range d.Ops {
		sub = appendBytes(sub[:0], 1, []byte(o.Variable.Kind()))
		sub = appendBytes(sub, 2, []byte(o.Variable.Key()))
		sub = appendBytes(sub, 3, o.Op)
		if d.Late {
			sub = appendNum(sub, 4, o.At)
		}
		b = protowire.AppendTag(b, 4, protowire.BytesType)
		b = protowire.AppendBytes(b, sub)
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

func appendWrite(b []byte, w Write) []byte {
	if w.Patch {
		return appendNum(appendBytes(appendKey(b, w.Key), 4, w.Value), 5, 1)
	}
	return appendBytes(appendKey(b, w.Key), 4, w.Value)
}

func decodeDecision(b []byte, format byte) (Decision, error) {
	var parts [4]int
	_ = eachField(b, func(n protowire.Number, _ field) error { // its error comes again below
		if int(n) < len(parts) {
			parts[n]++
		}
		return nil
	})
	d := Decision{Reads: slices.Grow([]Read(nil), parts[2]), Writes: slices.Grow([]Write(nil), parts[3])}
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		if n > 5 && format < formatV2 || n > 6 && format < formatV3 || n > 7 && format < formatV5 {
			return unknownField(n, f)
		}
		switch n {
		case 1:
			d.Attempt, err = decodeAttempt(f.bytes)
		case 2:
			var r Read
			r, err = decodeRead(f.bytes)
			d.Reads = append(d.Reads, r)
		case 3:
			var w Write
			w, err = decodeWrite(f.bytes, format)
			d.Writes = append(d.Writes, w)
		case 4:
			var o Operation
			o, err = decodeOperation(f.bytes, format)
			d.Ops = append(d.Ops, o)
		case 5:
			d.Reply, d.HasReply = f.bytes, true
		case 6:
			if d.Late = f.num == 1; !d.Late {
				err = errMalformed
			}
		case 7:
			d.Call, err = decodeAttempt(f.bytes)
		case 8:
			var c Check
			c, err = decodeCheck(f.bytes)
			d.Checks = append(d.Checks, c)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	if err == nil && !d.Late && slices.ContainsFunc(d.Ops, func(o Operation) bool { return o.At != 0 }) {
		err = fmt.Errorf("%w: a position in a decision that is not late", errMalformed)
	}
	return d, err
}

func appendRead(b []byte, r Read) []byte {
	b = appendKey(b, r.Key)
	return appendAttempt(b, 4, r.Version)
}

func decodeRead(b []byte) (Read, error) {
	r, err := borrowRead(b)
	r.Key = r.Key.clone()
	return r, err
}

// borrowRead is decodeRead without copies: the names in its key are the memory of b, and must not be kept.
func borrowRead(b []byte) (r Read, err error) {
	var kind, key []byte
	for len(b) > 0 && err == nil {
		n, f, rest, ok := nextField(b)
		switch b = rest; {
		case !ok:
			err = errMalformed
		case n == 1:
			kind = f.bytes
		case n == 2:
			key = f.bytes
		case n == 3:
			r.Key.State, err = f.uint32()
		case n == 4:
			r.Version, err = decodeAttempt(f.bytes)
		default:
			err = unknownField(n, f)
		}
	}
	r.Key.Grain = wire.NewID(borrow(kind), borrow(key))
	return r, err
}

// borrow is b as a string, for as long as nobody changes b.
func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// clone gives the names of a key memory of their own.
func (k StateKey) clone() StateKey {
	kind := k.Grain.Kind()
	both := strings.Clone(kind + k.Grain.Key())
	return StateKey{Grain: wire.NewID(both[:len(kind)], both[len(kind):]), State: k.State}
}

func decodeWrite(b []byte, format byte) (Write, error) {
	var w Write
	var kind, key string
	err := eachField(b, func(n protowire.Number, f field) error {
		if n == 4 {
			w.Value = f.bytes
			return nil
		}
		if n == 5 && f.num == 1 && format >= formatV5 {
			w.Patch = true
			return nil
		}
		return decodeKeyField(n, f, &kind, &key, &w.Key.State)
	})
	w.Key.Grain = wire.NewID(kind, key)
	return w, err
}

func decodeOperation(b []byte, format byte) (Operation, error) {
	var kind, key string
	var o Operation
	err := eachField(b, func(n protowire.Number, f field) error {
		if n > 3 && format < formatV2 {
			return unknownField(n, f)
		}
		switch n {
		case 1:
			kind = string(f.bytes)
		case 2:
			key = string(f.bytes)
		case 3:
			o.Op = f.bytes
		case 4:
			o.At = f.num
		default:
			return unknownField(n, f)
		}
		return nil
	})
	o.Variable = wire.NewID(kind, key)
	return o, err
}

func appendKey(b []byte, k StateKey) []byte {
	b = appendBytes(b, 1, []byte(k.Grain.Kind()))
	b = appendBytes(b, 2, []byte(k.Grain.Key()))
	return appendNum(b, 3, uint64(k.State))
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
	var sub [32]byte
	s := appendNum(sub[:0], 1, a.ID.Client)
	s = appendNum(s, 2, a.ID.Seq)
	s = appendNum(s, 3, uint64(a.N))
	b = protowire.AppendTag(b, n, protowire.BytesType)
	return protowire.AppendBytes(b, s)
}

func decodeAttempt(b []byte) (Attempt, error) {
	var a Attempt
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			a.ID.Client = f.num
		case 2:
			a.ID.Seq = f.num
		case 3:
			a.N, err = f.uint32()
		default:
			err = unknownField(n, f)
		}
		return err
	})
	return a, err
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
