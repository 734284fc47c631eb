package wasm

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Go's linker splits a program's data into up to 100,000 segments, to leave out runs of zeros. The addresses of these segments
// compress badly, whereas zeros compress well. So this pass of Optimize joins segments that are close together, and writes the
// zeros out.

// maxGap is the longest run of zeros that is written out.
const maxGap = 4096

// segment is a range of bytes that is copied to an address when the program starts.
type segment struct {
	address int
	bytes   []byte
}

// joinData returns a data section that produces the same memory contents, in fewer segments.
func joinData(section []byte) ([]byte, error) {
	segments, err := decodeData(section)
	if err == nil {
		segments, err = joinSegments(segments)
	}
	return encodeData(segments), err
}

// joinSegments sorts the segments, and merges those that are at most maxGap apart. Segments that overlap are an error.
func joinSegments(segments []segment) (joined []segment, _ error) {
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
	for n := r.uvarint(); n > 0 && !r.failed; n-- {
		r.expect(0) // an active segment of the first memory
		r.expect(opI32Const)
		address := r.uvarint() // signed, and never negative
		r.expect(opEnd)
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
		b = appendSigned(append(b, 0, opI32Const), uint64(s.address))
		b = appendBytes(append(b, opEnd), s.bytes)
	}

	return b
}
