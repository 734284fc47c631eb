package meter

import (
	"reflect"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// Generated decoders report their lists and maps, but not what they allocate for pointer fields. This file estimates that
// from above, from the Go type (shape) and from the number of nested messages in the bytes. It also gives WeighValue the
// most that one byte can cost, so that small values need no trial.

// Pointers counts what the pointers of a T that b encodes may point to. Generated code allocates that without saying so. Lists
// and maps in the value count for themselves, and for the pointers of their elements.
func Pointers[T any](b []byte) {
	if running.Load() != nil {
		pointers(b, reflect.TypeOf((*T)(nil)).Elem())
	}
}

// Failed counts the target that the decoder of a T may have allocated for bytes that were no message. It is for callers that go
// on after an error.
func Failed[T any](b []byte) {
	if t := trialOf(b); t != nil {
		t.take(shapeOf(reflect.TypeOf((*T)(nil)).Elem()).largest)
	}
}

// pointers knows no field numbers. It takes each nested message for the largest target, until all targets are counted.
func pointers(b []byte, of reflect.Type) {
	if t := trialOf(b); t != nil {
		s := shapeOf(of)
		t.messages(b, s.largest, s.targets, 0)
	}
}

// maxDepth is above the depth to which decoders go.
const maxDepth = 4096

// messages counts size for each nested message in b, until left is used up. It returns what is left, and whether b looks
// like a message: it has nothing but fields, or has a length-delimited one. Texts and other bytes seldom do. Each field also
// counts one byte, which bounds the time.
func (t *trial) messages(b []byte, size, left int64, depth int) (_ int64, is bool) {
	for len(b) > 0 && left > 0 && depth < maxDepth {
		number, typ, tag := protowire.ConsumeTag(b)
		if tag < 0 || typ == protowire.StartGroupType {
			break
		}

		n := protowire.ConsumeFieldValue(number, typ, b[tag:])
		if n < 0 {
			break
		}

		t.take(1)
		if typ == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(b[tag:])
			var nested bool
			left, nested = t.messages(inner, size, left, depth+1)
			if nested && left > 0 {
				t.take(min(size, left))
				left -= size
			}

			is = true
		}

		b = b[tag+n:]
	}

	return left, is || len(b) == 0
}

// shape is what the values of a type may allocate.
type shape struct {
	targets, largest int64 // the sum of the sizes behind its pointers, and the largest of them
	densest          int64 // an upper bound of what is counted for one byte of input
}

// endless stands for a size without a bound.
const endless = 1 << 31

var shapes sync.Map // a *shape by its reflect.Type

func shapeOf(t reflect.Type) *shape {
	if s, ok := shapes.Load(t); ok {
		return s.(*shape)
	}

	s := new(shape)
	s.targets = s.behind(t, map[reflect.Type]int64{})
	s.measure(t, map[reflect.Type]bool{})
	shapes.Store(t, s)

	return s
}

// behind returns the size of all that the pointers in t lead to. Only exported fields travel.
func (s *shape) behind(t reflect.Type, known map[reflect.Type]int64) (sum int64) {
	if sum, ok := known[t]; ok {
		return sum
	}

	known[t] = endless // if it leads to itself
	switch t.Kind() {
	case reflect.Pointer:
		size := int64(t.Elem().Size()+t.Elem().Size()/8) + 8 // the allocator rounds up
		s.largest, sum = max(s.largest, size), size+s.behind(t.Elem(), known)
	case reflect.Struct: // the elements of an array are read as those of a list
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				sum += s.behind(f.Type, known)
			}
		}
	}

	known[t] = min(sum, endless)
	return known[t]
}

// measure raises densest to what t and its parts need.
func (s *shape) measure(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] {
		return
	}

	seen[t] = true
	holds := func(size uintptr) {
		s.measure(t.Elem(), seen)
		s.densest = min(endless, max(s.densest, 8*int64(size+16)))
	}

	switch t.Kind() {
	case reflect.Interface:
		s.densest = endless
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				s.measure(f.Type, seen)
			}
		}
	case reflect.Map:
		holds(t.Key().Size() + t.Elem().Size())
	case reflect.Pointer:
		holds(t.Elem().Size())
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() != reflect.Uint8 {
			holds(t.Elem().Size())
		}
	}
}
