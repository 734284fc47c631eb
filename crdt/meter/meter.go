// Package meter, which is internal, bounds the memory that untrusted bytes decode to. An element of a list takes the
// size of its type, however few bytes it has on the wire. Stored values must always decode, so no decoder has a limit
// of its own. Instead the code that receives untrusted bytes first decodes a copy of them with [Scale.Weigh]. That is a
// trial.
// It is an engine, and not for applications: see docs/stability.md.
//
// Before a decoder allocates, it reports the size and the bytes that it is reading. If those bytes lie inside the copy of a
// trial, the size counts towards that trial's limit. So the count reaches through nested codecs, and through generated code of
// any age. While no trial runs, a report costs one atomic load.
//
// The gateway, the grain's silo and a device make such trials. A report finds its trial by the address of the bytes,
// because a crdt.Codec has no context. The price is a second decoding of untrusted lists and maps. A new
// decoder of lists or maps must call [Grow] or [Entry].
package meter

import (
	"errors"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"
)

// PerByte is what may be counted for each byte. Texts and the copy are not counted, and bring that to less than 16.
const PerByte = 12

// ErrTooMuch says that bytes take more memory than a Scale allows.
var ErrTooMuch = errors.New("it takes too much memory for its size")

// Scale says what a trial may allocate.
type Scale struct {
	// Spare is allowed besides PerByte for each byte.
	Spare int
	// Reserve is told the total before each allocation, once that is above Free. Its error ends the trial. It may be nil.
	Reserve func(total int) error
}

// Free is the total up to which nothing is reserved.
const Free = 16 << 10

// For returns the Scale for messages of up to so many bytes.
func For(maxMessage int) Scale { return Scale{Spare: 16 * max(maxMessage, 1<<20)} }

// trial is one call of Weigh. Only the goroutine that decodes its copy changes it.
type trial struct {
	from, to    uintptr // the addresses of the copy
	total, most int64
	reserve     func(int) error
	err         error
}

var (
	running  atomic.Pointer[[]*trial] // nil for none; a list does not change
	changing sync.Mutex
)

// Weigh calls decode with a copy of b, and stops it before it allocates too much. The error is ErrTooMuch, or that of Reserve.
// Other faults of the bytes, panics too, are left to whoever decodes them for good.
func (s Scale) Weigh(b []byte, decode func([]byte)) (err error) {
	own := append(make([]byte, 0, len(b)+1), b...) // an empty part at the end has an address in it too
	t := &trial{from: address(own), most: PerByte*int64(len(b)) + int64(s.Spare), reserve: s.Reserve}
	t.to = t.from + uintptr(len(own))
	change(func(all []*trial) []*trial { return append(all, t) })

	defer func() {
		_ = recover()
		change(func(all []*trial) []*trial { return slices.DeleteFunc(all, func(o *trial) bool { return o == t }) })
		runtime.KeepAlive(own) // nothing else gets its addresses meanwhile
		err = t.err
	}()

	decode(own)
	return nil
}

// WeighValue is Weigh for the encoding of a value of a type. It makes no trial if no value of that size could matter.
func (s Scale) WeighValue(b []byte, of reflect.Type, decode func([]byte)) error {
	harmless := int64(s.Spare)
	if s.Reserve != nil {
		harmless = min(harmless, Free)
	}

	if int64(len(b))*shapeOf(of).densest <= harmless {
		return nil
	}

	return s.Weigh(b, func(b []byte) {
		pointers(b, of)
		decode(b)
	})
}

func change(f func([]*trial) []*trial) {
	changing.Lock()
	defer changing.Unlock()

	var all []*trial
	if had := running.Load(); had != nil {
		all = slices.Clone(*had)
	}

	all = f(all)
	if len(all) == 0 {
		running.Store(nil)
	} else {
		running.Store(&all)
	}
}

func address(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }

// trialOf returns the trial that decodes b, or nil.
func trialOf(b []byte) *trial {
	if all := running.Load(); all != nil {
		at := address(b)
		for _, t := range *all {
			if t.from <= at && at <= t.to {
				return t
			}
		}
	}

	return nil
}

// take ends the trial by a panic, so that no decoder takes the refusal for a fault of one element.
func (t *trial) take(bytes int64) {
	t.total += bytes
	switch {
	case t.err != nil:
	case t.total > t.most:
		t.err = ErrTooMuch
	case t.total > Free && t.reserve != nil:
		t.err = t.reserve(int(t.total))
	}

	if t.err != nil {
		panic(t.err)
	}
}

// Counts says whether b is decoded on trial.
func Counts(b []byte) bool { return running.Load() != nil && trialOf(b) != nil }

// Take counts n things of a size that the decoder of b is about to allocate.
func Take(b []byte, n int, size uintptr) {
	if running.Load() != nil {
		take(b, n, size)
	}
}

func take(b []byte, n int, size uintptr) {
	if t := trialOf(b); t != nil {
		t.take(int64(n) * int64(size))
	}
}

// Refuse ends the trial of b, if there is one. It is for forms that no encoder writes, and that cannot be counted.
func Refuse(b []byte) {
	if t := trialOf(b); t != nil {
		t.take(t.most + 1)
	}
}

// Grow is slices.Grow for the decoder of b. With nil for b, no trial counts the room.
func Grow[S ~[]T, T any](b []byte, s S, n int) S {
	if n <= cap(s)-len(s) {
		return s
	}

	size := unsafe.Sizeof(s[0])
	Take(b, len(s)+n, size)

	// A large step needs no spare room. Under the race detector, slices.Grow would allocate it twice.
	if len(s)+n > cap(s)+cap(s)/2 {
		Take(b, 1, rounding(uintptr(len(s)+n)*size))
		return append(make(S, 0, len(s)+n), s...)
	}

	s = slices.Grow(s, n)
	Take(b, cap(s)-len(s)-n, size)
	return s
}

// rounding is about what the runtime adds to an allocation, to fill a size class or a page.
func rounding(bytes uintptr) uintptr {
	const page = 8 << 10
	switch {
	case bytes <= 32: // these classes are 8 bytes apart
		return -bytes % 8
	case bytes <= 256:
		return -bytes % 16
	}

	return min(bytes/8, page)
}

// Entry counts a further entry of a map that has so many. The sizes are those of its keys and values.
func Entry(b []byte, entries int, key, value uintptr) {
	if running.Load() != nil {
		entry(b, entries, key, value)
	}
}

// entry follows the runtime's maps. They begin with one group of slots and double, and keep large things outside the slots.
func entry(b []byte, entries int, key, value uintptr) {
	const header, group, inline = 64, 8, 128
	const slotsEach = 6 // with those that a map has outgrown
	slot, outside := uintptr(1), uintptr(0)
	for _, size := range [...]uintptr{key, value} {
		if size > inline {
			outside = outside + size + size/8
			size = 8
		}
		slot += (size + 7) &^ 7
	}

	switch {
	case entries == 0:
		outside += header + (group+1)*slot
	case entries == group:
		outside += header + (group+1)*slotsEach*slot
	case entries > group:
		outside += slotsEach * slot
	}

	take(b, 1, outside)
}
