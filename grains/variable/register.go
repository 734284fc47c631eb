package variable

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// RegisterHandle is a handle on a last-writer-wins register: of concurrent writes, the one with the later timestamp
// wins on every replica.
type RegisterHandle[V any] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[V]
	base
}

// Register declares a last-writer-wins register.
func Register[V any](name string, options ...Option) Var[*RegisterHandle[V]] {
	return newVar(name, options, func(p Place, id wire.ID) *RegisterHandle[V] { return &RegisterHandle[V]{base: newBase(p, id)} })
}

// RegisterKind returns the kind of a register, for generated code.
func RegisterKind[V any](v Var[*RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return sourceKind(v, rowCodec(value), newRegister(value, elementTypeOf(value)))
}

// RegisterKindBy returns the kind of a family of registers, for generated code.
func RegisterKindBy[K comparable, V any](f Family[K, *RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return sourceKindBy(f, rowCodec(value), newRegister(value, elementTypeOf(value)))
}

// registerImpl is the non-generic implementation of a Register: see encoding.go.
type registerImpl interface {
	encodedImpl
	// set writes a value. timestamp is 0, or the negated timestamp of a write by dataflow.Move: see chooseTimestamp.
	set(ctx context.Context, h base, v encoding, timestamp int64) error
	value(ctx context.Context, h base) (optional, error)
	state(ctx context.Context, h base) ([]byte, error)
	watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[optional, error]
	// describeWrite implements [Assigned].
	describeWrite(request *wire.Asked) (encoding, error)
}

// optional is a value that may be absent.
type optional struct {
	value   encoding
	present bool
}

// decodeOptional decodes o, or returns the zero V if o is absent.
func decodeOptional[V any](codec wire.Codec[V], o optional) (v V) {
	if o.present {
		v = decode(codec, o.value)
	}
	return v
}

func (h *RegisterHandle[V]) open() (registerImpl, wire.Codec[V], error) {
	return implOf[registerImpl, wire.Codec[V]](h.base, "Register")
}

// Set writes v. Its timestamp is later than that of the nearest replica's current value, regardless of that replica's clock.
func (h *RegisterHandle[V]) Set(ctx context.Context, v V) error {
	l, value, err := h.open()
	if err != nil {
		return err
	}
	return l.set(ctx, h.base, encode(value, v), 0)
}

// Value returns the last value written, as far as the nearest replica knows. set is false if nothing was written.
func (h *RegisterHandle[V]) Value(ctx context.Context) (v V, set bool, err error) {
	l, value, err := h.open()
	if err != nil {
		return v, false, err
	}

	last, err := l.value(ctx, h.base)
	return decodeOptional(value, last), last.present, err
}

// Read calls use with the register at the nearest replica, which also holds the timestamp of its write. use must neither change
// nor keep it.
func (h *RegisterHandle[V]) Read(ctx context.Context, use func(*crdt.Register[V])) error {
	l, value, err := h.open()
	if err != nil {
		return err
	}

	state, err := l.state(ctx, h.base)
	if err != nil {
		return err
	}

	r, err := crdt.DecodeRegister(state, value)
	if err == nil {
		use(r)
	}

	return err
}
