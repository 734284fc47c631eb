package meter

import (
	"reflect"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// Generated decoders report their lists and maps, but not what they allocate for pointer fields. This file computes an upper
// bound for those allocations from the Go type (see allocBounds) and from the number of nested protobuf messages in the bytes. A
// target is the value that a pointer points to. This file also gives WeighValue the maximum cost of one byte, so that small
// values need no dry run.

// Pointers counts the memory that the pointers of the T encoded in b may point to. Generated code allocates that memory without
// reporting it. Lists and maps in the value report their own allocations, including those for the pointers in their elements.
func Pointers[T any](b []byte) {
	if running.Load() != nil {
		chargePointers(b, reflect.TypeOf((*T)(nil)).Elem())
	}
}

// Failed counts the pointer target that the decoder of a T may have allocated for bytes that were not a valid message. It is for
// callers that continue after an error.
func Failed[T any](b []byte) {
	if t := dryRunOf(b); t != nil {
		t.charge(allocBoundsOf(reflect.TypeOf((*T)(nil)).Elem()).largestTarget)
	}
}

// chargePointers does not know field numbers. It assumes that each nested message allocates the largest pointer target, until all
// targets are counted.
func chargePointers(b []byte, typ reflect.Type) {
	if t := dryRunOf(b); t != nil {
		s := allocBoundsOf(typ)
		t.chargeMessages(b, s.largestTarget, s.targetBytes, 0)
	}
}

// maxDepth exceeds the nesting depth that any decoder reaches.
const maxDepth = 4096

// chargeMessages counts size for each nested message in b, until remaining is used up. It returns the rest of remaining, and
// whether b looks like a message: b consists only of fields, or has a length-delimited field. Strings and other bytes seldom do.
// Each field also counts one byte, which bounds the running time.
func (t *dryRun) chargeMessages(b []byte, size, remaining int64, depth int) (_ int64, isMessage bool) {
	for len(b) > 0 && remaining > 0 && depth < maxDepth {
		number, typ, tag := protowire.ConsumeTag(b)
		if tag < 0 || typ == protowire.StartGroupType {
			break
		}

		n := protowire.ConsumeFieldValue(number, typ, b[tag:])
		if n < 0 {
			break
		}

		t.charge(1)
		if typ == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(b[tag:])
			var nested bool
			remaining, nested = t.chargeMessages(inner, size, remaining, depth+1)
			if nested && remaining > 0 {
				t.charge(min(size, remaining))
				remaining -= size
			}

			isMessage = true
		}

		b = b[tag+n:]
	}

	return remaining, isMessage || len(b) == 0
}

// allocBounds describes how much memory the values of a type may allocate.
type allocBounds struct {
	targetBytes, largestTarget int64 // the total size of the targets of its pointers, and the size of the largest target
	maxPerByte                 int64 // an upper bound on the bytes that are counted per byte of input
}

// unbounded represents a size without a limit.
const unbounded = 1 << 31

var allocBoundsCache sync.Map // caches an *allocBounds for each reflect.Type

func allocBoundsOf(t reflect.Type) *allocBounds {
	if s, ok := allocBoundsCache.Load(t); ok {
		return s.(*allocBounds)
	}

	s := new(allocBounds)
	s.targetBytes = s.sumTargets(t, map[reflect.Type]int64{})
	s.measure(t, map[reflect.Type]bool{})
	allocBoundsCache.Store(t, s)

	return s
}

// sumTargets returns the total size of everything that is reachable through the pointers in t. Only exported fields are encoded.
func (s *allocBounds) sumTargets(t reflect.Type, known map[reflect.Type]int64) (sum int64) {
	if sum, ok := known[t]; ok {
		return sum
	}

	known[t] = unbounded // the result for a type that refers to itself
	switch t.Kind() {
	case reflect.Pointer:
		size := int64(t.Elem().Size()+t.Elem().Size()/8) + 8 // the allocator rounds up
		s.largestTarget, sum = max(s.largestTarget, size), size+s.sumTargets(t.Elem(), known)
	case reflect.Struct: // arrays are omitted: their elements are decoded like those of a list
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				sum += s.sumTargets(f.Type, known)
			}
		}
	}

	known[t] = min(sum, unbounded)
	return known[t]
}

// measure raises maxPerByte to the value that t and its parts require.
func (s *allocBounds) measure(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] {
		return
	}

	seen[t] = true
	measureElem := func(size uintptr) {
		s.measure(t.Elem(), seen)
		s.maxPerByte = min(unbounded, max(s.maxPerByte, 8*int64(size+16)))
	}

	switch t.Kind() {
	case reflect.Interface:
		s.maxPerByte = unbounded
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				s.measure(f.Type, seen)
			}
		}
	case reflect.Map:
		measureElem(t.Key().Size() + t.Elem().Size())
	case reflect.Pointer:
		measureElem(t.Elem().Size())
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() != reflect.Uint8 {
			measureElem(t.Elem().Size())
		}
	}
}
