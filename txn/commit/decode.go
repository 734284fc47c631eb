package commit

import (
	"fmt"
	"math"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the hand-written helpers of the generated decoders (format_gen.go), and the memory that Ledger.Apply reuses
// to decode entries with few allocations. Which bytes a decoder accepts, and its error texts for the rest, are a part of the
// ledger's hash. So neither may ever change.
//
//pb:package loose cast vet=vetField unknown=unknownField

// vetField takes varints and length-delimited fields alone, and has one error for all else.
func vetField(f *wire.Field, err error) error {
	if err != nil || f.Type != protowire.VarintType && f.Type != protowire.BytesType {
		return errMalformed
	}
	return nil
}

// eachField is wire.EachField with vetField.
func eachField(b []byte, do func(wire.Field) error) (err error) {
	var f wire.Field
	for off := 0; off < len(b) && err == nil; {
		off, err = f.Read(b, off)
		err = vetField(&f, err)
		if err == nil {
			err = do(f)
		}
	}

	return err
}

func siloNameOf(f wire.Field) (string, error) {
	_, b := f.Raw()
	if len(b) > maxSiloName {
		return "", errMalformed
	}
	return string(b), nil
}

func unknownField(f wire.Field) error {
	return fmt.Errorf("%w: unknown field %d", errMalformed, f.Number)
}

func uint32Of(f wire.Field) (uint32, error) {
	n, _ := f.Raw()
	if n > math.MaxUint32 {
		return 0, fmt.Errorf("%w: %d is over 32 bits", errMalformed, n)
	}
	return uint32(n), nil
}

func isOne(f wire.Field) bool {
	n, _ := f.Raw()
	return n == 1
}

// flagOf reads a boolean that is never written as false.
func flagOf(f wire.Field) (bool, error) {
	if !isOne(f) {
		return false, errMalformed
	}
	return true, nil
}

// scratch is memory that a ledger decodes each entry into. Most entries are a decision and a confirmation, which become a
// *Decision and a *Confirm here. They are good until the next entry; the names in them may be kept.
type scratch struct {
	commands [4]Command
	results  [4]Result
	decision Decision
	confirm  Confirm
	kinds    kinds
	keys     byteCopier
	encoded  []byte // the results
	answers  byteCopier
}

// scratchParts is how many reads, writes and operations a scratch keeps room for.
const scratchParts = 1 << 10

// decodeCommand reads the command with that index in its entry. The scratch may be nil.
func (s *scratch) decodeCommand(n protowire.Number, b []byte, format byte, index int) (_ Command, err error) {
	switch {
	case s != nil && index == 0 && n == tagDecision:
		return &s.decision, takeDecision(b, &s.decision, decoding{format: format, names: &s.kinds, keys: &s.keys})
	case s != nil && index == 1 && n == tagConfirm:
		s.confirm, err = decodeConfirm(b)
		return &s.confirm, err
	}

	return decodeCommand(n, b, format)
}

// encode is [EncodeResults]. The caller may keep what it returns.
func (s *scratch) encode(rs []Result) []byte {
	b := appendResults(s.encoded[:0], rs)
	if cap(b) > transientChunk {
		s.encoded = nil
		return b
	}

	s.encoded = b
	return s.answers.of(b, transientChunk)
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

// decoding is the context that the generated decoders get: the entry's format, and where they may find strings to share.
type decoding struct {
	format byte
	borrow bool        // names alias the entry, and must not be kept
	names  *kinds      // may be nil
	keys   *byteCopier // may be nil
	near   []Read      // whose names a write may share
}

// nextWrite lets the next write of a decision share the strings of its read. Reads and writes are sorted alike, and each
// write has a read. So the read of write i is at index i or later, and only a few from there are searched.
func (c decoding) nextWrite(d *Decision) decoding {
	near := d.Reads[min(len(d.Writes), len(d.Reads)):]
	c.near = near[:min(len(near), fewParts)]
	return c
}

func (c *decoding) kind(f wire.Field) (string, error) {
	_, b := f.Raw()
	if c.borrow {
		return unsafe.String(unsafe.SliceData(b), len(b)), nil
	}

	for i := range c.near {
		if kind := c.near[i].Key.Grain.Kind(); kind == string(b) {
			return kind, nil
		}
	}

	return c.names.of(b), nil
}

func (c *decoding) key(f wire.Field) (string, error) {
	_, b := f.Raw()
	if c.borrow {
		return unsafe.String(unsafe.SliceData(b), len(b)), nil
	}

	for i := range c.near {
		if key := c.near[i].Key.Grain.Key(); key == string(b) {
			return key, nil
		}
	}

	if c.keys == nil {
		return string(b), nil
	}

	b = c.keys.of(b, keptChunk)
	return unsafe.String(unsafe.SliceData(b), len(b)), nil
}

// decision decodes one into memory of its own.
func (c decoding) decision(b []byte) (Decision, error) {
	var parts [4]int                            // counts fields by number: 2 is a read, and 3 a write
	_ = eachField(b, func(f wire.Field) error { // its error comes again below
		if int(f.Number) < len(parts) {
			parts[f.Number]++
		}
		return nil
	})

	d := Decision{Reads: meter.Grow(b, []Read(nil), parts[2]), Writes: meter.Grow(b, []Write(nil), parts[3])}
	err := takeDecision(b, &d, c)
	return d, err
}

func (d *Decision) checkPositions() error {
	if !d.Late && slices.ContainsFunc(d.Ops, func(o Operation) bool { return o.At != 0 }) {
		return fmt.Errorf("%w: a position in a decision that is not late", errMalformed)
	}
	return nil
}
