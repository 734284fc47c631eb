// Package decodetest, which is internal, fuzzes protobuf decoders that read untrusted bytes. A decoder must not panic, and must
// allocate in proportion to its input. All allocations count, including garbage. [Golden] checks that the encoding of a codec
// does not change. It is an engine, and not for applications: see docs/stability.md.
package decodetest

import (
	"bytes"
	"cmp"
	"runtime"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// PerByte is how many bytes a decoder may allocate for each byte of its input.
const PerByte = 16

// Decoder describes a decoder under test and its allocation limit.
type Decoder struct {
	Name   string
	Decode func(b []byte)
	// Seeds are valid inputs. Together they should contain every field.
	Seeds [][]byte
	// Constant is how many bytes the decoder may allocate in addition to PerByte, for lists of bounded length. The default is 32
	// KiB.
	Constant int
}

// Fuzz combines several decoders into one fuzz target. A fuzz input has three values. The first selects the decoder, and the
// third is the bytes to decode. The second may select one field of those bytes to inflate, that is, to enlarge into a very long
// list, because a fuzzer seldom generates a long list by itself. Each seed is also run with each field inflated in each way, so
// an ordinary test run checks the lists with the most elements per byte. No other test may run in parallel, because the runtime
// counts allocations for the whole process.
func Fuzz(f *testing.F, decoders []Decoder) {
	if len(decoders) > 256 {
		f.Fatalf("%d decoders are too many for one target", len(decoders))
	}

	for i, d := range decoders {
		f.Add(byte(i), byte(0), []byte{})
		for _, seed := range d.Seeds {
			f.Add(byte(i), byte(0), seed)
			for n := range min(numWays*len(fieldPaths(seed, nil)), 255) {
				if len(seed) <= maxInflatedSeed {
					f.Add(byte(i), byte(n+1), seed)
				}
			}
		}
	}

	f.Fuzz(func(t *testing.T, decoderIndex, inflation byte, b []byte) {
		if fields := fieldPaths(b, nil); inflation > 0 && int(inflation-1)/numWays < len(fields) {
			b = inflate(b, fields[int(inflation-1)/numWays], int(inflation-1)%numWays)
		}
		decoders[int(decoderIndex)%len(decoders)].check(t, b)
	})
}

func (d Decoder) check(t *testing.T, b []byte) {
	constant := cmp.Or(d.Constant, 32<<10)
	used := 0
	for range 3 { // Retry, because the first call fills pools and the fuzzer's own goroutines allocate too.
		used = allocated(func() { d.Decode(b) })
		if used <= PerByte*len(b)+constant {
			return
		}
	}

	t.Fatalf("%s allocates %d bytes for %d, which is %d for each and the constant; %d are allowed. The input begins with %x",
		d.Name, used, len(b), (used-constant)/max(len(b), 1)+1, PerByte, b[:min(len(b), 48)])
}

func allocated(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

const (
	// inflatedBytes is the size of an inflated field.
	inflatedBytes = 64 << 10
	// maxInflatedSeed is the size of the largest seed that is inflated.
	maxInflatedSeed = 1 << 10
	// maxDepth limits the nesting depth at which fields are searched, and maxPaths limits how many fields are collected.
	maxDepth, maxPaths = 5, 255 / numWays
)

// The ways in which a field is inflated, that is, enlarged to inflatedBytes so that a decoder sees a very long list.
const (
	repeated    = iota
	emptied     // repeated without its content
	interleaved // repeated without its content, with another field after each occurrence
	zeros       // the content is replaced by a packed list of zeros or, in the next way, of ones
	ones

	numWays
)

type field struct {
	number     protowire.Number
	start, end int
	content    []byte
	hasContent bool
}

// fieldsOf returns the first field of each field number, or nil if b is not a message.
func fieldsOf(b []byte) (fields []field) {
	for offset := 0; offset < len(b) && len(fields) < maxPaths; {
		number, typ, size := protowire.ConsumeField(b[offset:])
		if size < 0 {
			return nil
		}

		f := field{number: number, start: offset, end: offset + size, hasContent: typ == protowire.BytesType}
		if _, _, tag := protowire.ConsumeTag(b[offset:]); f.hasContent {
			f.content, _ = protowire.ConsumeBytes(b[offset+tag:])
		}
		if !slices.ContainsFunc(fields, func(seen field) bool { return seen.number == number }) {
			fields = append(fields, f)
		}

		offset = f.end
	}

	return fields
}

// fieldPaths returns the path to each field of a message, including the fields of nested messages.
func fieldPaths(b []byte, parents []field) (paths [][]field) {
	for _, f := range fieldsOf(b) {
		path := append(slices.Clip(parents), f)
		paths = append(paths, path)
		if len(path) < maxDepth {
			paths = append(paths, fieldPaths(f.content, path)...)
		}
	}

	return paths
}

// inflate returns b with the field at the end of path inflated.
func inflate(b []byte, path []field, way int) []byte {
	f := path[0]
	withContent := func(content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, f.number, protowire.BytesType), content)
	}
	unit := b[f.start:f.end]
	switch {
	case len(path) > 1:
		return slices.Concat(b[:f.start], withContent(inflate(f.content, path[1:], way)), b[f.end:])
	case way >= zeros:
		return slices.Concat(b[:f.start], withContent(bytes.Repeat([]byte{byte(way - zeros)}, inflatedBytes)), b[f.end:])
	case way != repeated && f.hasContent:
		unit = withContent(nil)
	}

	if way == interleaved {
		unit = append(slices.Clip(unit), 15<<3, 0)
	}

	return slices.Concat(b[:f.start], bytes.Repeat(unit, inflatedBytes/len(unit)+1), b[f.end:])
}
