package crdt

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/zeebo/xxh3"
)

// extreme is the state of a MaxRegister or a MinRegister. Its methods take the argument direction, which is +1 for a maximum and
// -1 for a minimum. Values that compare as equal are ordered by their canonical bytes, so that replicas agree on which one stays.
type extreme[V any] struct {
	codec Codec[V]
	order func(a, b V) int
	set   bool
	value withRaw[V] // see rawbytes.go; never undecodable, because such a value cannot be ordered
}

// adopt copies the codec and the order from o if x lacks them.
func (x *extreme[V]) adopt(o *extreme[V]) {
	x.codec = codecOr(x.codec, o.codec)
	if x.order == nil {
		x.order = o.order
	}
}

func (x *extreme[V]) empty() bool { return x == nil || !x.set }

// compare orders two states by their values, in the given direction. The empty state is below all others.
func (x *extreme[V]) compare(o *extreme[V], direction int) int {
	switch {
	case x.empty() || o.empty():
		return cmp.Compare(boolInt(!x.empty()), boolInt(!o.empty()))
	case x == o:
		return 0
	}

	merged := *x
	merged.adopt(o)
	if merged.order == nil {
		panic("crdt: a maximum or minimum register without an order: make it by its New function")
	}

	c := merged.order(x.value.v, o.value.v)
	if c == 0 {
		mustHaveCodec(merged.codec)
		c = bytes.Compare(x.value.append(nil, merged.codec), o.value.append(nil, merged.codec))
	}

	return cmp.Compare(c, 0) * direction
}

func (x *extreme[V]) join(delta *extreme[V], direction int) *extreme[V] {
	if delta == nil {
		return nil
	}

	x.adopt(delta)
	if delta.compare(x, direction) <= 0 {
		return nil
	}

	x.set, x.value = true, delta.value
	return x.clone()
}

// write returns the delta of writing v.
func (x *extreme[V]) write(v V) *extreme[V] {
	return &extreme[V]{codec: x.codec, order: x.order, set: true, value: canonical(v)}
}

func (x *extreme[V]) get() (v V, ok bool) {
	if x == nil {
		return v, false
	}
	return x.value.v, x.set
}

func (x *extreme[V]) clone() *extreme[V] {
	if x == nil {
		return &extreme[V]{}
	}
	c := *x
	return &c
}

func (x *extreme[V]) hash() uint64 {
	if x.empty() {
		return 0
	}
	mustHaveCodec(x.codec)
	return xxh3.Hash(x.append(nil, x.codec))
}

func (x *extreme[V]) text(name string) string {
	if x.empty() {
		return name + "()"
	}
	return fmt.Sprintf("%s(%v)", name, x.value.v)
}

func (x *extreme[V]) json() ([]byte, error) {
	if x.empty() {
		return []byte("null"), nil
	}
	return json.Marshal(x.value.v)
}

func (x *extreme[V]) append(b []byte, codec Codec[V]) []byte {
	b = appendVersion(b)
	if x.empty() {
		return b
	}
	return x.value.appendField(b, 2, codec)
}

func (x *extreme[V]) decode(b []byte, message string) (*extreme[V], error) {
	r := reader{message: message, b: b}
	r.version()

	for r.optional(2) {
		reread := r
		x.set, x.value = true, readWithRaw(&r, x.codec)
		if x.value.raw.isUndecodable() {
			decodeValue(&reread, x.codec) // an undecodable value cannot be ordered, so fail with the codec's error
			return nil, reread.err
		}
	}

	return finished(&r, x)
}

func (x *extreme[V]) digest() []byte {
	if x.empty() {
		return appendVersion(nil)
	}
	mustHaveCodec(x.codec)
	return x.append(nil, x.codec)
}

func (x *extreme[V]) since(digest []byte, message string, direction int) (*extreme[V], error) {
	other := &extreme[V]{}
	if x != nil {
		other.adopt(x)
	}
	if other.codec.Decode == nil { // x has no codec, so it is empty and has nothing to send: only check the digest's form
		other.codec.Decode = func([]byte) (v V, err error) { return v, nil }
	}

	other, err := other.decode(digest, message)
	if err != nil || x.compare(other, direction) <= 0 {
		return nil, err
	}

	return x.clone(), nil
}
