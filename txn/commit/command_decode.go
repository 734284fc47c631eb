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

// This file contains the hand-written helpers of the generated decoders (format_gen.go), and the memory that Ledger.Apply reuses
// to decode entries with few allocations. The set of inputs that a decoder accepts, and its error texts for all other inputs,
// affect the ledger's hash. So neither may ever change.
//
//pb:package loose cast vet=vetField unknown=unknownField

// vetField accepts only varints and length-delimited fields, and returns errMalformed for everything else.
func vetField(f *wire.Field, err error) error {
	if err != nil || f.Type != protowire.VarintType && f.Type != protowire.BytesType {
		return errMalformed
	}
	return nil
}

// eachField is wire.EachField with vetField.
func eachField(b []byte, visit func(wire.Field) error) (err error) {
	var f wire.Field
	for off := 0; off < len(b) && err == nil; {
		off, err = f.Read(b, off)
		err = vetField(&f, err)
		if err == nil {
			err = visit(f)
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

// scratch is reusable memory that a ledger decodes each entry into. Most entries consist of a decision and a confirmation, which
// are decoded into a *Decision and a *Confirm that point into the scratch. They are valid until the next entry, but the kinds and
// keys in them may be retained.
type scratch struct {
	commands     [4]Command
	results      [4]Result
	decision     Decision
	confirm      Confirm
	kinds        kindCache
	keys         byteCopier
	encoded      []byte // the encoded results
	resultCopier byteCopier
}

// maxScratchElements is the maximum capacity that a scratch retains for reads, for writes and for operations.
const maxScratchElements = 1 << 10

// decodeCommand decodes the command at the given index in its entry. s may be nil.
func (s *scratch) decodeCommand(n protowire.Number, b []byte, format byte, index int) (_ Command, err error) {
	switch {
	case s != nil && index == 0 && n == tagDecision:
		return &s.decision, consumeDecision(b, &s.decision, decoding{format: format, names: &s.kinds, keys: &s.keys})
	case s != nil && index == 1 && n == tagConfirm:
		s.confirm, err = decodeConfirm(b)
		return &s.confirm, err
	}

	return decodeCommand(n, b, format)
}

// encode is like [EncodeResults], but reuses memory. The caller may retain the result.
func (s *scratch) encode(rs []Result) []byte {
	b := appendResults(s.encoded[:0], rs)
	if cap(b) > transientChunk {
		s.encoded = nil
		return b
	}

	s.encoded = b
	return s.resultCopier.clone(b, transientChunk)
}

// reset drops all references to the entry.
func (s *scratch) reset() {
	d := &s.decision
	*d = Decision{Reads: resetSlice(d.Reads), Writes: resetSlice(d.Writes), Ops: resetSlice(d.Ops)}
	clear(s.commands[:])
	clear(s.results[:])
}

func resetSlice[T any](parts []T) []T {
	if cap(parts) > maxScratchElements {
		return nil
	}
	clear(parts)
	return parts[:0]
}

// kindCache interns the names of recently seen kinds. Keys that share a kind string use less memory, and compare faster.
type kindCache [64]string

// intern returns name as a string. k may be nil.
func (k *kindCache) intern(name []byte) string {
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

// decoding is the context that is passed to the generated decoders: the entry's format, and the sources of strings that they may
// reuse.
type decoding struct {
	format      byte
	borrow      bool        // names alias the entry, and must not be kept
	names       *kindCache  // may be nil
	keys        *byteCopier // may be nil
	nearbyReads []Read      // reads whose kind and key strings a write may reuse
}

// nextWrite lets the next write of a decision reuse the strings of its read. Reads and writes are sorted in the same order, and
// each write has a read. So the read of write i is at index i or later, and only a few reads from that index on are searched.
func (c decoding) nextWrite(d *Decision) decoding {
	near := d.Reads[min(len(d.Writes), len(d.Reads)):]
	c.nearbyReads = near[:min(len(near), maxLinearReads)]
	return c
}

func (c *decoding) kind(f wire.Field) (string, error) {
	_, b := f.Raw()
	if c.borrow {
		return unsafe.String(unsafe.SliceData(b), len(b)), nil
	}

	for i := range c.nearbyReads {
		if kind := c.nearbyReads[i].Key.Grain.Kind(); kind == string(b) {
			return kind, nil
		}
	}

	return c.names.intern(b), nil
}

func (c *decoding) key(f wire.Field) (string, error) {
	_, b := f.Raw()
	if c.borrow {
		return unsafe.String(unsafe.SliceData(b), len(b)), nil
	}

	for i := range c.nearbyReads {
		if key := c.nearbyReads[i].Key.Grain.Key(); key == string(b) {
			return key, nil
		}
	}

	if c.keys == nil {
		return string(b), nil
	}

	b = c.keys.clone(b, longLivedChunk)
	return unsafe.String(unsafe.SliceData(b), len(b)), nil
}

// decision decodes a Decision into newly allocated memory instead of a scratch.
func (c decoding) decision(b []byte) (Decision, error) {
	var fieldCounts [4]int                      // indexed by field number: 2 is a read, and 3 is a write
	_ = eachField(b, func(f wire.Field) error { // consumeDecision reports the same error below
		if int(f.Number) < len(fieldCounts) {
			fieldCounts[f.Number]++
		}
		return nil
	})

	d := Decision{Reads: meter.Grow(b, []Read(nil), fieldCounts[2]), Writes: meter.Grow(b, []Write(nil), fieldCounts[3])}
	err := consumeDecision(b, &d, c)
	return d, err
}

func (d *Decision) checkPositions() error {
	if !d.Late && slices.ContainsFunc(d.Ops, func(o Operation) bool { return o.At != 0 }) {
		return fmt.Errorf("%w: a position in a decision that is not late", errMalformed)
	}
	return nil
}
