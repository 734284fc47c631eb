package variable

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// question is what a replica answers, so that its state stays there.
type question uint64

// The numbers are part of the protocol: none is used again, also not for another type.
const (
	askHeld  question = 1 // of a set: which of some elements it holds. The answer is a byte for each
	askLen   question = 2 // of a set: how many elements it holds
	askValue question = 3 // of a counter
	askEntry question = 4 // of a map: the value of a key. The answer is empty if there is none, and else begins with a 1
	askOn    question = 5 // of a flag
	askCount question = 6 // of a bounded counter
	askSum   question = 7 // of a grow-only counter
)

// encode returns the question:
//
//	1 number  2 arguments, repeated
func (q question) encode(arguments [][]byte) []byte {
	b := wire.AppendUint(nil, 1, uint64(q))
	for _, a := range arguments {
		b = wire.AppendText(append(b, 2<<3|2), a)
	}
	return b
}

// answers is what a type answers to a question about a state.
type answers[L any] func(state L, q question, arguments [][]byte) ([]byte, error)

// errUnasked says that a type does not know the question. Then the state is sent.
var errUnasked = fmt.Errorf("no question about this type: %w", wire.ErrUnsupported)

// Answer implements wire.AnsweringLattice.
func (t *typed[L, O]) Answer(state wire.Object, asked []byte) (answer []byte, ok bool) {
	o, ok := state.(interface{ state() L })
	if !ok || t.answers == nil {
		return nil, false
	}
	var q uint64
	var arguments [][]byte
	err := wire.EachField(asked, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			q, err = f.Uint()
		case 2:
			var a []byte
			a, err = f.Bytes()
			arguments = append(arguments, a)
		}
		return err
	})
	if err == nil {
		answer, err = t.answers(o.state(), question(q), arguments)
	}
	return answer, err == nil
}

// codec returns what the arguments of questions are encoded with. Only the lattice of states of type L has this method.
func (t *typed[L, O]) codec(L) any { return t.arguments }

// ask calls of with the state if this node has it. Otherwise a replica answers the question, whose arguments are made
// then. Silos of older builds send the state instead.
func ask[L, A any](ctx context.Context, h base, q question, arguments func(codec any) [][]byte, of func(L) A, decode func([]byte) (A, error)) (a A, err error) {
	asked := wire.Question{
		Encode: func() []byte {
			k, _ := h.engine.Hosted(h.id.Kind())
			if k.Variable() == nil {
				return nil
			}
			l, ok := k.Variable().Lattice.(interface{ codec(L) any })
			if !ok {
				return nil // the variable is of another type, as reading its state shows
			}
			var none L
			if arguments == nil {
				return q.encode(nil)
			}
			return q.encode(arguments(l.codec(none)))
		},
		Answered: func(b []byte) (err error) {
			a, err = decode(b)
			return err
		},
	}
	err = read(wire.WithQuestion(ctx, &asked), h, func(state L) { a = of(state) })
	return a, err
}

// askFor asks for something without arguments.
func askFor[L, A any](ctx context.Context, h base, q question, codec wire.Codec[A], of func(L) A) (A, error) {
	return ask(ctx, h, q, nil, of, codec.Decode)
}

// answer is the answers of a type that knows one such question.
func answer[L, A any](q question, codec wire.Codec[A], of func(L) A) answers[L] {
	return func(state L, asked question, _ [][]byte) ([]byte, error) {
		if asked != q {
			return nil, errUnasked
		}
		return codec.Append(nil, of(state)), nil
	}
}

// collection is a set of any kind.
type collection[E any] interface {
	Contains(E) bool
	Len() int
}

// setAnswers are the answers of a set.
func setAnswers[L collection[E], E any](elem wire.Codec[E]) answers[L] {
	return func(set L, q question, arguments [][]byte) ([]byte, error) {
		switch q {
		case askLen:
			return lengths.Append(nil, set.Len()), nil
		case askHeld:
			held := make([]byte, len(arguments))
			for i, b := range arguments {
				e, err := elem.Decode(b)
				if err != nil {
					return nil, err
				}
				if set.Contains(e) {
					held[i] = 1
				}
			}
			return held, nil
		}
		return nil, errUnasked
	}
}

// The codecs of answers.
var (
	lengths  = wire.IntCodec[int]()
	numbers  = wire.IntCodec[int64]()
	amounts  = wire.UintCodec[uint64]()
	booleans = wire.BoolCodec[bool]()
)

// holds asks a set for one element.
func holds[L collection[E], E any](ctx context.Context, h base, e E) (bool, error) {
	held, err := holdsOf[L](ctx, h, []E{e})
	return err == nil && held[0], err
}

// holdsOf asks a set which of some elements it holds.
func holdsOf[L collection[E], E any](ctx context.Context, h base, some []E) ([]bool, error) {
	held := make([]bool, len(some))
	return ask(ctx, h, askHeld,
		func(codec any) [][]byte {
			arguments := make([][]byte, len(some))
			for i, e := range some {
				arguments[i] = codec.(wire.Codec[E]).Append(nil, e)
			}
			return arguments
		},
		func(set L) []bool {
			for i, e := range some {
				held[i] = set.Contains(e)
			}
			return held
		},
		func(b []byte) ([]bool, error) {
			if len(b) != len(some) {
				return nil, fmt.Errorf("%w: an answer about %d elements, of %d", wire.ErrDecode, len(b), len(some))
			}
			for i := range b {
				held[i] = b[i] == 1
			}
			return held, nil
		})
}

// entryCodec encodes keys and values of a map.
type entryCodec[K, V any] struct {
	key   wire.Codec[K]
	value wire.Codec[V]
}

// entry is the value of a key, if there is one.
type entry[V any] struct {
	value V
	held  bool
}

// mapAnswers are the answers of a map.
func mapAnswers[M interface{ Get(K) (V, bool) }, K, V any](codec entryCodec[K, V]) answers[M] {
	return func(m M, q question, arguments [][]byte) ([]byte, error) {
		if q != askEntry || len(arguments) != 1 {
			return nil, errUnasked
		}
		k, err := codec.key.Decode(arguments[0])
		if err != nil {
			return nil, err
		}
		v, held := m.Get(k)
		if !held {
			return nil, nil
		}
		return codec.value.Append([]byte{1}, v), nil
	}
}

// get asks a map for the value of a key.
func get[M interface{ Get(K) (V, bool) }, K, V any](ctx context.Context, h base, k K) (v V, held bool, err error) {
	var codec entryCodec[K, V]
	e, err := ask(ctx, h, askEntry,
		func(of any) [][]byte {
			codec = of.(entryCodec[K, V])
			return [][]byte{codec.key.Append(nil, k)}
		},
		func(m M) (e entry[V]) {
			e.value, e.held = m.Get(k)
			return e
		},
		func(b []byte) (e entry[V], err error) {
			if len(b) > 0 {
				e.held = true
				e.value, err = codec.value.Decode(b[1:])
			}
			return e, err
		})
	return e.value, e.held, err
}
