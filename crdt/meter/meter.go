// Package meter, which is internal, limits the memory that decoding untrusted bytes may allocate. An element of a list takes the
// size of its type, however few bytes it has on the wire. Stored values must always decode, so no decoder has a limit of its own.
// Instead, the code that receives untrusted bytes first decodes a copy of them in a dry run, with [Scale.Weigh]. This package is an
// engine, and not for applications: see docs/stability.md.
//
// Before a decoder allocates, it reports the size and the bytes that it is reading. If those bytes lie inside the copy of a
// dry run, the size counts towards that dry run's limit. So the accounting works across nested codecs, and across code that any
// release has generated. While no dry run is in progress, a report costs one atomic load.
//
// Dry runs take place at the gateway that receives a client's request, at the silo of the called grain, and on devices. A report
// is matched to its dry run by the address of the bytes, because a crdt.Codec has no context. The price is a second decoding of
// untrusted lists and maps. A new decoder of lists or maps must call [Grow] or [Entry].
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

// PerByte is how many bytes of allocations may be counted per byte of input. Strings and the dry run's copy are not counted.
// Including them, the total stays below 16 bytes per byte of input.
const PerByte = 12

// ErrTooMuch reports that decoding the bytes takes more memory than a Scale allows.
var ErrTooMuch = errors.New("it takes too much memory for its size")

// Scale is the allocation limit of a dry run of the decoder.
type Scale struct {
	// Spare is the number of bytes that are allowed in addition to PerByte per byte of input.
	Spare int
	// Reserve is called with the running total before each allocation, once the total exceeds Free. If it returns an error, the
	// dry run ends. It may be nil.
	Reserve func(total int) error
}

// Free is the number of bytes that a dry run may allocate without calling Scale.Reserve.
const Free = 16 << 10

// For returns the Scale for messages of up to maxMessage bytes.
func For(maxMessage int) Scale { return Scale{Spare: 16 * max(maxMessage, 1<<20)} }

// dryRun is the state of one call of Weigh. Only the goroutine that decodes the dry run's copy of the input changes it.
type dryRun struct {
	start, end   uintptr // the address range of the copy
	total, limit int64
	reserve      func(int) error
	err          error
}

var (
	running   atomic.Pointer[[]*dryRun] // nil if no dry run is in progress; the list is copied on write
	runningMu sync.Mutex
)

// Weigh measures the memory that decoding b needs, in a dry run: it calls decode with a copy of b, and stops it before it
// allocates too much. The error is ErrTooMuch, or the error from Reserve. Weigh ignores other decoding errors and panics, and
// leaves them to the code that does the real decoding.
func (s Scale) Weigh(b []byte, decode func([]byte)) (err error) {
	inputCopy := append(make([]byte, 0, len(b)+1), b...) // the extra byte gives an empty slice at the end an address inside the copy too
	t := &dryRun{start: address(inputCopy), limit: PerByte*int64(len(b)) + int64(s.Spare), reserve: s.Reserve}
	t.end = t.start + uintptr(len(inputCopy))
	updateRunning(func(dryRuns []*dryRun) []*dryRun { return append(dryRuns, t) })

	defer func() {
		_ = recover()
		updateRunning(func(dryRuns []*dryRun) []*dryRun {
			return slices.DeleteFunc(dryRuns, func(o *dryRun) bool { return o == t })
		})
		runtime.KeepAlive(inputCopy) // keeps other allocations from reusing its addresses during the dry run
		err = t.err
	}()

	decode(inputCopy)
	return nil
}

// WeighValue is like Weigh, for the encoding of a value of type typ. It skips the dry run if b is too short for any such value to
// reach a limit.
func (s Scale) WeighValue(b []byte, typ reflect.Type, decode func([]byte)) error {
	safeBytes := int64(s.Spare)
	if s.Reserve != nil {
		safeBytes = min(safeBytes, Free)
	}

	if int64(len(b))*allocBoundsOf(typ).maxPerByte <= safeBytes {
		return nil
	}

	return s.Weigh(b, func(b []byte) {
		chargePointers(b, typ)
		decode(b)
	})
}

// updateRunning replaces the list of active dry runs with the result of applying f to a copy of it.
func updateRunning(f func([]*dryRun) []*dryRun) {
	runningMu.Lock()
	defer runningMu.Unlock()

	var dryRuns []*dryRun
	if current := running.Load(); current != nil {
		dryRuns = slices.Clone(*current)
	}

	dryRuns = f(dryRuns)
	if len(dryRuns) == 0 {
		running.Store(nil)
	} else {
		running.Store(&dryRuns)
	}
}

func address(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }

// dryRunOf returns the dry run that decodes b, or nil.
func dryRunOf(b []byte) *dryRun {
	if dryRuns := running.Load(); dryRuns != nil {
		addr := address(b)
		for _, t := range *dryRuns {
			if t.start <= addr && addr <= t.end {
				return t
			}
		}
	}

	return nil
}

// charge adds bytes to the total. If the dry run is over its limit, charge ends it with a panic, so that no decoder mistakes the
// refusal for an error in a single element.
func (t *dryRun) charge(bytes int64) {
	t.total += bytes
	switch {
	case t.err != nil:
	case t.total > t.limit:
		t.err = ErrTooMuch
	case t.total > Free && t.reserve != nil:
		t.err = t.reserve(int(t.total))
	}

	if t.err != nil {
		panic(t.err)
	}
}

// Counts reports whether b is being decoded in a dry run.
func Counts(b []byte) bool { return running.Load() != nil && dryRunOf(b) != nil }

// Take counts n values of the given size that the decoder of b is about to allocate.
func Take(b []byte, n int, size uintptr) {
	if running.Load() != nil {
		chargeDryRun(b, n, size)
	}
}

func chargeDryRun(b []byte, n int, size uintptr) {
	if t := dryRunOf(b); t != nil {
		t.charge(int64(n) * int64(size))
	}
}

// Refuse ends the dry run of b, if there is one. It is for encodings that no encoder produces, and whose cost cannot be counted.
func Refuse(b []byte) {
	if t := dryRunOf(b); t != nil {
		t.charge(t.limit + 1)
	}
}

// Grow is slices.Grow for the decoder of b. If b is nil, no dry run counts the added capacity.
func Grow[S ~[]T, T any](b []byte, s S, n int) S {
	if n <= cap(s)-len(s) {
		return s
	}

	size := unsafe.Sizeof(s[0])
	Take(b, len(s)+n, size)

	// A large increase needs no spare capacity. Under the race detector, slices.Grow would allocate it twice.
	if len(s)+n > cap(s)+cap(s)/2 {
		Take(b, 1, sizeClassPadding(uintptr(len(s)+n)*size))
		return append(make(S, 0, len(s)+n), s...)
	}

	s = slices.Grow(s, n)
	Take(b, cap(s)-len(s)-n, size)
	return s
}

// sizeClassPadding estimates how many bytes the runtime adds to an allocation to fill a size class or a page.
func sizeClassPadding(bytes uintptr) uintptr {
	const page = 8 << 10
	switch {
	case bytes <= 32: // these classes are 8 bytes apart
		return -bytes % 8
	case bytes <= 256:
		return -bytes % 16
	}

	return min(bytes/8, page)
}

// Entry counts one more entry of a map that already has the given number of entries. key and value are the sizes of its key and
// value types.
func Entry(b []byte, entries int, key, value uintptr) {
	if running.Load() != nil {
		chargeEntry(b, entries, key, value)
	}
}

// chargeEntry models the runtime's maps. They start with one group of slots (places for a key and its value), grow by doubling,
// and store large keys and values outside the slots.
func chargeEntry(b []byte, entries int, key, value uintptr) {
	const header, group, inline = 64, 8, 128
	const slotsPerEntry = 6 // including the slots of tables that the map has outgrown
	slotSize, extraBytes := uintptr(1), uintptr(0)
	for _, size := range [...]uintptr{key, value} {
		if size > inline {
			extraBytes = extraBytes + size + size/8
			size = 8
		}
		slotSize += (size + 7) &^ 7
	}

	switch {
	case entries == 0:
		extraBytes += header + (group+1)*slotSize
	case entries == group:
		extraBytes += header + (group+1)*slotsPerEntry*slotSize
	case entries > group:
		extraBytes += slotsPerEntry * slotSize
	}

	chargeDryRun(b, 1, extraBytes)
}
