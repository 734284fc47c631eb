// Package decodetest, which is internal, fuzzes decoders of protobuf that read bytes of strangers. A decoder must not
// panic, and must allocate in proportion to its input. All that it allocates counts, garbage too. [Golden] checks that
// a codec keeps its bytes.
// It is an engine, and not for applications: see docs/stability.md.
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

// Decoder is one decoder, and what it may allocate.
type Decoder struct {
	Name   string
	Decode func(b []byte)
	// Seeds are valid inputs. Together they should have each field.
	Seeds [][]byte
	// Constant is what it may allocate besides, for lists of a bounded length. Default 32 KiB.
	Constant int
}

// Fuzz makes one target of several decoders. The first value of an input chooses the decoder. The second may blow up one field
// of the bytes, because a fuzzer seldom makes a long list by itself. The seeds are tried with each field blown up in each way,
// so a plain test checks the densest lists. No parallel test may run meanwhile: the runtime counts for the whole process.
func Fuzz(f *testing.F, all []Decoder) {
	if len(all) > 256 {
		f.Fatalf("%d decoders are too many for one target", len(all))
	}

	for i, d := range all {
		f.Add(byte(i), byte(0), []byte{})
		for _, seed := range d.Seeds {
			f.Add(byte(i), byte(0), seed)
			for n := range min(ways*len(paths(seed, nil)), 255) {
				if len(seed) <= smallSeed {
					f.Add(byte(i), byte(n+1), seed)
				}
			}
		}
	}

	f.Fuzz(func(t *testing.T, which, how byte, b []byte) {
		if fields := paths(b, nil); how > 0 && int(how-1)/ways < len(fields) {
			b = blown(b, fields[int(how-1)/ways], int(how-1)%ways)
		}
		all[int(which)%len(all)].check(t, b)
	})
}

func (d Decoder) check(t *testing.T, b []byte) {
	constant := cmp.Or(d.Constant, 32<<10)
	used := 0
	for range 3 { // The first call fills pools, and the fuzzer has goroutines of its own.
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
	// blownBytes is the size of a field that is blown up.
	blownBytes = 64 << 10
	// smallSeed is the size up to which a seed is blown up.
	smallSeed = 1 << 10
	// maxDepth is how deep fields are looked for, and maxPaths how many.
	maxDepth, maxPaths = 5, 255 / ways
)

// The ways in which a field is blown up, that is, enlarged to blownBytes so that a decoder sees a very long list.
const (
	repeated    = iota
	emptied     // repeated without its content
	interleaved // likewise, with another field after each
	zeros       // as a packed list
	ones

	ways
)

type field struct {
	number     protowire.Number
	from, to   int
	content    []byte
	hasContent bool
}

// fieldsOf returns the first field of each number; none if b is no message.
func fieldsOf(b []byte) (all []field) {
	for at := 0; at < len(b) && len(all) < maxPaths; {
		number, typ, size := protowire.ConsumeField(b[at:])
		if size < 0 {
			return nil
		}

		f := field{number: number, from: at, to: at + size, hasContent: typ == protowire.BytesType}
		if _, _, tag := protowire.ConsumeTag(b[at:]); f.hasContent {
			f.content, _ = protowire.ConsumeBytes(b[at+tag:])
		}
		if !slices.ContainsFunc(all, func(had field) bool { return had.number == number }) {
			all = append(all, f)
		}

		at = f.to
	}

	return all
}

// paths returns the way to each field of a message, and of the messages in it.
func paths(b []byte, above []field) (all [][]field) {
	for _, f := range fieldsOf(b) {
		path := append(slices.Clip(above), f)
		all = append(all, path)
		if len(path) < maxDepth {
			all = append(all, paths(f.content, path)...)
		}
	}

	return all
}

// blown returns b with the field at the end of a path blown up.
func blown(b []byte, path []field, way int) []byte {
	f := path[0]
	with := func(content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, f.number, protowire.BytesType), content)
	}
	one := b[f.from:f.to]
	switch {
	case len(path) > 1:
		return slices.Concat(b[:f.from], with(blown(f.content, path[1:], way)), b[f.to:])
	case way >= zeros:
		return slices.Concat(b[:f.from], with(bytes.Repeat([]byte{byte(way - zeros)}, blownBytes)), b[f.to:])
	case way != repeated && f.hasContent:
		one = with(nil)
	}

	if way == interleaved {
		one = append(slices.Clip(one), 15<<3, 0)
	}

	return slices.Concat(b[:f.from], bytes.Repeat(one, blownBytes/len(one)+1), b[f.to:])
}
