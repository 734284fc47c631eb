package flow

import (
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
)

// Go compiles generic code again in each package that instantiates it. So operators are not generic: they hold each element
// boxed, as an interface value. This file has the few generic functions that box and unbox. They are not inlined, because the
// compiler would copy their closures into each caller.
//
// Variables hold their elements encoded, but operators do not. A sorted group would decode an element for each
// comparison, and the key of a join has no codec.

// item is a boxed element with its weight.
type item = Weighted[any]

// codec encodes and decodes boxed elements.
type codec = crdt.Codec[any]

// as unboxes an element. It returns the zero E for nil.
func as[E any](boxed any) E {
	e, _ := boxed.(E)
	return e
}

//go:noinline
func boxedCodec[E any](c crdt.Codec[E]) codec {
	boxed := codec{
		Append: func(b []byte, e any) []byte { return c.Append(b, as[E](e)) },
		Decode: func(b []byte) (any, error) { return c.Decode(b) },
	}
	return boxedFor(boxed, reflect.TypeOf((*E)(nil)).Elem(), c.Clone != nil)
}

//go:noinline
func boxedFunc[A, B any](f func(A) B) func(any) any {
	return func(a any) any { return f(as[A](a)) }
}

//go:noinline
func boxedOrder[E any](cmp func(a, b E) int) func(a, b any) int {
	return func(a, b any) int { return cmp(as[E](a), as[E](b)) }
}

// twoParts builds and splits boxed elements that have two parts: entries or pairs.
type twoParts struct {
	combine func(first, second any) any
	split   func(whole any) (first, second any)
}

//go:noinline
func entries[K, V any]() twoParts {
	return twoParts{
		combine: func(k, v any) any { return Entry[K, V]{as[K](k), as[V](v)} },
		split: func(whole any) (k, v any) {
			e := as[Entry[K, V]](whole)
			return e.Key, e.Value
		},
	}
}

//go:noinline
func pairs[A, B any]() twoParts {
	return twoParts{
		combine: func(a, b any) any { return Pair[A, B]{as[A](a), as[B](b)} },
		split: func(whole any) (a, b any) {
			p := as[Pair[A, B]](whole)
			return p.A, p.B
		},
	}
}

// checkCodec returns an error unless bound, which is a crdt.Codec, is a codec for the element type of s.
func (s *Spec) checkCodec(bound any) error {
	if reflect.TypeOf(bound) != reflect.TypeOf(s.zeroCodec) {
		return fmt.Errorf("it is bound with a %T, not a %T", bound, s.zeroCodec)
	}
	return nil
}
