package wire

import (
	"encoding/binary"
	"math"
	"sync"
	"time"
)

// This file has the building blocks of the encoders that grainc generates. The format is protobuf's. Those encoders write the tag
// of a field themselves, as constant bytes, and omit fields that are zero. For a nested message they reserve one byte for its
// length, append the content, and then call Sealed to fill the length in.

// maxScratch is the capacity of the largest buffer that is returned to the pool.
const maxScratch = 64 << 10

// Scratch is a pooled buffer that lasts for one encoding. Encoders that have no buffer to append to use one, so that their
// only allocation is the copy of the result.
type Scratch struct{ b []byte }

var scratchPool = sync.Pool{New: func() any { return &Scratch{make([]byte, 0, 512)} }}

// NewScratch returns an empty Scratch, which the caller owns until it calls Copy.
func NewScratch() *Scratch { return scratchPool.Get().(*Scratch) }

// Bytes returns the empty slice to append the encoding to.
func (s *Scratch) Bytes() []byte { return s.b[:0] }

// Copy returns a copy of b, which is the result of appending to Bytes, and returns s to the pool. It returns nil if b is empty.
func (s *Scratch) Copy(b []byte) []byte {
	c := append([]byte(nil), b...)
	s.release(b)
	return c
}

func (s *Scratch) release(b []byte) {
	if cap(b) <= maxScratch {
		s.b = b
		scratchPool.Put(s)
	}
}

// ZigZag returns the zigzag encoding of a signed number, in which small numbers of either sign are short.
func ZigZag[T Signed](v T) uint64 { return uint64(int64(v)<<1) ^ uint64(int64(v)>>63) }

// AppendVarint appends a number, in as few bytes as it needs.
func AppendVarint(b []byte, v uint64) []byte {
	for v >= 0x80 {
		b = append(b, byte(v)|0x80)
		v >>= 7
	}
	return append(b, byte(v))
}

// AppendText appends a string or a byte slice, prefixed with its length.
func AppendText[T ~string | ~[]byte](b []byte, v T) []byte {
	return append(AppendVarint(b, uint64(len(v))), v...)
}

// Bits32 returns the bits that encode a float32.
func Bits32[T ~float32](v T) uint32 { return math.Float32bits(float32(v)) }

// Bits64 returns the bits that encode a float64.
func Bits64[T ~float64](v T) uint64 { return math.Float64bits(float64(v)) }

// Append32 appends four bytes in little-endian order.
func Append32(b []byte, bits uint32) []byte { return binary.LittleEndian.AppendUint32(b, bits) }

// Append64 appends eight bytes in little-endian order.
func Append64(b []byte, bits uint64) []byte { return binary.LittleEndian.AppendUint64(b, bits) }

// AppendMoment appends a timestamp as a length-prefixed message of seconds (field 1) and nanoseconds (field 2) since 1970 UTC.
func AppendMoment(b []byte, v time.Time) []byte {
	start := len(b)
	b = append(b, 0) // one byte holds the length, because the message has at most 18 bytes
	if sec := v.Unix(); sec != 0 {
		b = AppendVarint(append(b, 1<<3), ZigZag(sec))
	}
	if nano := v.Nanosecond(); nano != 0 {
		b = AppendVarint(append(b, 2<<3), ZigZag(nano))
	}

	b[start] = byte(len(b) - start - 1)
	return b
}

// Sealed fills in a length prefix: it writes the length of b[start:] into the byte that was reserved at b[start-1]. If the length
// needs more bytes, it moves the content.
func Sealed(b []byte, start int) []byte {
	if size := len(b) - start; size < 1<<7 {
		b[start-1] = byte(size)
		return b
	}
	return fillLongLength(b, start)
}

func fillLongLength(b []byte, start int) []byte {
	var buf [10]byte
	size := len(b) - start
	prefix := AppendVarint(buf[:0], uint64(size))
	b = append(b, prefix[1:]...)
	copy(b[start-1+len(prefix):], b[start:start+size])
	copy(b[start-1:], prefix)

	return b
}

// SealedUnlessEmpty finishes the field that begins at b[start], whose tag and reserved length byte take headerLen bytes. If
// content follows them, it calls Sealed. Otherwise it removes the field.
func SealedUnlessEmpty(b []byte, start, headerLen int) []byte {
	if len(b) == start+headerLen {
		return b[:start]
	}
	return Sealed(b, start+headerLen)
}

// PackBools appends booleans as the content of a packed field.
func PackBools[T ~bool](b []byte, v []T) []byte {
	for _, x := range v {
		if x {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
	}

	return b
}

// PackInts appends signed integers as the content of a packed field.
func PackInts[T Signed](b []byte, v []T) []byte {
	for _, x := range v {
		b = AppendVarint(b, ZigZag(x))
	}
	return b
}

// PackUints appends unsigned integers as the content of a packed field.
func PackUints[T Unsigned](b []byte, v []T) []byte {
	for _, x := range v {
		b = AppendVarint(b, uint64(x))
	}
	return b
}

// PackFloat32s appends float32s as the content of a packed field.
func PackFloat32s[T ~float32](b []byte, v []T) []byte {
	for _, x := range v {
		b = Append32(b, Bits32(x))
	}
	return b
}

// PackFloat64s appends float64s as the content of a packed field.
func PackFloat64s[T ~float64](b []byte, v []T) []byte {
	for _, x := range v {
		b = Append64(b, Bits64(x))
	}
	return b
}
