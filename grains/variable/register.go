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
	return newVar(name, options, func(p Place, id wire.ID) *RegisterHandle[V] { return &RegisterHandle[V]{base: at(p, id)} })
}

// RegisterKind returns the kind of a register, for generated code.
func RegisterKind[V any](v Var[*RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return source(v, rowCodec(value), newRegister(value, elementTypeOf(value)))
}

// RegisterKindBy returns the kind of a family of registers, for generated code.
func RegisterKindBy[K comparable, V any](f Family[K, *RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return sourceBy(f, rowCodec(value), newRegister(value, elementTypeOf(value)))
}

// registerEngine is the engine of a Register.
type registerEngine interface {
	engine
	// set writes a value. at is 0, or the negative time of a move: see keptTime.
	set(ctx context.Context, h base, v encoding, at int64) error
	value(ctx context.Context, h base) (optional, error)
	state(ctx context.Context, h base) ([]byte, error)
	watch(ctx context.Context, h base, at *Cursor) iter.Seq2[optional, error]
	// judgedWrite is [Assigned].
	judgedWrite(a *wire.Asked) (encoding, error)
}

// optional is a value, if there is one.
type optional struct {
	value encoding
	held  bool
}

// decodeOptional returns the zero V for none.
func decodeOptional[V any](codec wire.Codec[V], o optional) (v V) {
	if o.held {
		v = decode(codec, o.value)
	}
	return v
}

func (h *RegisterHandle[V]) open() (registerEngine, wire.Codec[V], error) {
	return engineOf[registerEngine, wire.Codec[V]](h.base, "Register")
}

// Set writes v, with a timestamp that is later than that of what the nearest replica holds, whatever that
// replica's clock says.
func (h *RegisterHandle[V]) Set(ctx context.Context, v V) error {
	l, value, err := h.open()
	if err != nil {
		return err
	}
	return l.set(ctx, h.base, encode(value, v), 0)
}

// Value is what was written last, as far as the nearest replica knows; set is false if nothing was.
func (h *RegisterHandle[V]) Value(ctx context.Context) (v V, set bool, err error) {
	l, value, err := h.open()
	if err != nil {
		return v, false, err
	}

	last, err := l.value(ctx, h.base)
	return decodeOptional(value, last), last.held, err
}

// Read calls use with the register at the nearest replica, which has the time of its write too. use must neither change nor
// keep it.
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
