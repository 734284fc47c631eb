package variable

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A read that needs one fact, such as Contains or Len, sends a question to the replica, so that the state need not travel.
// The handle calls ask or lookUp, which put the question into the context of an ordinary read. If the state is on this node,
// the read uses it and the question is never encoded. Otherwise the replica calls Answer. A replica that cannot answer sends
// its state, and the handle computes the result from that.

// question is the number of a read that a replica can answer without sending its state.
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

	askTextLen question = 8  // of a text
	askSplice  question = 9  // of a text: the probe at a position that deletes so many; see sequence.go
	askTextEnd question = 10 // of a text: the probe at its end
	askListEnd question = 11 // of a list: likewise

	askRecord question = 12 // of a merging map: the records of some keys, as a state
)

// inquiry is a question with its arguments, as it is sent to a replica.
type inquiry struct {
	question  question `pb:"1"`
	arguments [][]byte `pb:"2,counted"`
	mask      string   `pb:"3,max=maxMask"` // the fields that the caller's build knows: see mask.go
	// With partial, askRecord requires only these fields of each record. Older replicas send all.
	partial bool     `pb:"4"`
	fields  []uint32 `pb:"5,limit=maxAskedFields"`
}

func (q question) encode(arguments [][]byte, mask string) []byte {
	return putInquiry(nil, &inquiry{question: q, arguments: arguments, mask: mask})
}

// answers is a type's function that answers a question about a state. mask is that of the caller's build.
type answers[L any] func(state L, q question, arguments [][]byte, mask string) ([]byte, error)

// errUnasked says that a type does not know the question. Then the state is sent.
var errUnasked = fmt.Errorf("no question about this type: %w", wire.ErrUnsupported)

// Answer implements wire.AnsweringLattice.
func (t *typed[L, O]) Answer(state wire.Object, asked []byte) (answer []byte, ok bool) {
	o, ok := state.(interface{ state() L })
	if !ok || t.answers == nil {
		return nil, false
	}

	var q inquiry
	err := takeInquiry(asked, &q)
	if err == nil {
		answer, err = t.answers(o.state(), q.question, q.arguments, q.mask)
	}

	return answer, err == nil
}

// codec returns what the arguments of questions are encoded with, and their mask. Only the lattice of states of type L has this method.
func (t *typed[L, O]) codec(L) (codec any, mask string) {
	if t.mask != nil {
		mask = t.mask()
	}
	return t.arguments, mask
}

// ask reads one fact of a variable. If this node has the state, or a replica sends it as older builds do, of computes the
// result. Otherwise decode reads the replica's answer to q. arguments encodes the question's arguments, only if the question
// is sent; it may be nil.
func ask[L, A any](ctx context.Context, h base, q question, arguments func(codec any) [][]byte, of func(L) A, decode func([]byte) (A, error)) (a A, err error) {
	asked := wire.Question{
		Encode: func() []byte {
			k, _ := h.engine.Hosted(h.id.Kind())
			if k.Variable() == nil {
				return nil
			}

			l, ok := k.Variable().Lattice.(interface{ codec(L) (any, string) })
			if !ok {
				return nil // the variable is of another type, as reading its state shows
			}

			var none L
			codec, mask := l.codec(none)
			if arguments == nil {
				return q.encode(nil, mask)
			}

			return q.encode(arguments(codec), mask)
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

// answer returns the answers of a type that knows only the question q, which has no arguments.
func answer[L, A any](q question, codec wire.Codec[A], of func(L) A) answers[L] {
	return func(state L, asked question, _ [][]byte, _ string) ([]byte, error) {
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

// maxTranslated is how many elements of another build a set looks up for one question. For more, the state is sent.
const maxTranslated = 4096

// setAnswers returns the answers of a set. encoded is the set's method Encoded. If the caller's build knows other fields of
// the elements, they are compared by the caller's mask, and askLen is not answered.
func setAnswers[L collection[E], E comparable, T interface{ All() iter.Seq[string] }](elemType *elementType,
	elem wire.Codec[E], encoded func(L, wire.Codec[E], ...string) T) answers[L] {
	return func(set L, q question, arguments [][]byte, mask string) ([]byte, error) {
		same := mask == "" || mask == elemType.mask()
		switch {
		case q == askLen && same: // another build counts by itself
			return lengths.Append(nil, set.Len()), nil
		case q != askHeld || !same && len(arguments) > maxTranslated:
			return nil, errUnasked
		}

		held := make([]byte, len(arguments))
		if !same {
			wanted := texts(arguments)
			meant := elemType.meant(mask, encoded(set, elem, elemType.among(mask, wanted)...).All(), wanted)
			for i, b := range wanted {
				// The caller sees its element if the set holds any that the caller cannot tell from it.
				held[i] = byte(min(1, len(meant(b))))
			}

			return held, nil
		}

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
}

func texts(all [][]byte) []string {
	out := make([]string, len(all))
	for i, b := range all {
		out[i] = string(b)
	}
	return out
}

// unreadable says whether bytes that a codec has refused may be a valid value of another build, and so are no damage.
func unreadable[V any](codec wire.Codec[V], b []byte) bool {
	_, err := crdt.EncodedCodec(codec).Decode(b)
	return err == nil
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

// finder is the part of the engine of a set or a map that looks up one element or key.
type finder interface {
	// find looks key up in a state on this node. It returns false for a state of another type.
	find(state wire.Object, key encoding) (_ optional, ok bool)
	// found reads a replica's answer.
	found(answer []byte) (optional, error)
	// callerMask returns the mask of this build.
	callerMask() string
}

func (t *typed[L, O]) callerMask() string { return t.mask() }

// lookup is one call of lookUp.
type lookup struct {
	wire.Question
	h      base
	q      question
	in     finder
	key    encoding
	result optional
	wrong  error // set if the state is of another type
}

// lookUp is ask for one element or key. These are the commonest reads, so it makes half as many allocations.
func lookUp(ctx context.Context, h base, q question, in finder, key encoding) (optional, error) {
	l := &lookup{h: h, q: q, in: in, key: key}
	l.Question = wire.Question{Encode: l.encode, Answered: l.answered}
	err := h.engine.Read(wire.WithQuestion(ctx, &l.Question), h.id, l.use)
	err = cmp.Or(err, l.wrong)
	if err != nil {
		return optional{}, err
	}

	return l.result, nil
}

func (l *lookup) encode() []byte { return l.q.encode([][]byte{l.key.bytes()}, l.in.callerMask()) }

func (l *lookup) answered(answer []byte) (err error) {
	l.result, err = l.in.found(answer)
	return err
}

func (l *lookup) use(state wire.Object) {
	var ok bool
	l.result, ok = l.in.find(state, l.key)
	if !ok {
		l.wrong = &otherType{l.h.id, stateType(l.in), stateType(state)}
	}
}
