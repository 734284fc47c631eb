package commit

import (
	"fmt"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// scratch is memory that a ledger decodes each entry into. Most entries are a decision and a confirmation, which become a
// *Decision and a *Confirm here. They are good until the next entry; the names in them may be kept.
type scratch struct {
	commands [4]Command
	results  [4]Result
	decision Decision
	confirm  Confirm
	kinds    kinds
}

// scratchParts is how many reads, writes and operations a scratch keeps room for.
const scratchParts = 1 << 10

// decodeCommand reads the command at a place of an entry. The scratch may be nil.
func (s *scratch) decodeCommand(n protowire.Number, b []byte, format byte, place int) (_ Command, err error) {
	switch {
	case s != nil && place == 0 && n == tagDecision:
		return &s.decision, s.decision.decode(b, format, &s.kinds)
	case s != nil && place == 1 && n == tagConfirm:
		s.confirm, err = decodeConfirm(b)
		return &s.confirm, err
	}
	return decodeCommand(n, b, format)
}

// reset lets go of the entry.
func (s *scratch) reset() {
	d := &s.decision
	*d = Decision{Reads: emptied(d.Reads), Writes: emptied(d.Writes), Ops: emptied(d.Ops)}
	clear(s.commands[:])
	clear(s.results[:])
}

func emptied[T any](parts []T) []T {
	if cap(parts) > scratchParts {
		return nil
	}
	clear(parts)
	return parts[:0]
}

// kinds has the names of recent kinds, so that keys share them: such keys take less memory, and compare faster.
type kinds [64]string

// of returns a name as a string. Kinds may be nil.
func (k *kinds) of(name []byte) string {
	if k == nil || len(name) == 0 || len(name) > 128 {
		return string(name)
	}
	var hash uint32
	for _, c := range name[max(0, len(name)-8):] {
		hash = hash*31 + uint32(c)
	}
	known := &k[hash%uint32(len(k))]
	if *known != string(name) {
		*known = string(name)
	}
	return *known
}

// own gives the names of a borrowed id memory of their own.
func (k *kinds) own(id borrowedID) wire.ID { return wire.NewID(k.of(id.kind), string(id.key)) }

// borrowedID is an id in the memory of an entry.
type borrowedID struct{ kind, key []byte }

// peek is the id without a copy. It must not be kept.
func (id borrowedID) peek() wire.ID {
	return wire.NewID(unsafe.String(unsafe.SliceData(id.kind), len(id.kind)), unsafe.String(unsafe.SliceData(id.key), len(id.key)))
}

func decodeConfirm(b []byte) (c Confirm, _ error) {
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
}

func decodeDecision(b []byte, format byte) (Decision, error) {
	var parts [4]int
	_ = eachField(b, func(n protowire.Number, _ field) error { // its error comes again below
		if int(n) < len(parts) {
			parts[n]++
		}
		return nil
	})
	d := Decision{Reads: meter.Grow(b, []Read(nil), parts[2]), Writes: meter.Grow(b, []Write(nil), parts[3])}
	err := d.decode(b, format, nil)
	return d, err
}

// decode fills an empty decision.
func (d *Decision) decode(b []byte, format byte, names *kinds) error {
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		if n > 5 && format < formatV2 || n > 6 && format < formatV3 || n > 7 && format < formatV5 {
			return unknownField(n, f)
		}
		var id borrowedID
		switch n {
		case 1:
			d.Attempt, err = decodeAttempt(f.bytes)
		case 2:
			var r Read
			id, err = r.decode(f.bytes)
			r.Key.Grain = names.own(id)
			d.Reads = append(d.Reads, r)
		case 3:
			var w Write
			id, err = w.decode(f.bytes, format)
			w.Key.Grain = d.written(id, names)
			d.Writes = append(d.Writes, w)
		case 4:
			var o Operation
			id, err = o.decode(f.bytes, format)
			o.Variable = names.own(id)
			d.Ops = append(meter.Grow(b, d.Ops, 1), o)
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
			d.Checks = append(meter.Grow(b, d.Checks, 1), c)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	if err == nil && !d.Late && slices.ContainsFunc(d.Ops, func(o Operation) bool { return o.At != 0 }) {
		err = fmt.Errorf("%w: a position in a decision that is not late", errMalformed)
	}
	return err
}

// written is the id of the next write. It shares the names of its read, if that is near.
func (d *Decision) written(id borrowedID, names *kinds) wire.ID {
	near := d.Reads[min(len(d.Writes), len(d.Reads)):]
	for _, r := range near[:min(len(near), fewParts)] {
		if r.Key.Grain == id.peek() {
			return r.Key.Grain
		}
	}
	return names.own(id)
}

func decodeRead(b []byte) (r Read, _ error) {
	id, err := r.decode(b)
	r.Key.Grain = (*kinds)(nil).own(id)
	return r, err
}

// decode fills all of a read but its grain, which it returns. So do those of writes and operations.
func (r *Read) decode(b []byte) (id borrowedID, err error) {
	for len(b) > 0 && err == nil {
		n, f, rest, ok := nextField(b)
		switch b = rest; {
		case !ok:
			err = errMalformed
		case n == 1:
			id.kind = f.bytes
		case n == 2:
			id.key = f.bytes
		case n == 3:
			r.Key.State, err = f.uint32()
		case n == 4:
			r.Version, err = decodeAttempt(f.bytes)
		default:
			err = unknownField(n, f)
		}
	}
	return id, err
}

func (w *Write) decode(b []byte, format byte) (id borrowedID, err error) {
	for len(b) > 0 && err == nil {
		n, f, rest, ok := nextField(b)
		switch b = rest; {
		case !ok:
			err = errMalformed
		case n == 1:
			id.kind = f.bytes
		case n == 2:
			id.key = f.bytes
		case n == 3:
			w.Key.State, err = f.uint32()
		case n == 4:
			w.Value = f.bytes
		case n == 5 && f.num == 1 && format >= formatV5:
			w.Patch = true
		default:
			err = unknownField(n, f)
		}
	}
	return id, err
}

func (o *Operation) decode(b []byte, format byte) (id borrowedID, err error) {
	for len(b) > 0 && err == nil {
		n, f, rest, ok := nextField(b)
		switch b = rest; {
		case !ok:
			err = errMalformed
		case n == 1:
			id.kind = f.bytes
		case n == 2:
			id.key = f.bytes
		case n == 3:
			o.Op = f.bytes
		case n == 4 && format >= formatV2:
			o.At = f.num
		default:
			err = unknownField(n, f)
		}
	}
	return id, err
}

func decodeAttempt(b []byte) (a Attempt, err error) {
	for len(b) > 0 && err == nil {
		n, f, rest, ok := nextField(b)
		switch b = rest; {
		case !ok:
			err = errMalformed
		case n == 1:
			a.ID.Client = f.num
		case n == 2:
			a.ID.Seq = f.num
		case n == 3:
			a.N, err = f.uint32()
		default:
			err = unknownField(n, f)
		}
	}
	return a, err
}
