package wasm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
)

// Go's linker cuts a program's data into up to 100,000 segments, to leave out runs of zeros. The addresses of these segments
// compress badly, and the zeros well. The format: https://webassembly.github.io/spec/core/binary/modules.html

const (
	header = "\x00asm\x01\x00\x00\x00"

	dataSection      = 11
	dataCountSection = 12
	i32Const         = 0x41
	end              = 0x0b

	// maxGap is the longest run of zeros that is written out.
	maxGap = 4096
)

var errModule = errors.New("the module is not as Go's linker writes it")

// segment is bytes that are copied to an address when the program starts.
type segment struct {
	address int
	bytes   []byte
}

// joinData returns a module that starts with the same memory, in fewer segments.
func joinData(module []byte) ([]byte, error) {
	out, r := []byte(header), reader{rest: module[len(header):]}
	for len(r.rest) > 0 && !r.failed {
		id := r.number()
		section := r.bytes()
		switch id {
		case dataCountSection: // code would refer to segments by their numbers
			return module, nil
		case dataSection:
			segments, err := decodeData(section)
			if err != nil {
				return nil, err
			}
			if segments, err = join(segments); err != nil {
				return nil, err
			}
			section = encodeData(segments)
		}
		out = appendBytes(append(out, byte(id)), section)
	}
	if r.failed {
		return nil, errModule
	}
	return out, nil
}

func join(segments []segment) (joined []segment, _ error) {
	slices.SortFunc(segments, func(a, b segment) int { return cmp.Compare(a.address, b.address) })
	for _, s := range segments {
		if len(joined) > 0 {
			last := &joined[len(joined)-1]
			gap := s.address - last.address - len(last.bytes)
			if gap < 0 {
				return nil, errModule
			}
			if gap <= maxGap {
				last.bytes = append(append(last.bytes, make([]byte, gap)...), s.bytes...)
				continue
			}
		}
		joined = append(joined, segment{s.address, slices.Clone(s.bytes)})
	}
	return joined, nil
}

func decodeData(section []byte) (segments []segment, _ error) {
	r := reader{rest: section}
	for n := r.number(); n > 0 && !r.failed; n-- {
		r.expect(0) // an active segment of the first memory
		r.expect(i32Const)
		address := r.number() // signed, and never negative
		r.expect(end)
		segments = append(segments, segment{address, r.bytes()})
	}
	if r.failed || len(r.rest) > 0 {
		return nil, errModule
	}
	return segments, nil
}

func encodeData(segments []segment) []byte {
	b := binary.AppendUvarint(nil, uint64(len(segments)))
	for _, s := range segments {
		b = binary.AppendUvarint(append(b, 0, i32Const), uint64(s.address))
		if last := &b[len(b)-1]; *last&0x40 != 0 { // that bit would be the sign
			*last |= 0x80
			b = append(b, 0)
		}
		b = appendBytes(append(b, end), s.bytes)
	}
	return b
}

func appendBytes(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) number() int {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 || n >= 1<<31 {
		r.failed = true
		return 0
	}
	r.rest = r.rest[size:]
	return int(n)
}

func (r *reader) expect(n int) { r.failed = r.number() != n || r.failed }

func (r *reader) bytes() (b []byte) {
	n := r.number()
	if n > len(r.rest) {
		r.failed = true
		return nil
	}
	b, r.rest = r.rest[:n], r.rest[n:]
	return b
}
