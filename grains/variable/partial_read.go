package variable

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A partial read needs only one fact, such as Contains or Len. The replica computes the result, so that the state need not be
// transferred. The handle calls ask or lookUp, which put the request (a wire.Question) into the context of an ordinary read. If
// the state is on this node, the read uses it and the request is never encoded. Otherwise the replica calls Answer. A replica
// that cannot answer sends its state, and the handle computes the result from that.

// readCode is the number that identifies a type of partial read.
type readCode uint64

// The numbers are part of the protocol. Never reuse one, not even for another type.
const (
	askContains readCode = 1 // set: which of the given elements it contains. The answer has one byte per element
	askLen      readCode = 2 // set: the number of elements
	askValue    readCode = 3 // counter: its value
	askEntry    readCode = 4 // map: the value of a key. The answer is empty if there is none, and otherwise begins with a 1
	askOn       readCode = 5 // flag: whether it is on
	askCount    readCode = 6 // bounded counter: its value
	askSum      readCode = 7 // grow-only counter: its value

	askTextLen readCode = 8  // text: its length
	askSplice  readCode = 9  // text: the probe for a splice, given its position and number of deletions; see sequence.go
	askTextEnd readCode = 10 // text: the probe at its end
	askListEnd readCode = 11 // list: the probe at its end

	askRecord readCode = 12 // map with MergeFields: the records of the given keys, encoded as a state
)

// readRequest is a partial read with its arguments, as it is sent to a replica.
type readRequest struct {
	readCode  readCode `pb:"1"`
	arguments [][]byte `pb:"2,counted"`
	mask      string   `pb:"3,max=maxMask"` // the fields that the caller's build knows: see mask.go
	// With partial, askRecord requires only the fields of each record that are listed in fields. Replicas of earlier releases
	// send all fields.
	partial bool     `pb:"4"`
	fields  []uint32 `pb:"5,limit=maxAskedFields"`
}

func (q readCode) encode(arguments [][]byte, mask string) []byte {
	return putReadRequest(nil, &readRequest{readCode: q, arguments: arguments, mask: mask})
}

// answerFunc answers a partial read of a state. mask is the mask of the caller's build.
type answerFunc[L any] func(state L, q readCode, arguments [][]byte, mask string) ([]byte, error)

// errUnsupportedRead means that a type cannot answer the partial read. The replica then sends its state instead.
var errUnsupportedRead = fmt.Errorf("this type does not support the partial read: %w", wire.ErrUnsupported)

// Answer implements wire.AnsweringLattice.
func (t *typedLattice[L, O]) Answer(state wire.Object, request []byte) (answer []byte, ok bool) {
	o, ok := state.(interface{ state() L })
	if !ok || t.answers == nil {
		return nil, false
	}

	var q readRequest
	err := consumeReadRequest(request, &q)
	if err == nil {
		answer, err = t.answers(o.state(), q.readCode, q.arguments, q.mask)
	}

	return answer, err == nil
}

// codec returns the codec and the mask for the arguments of partial reads. Its parameter makes a type assertion for this method
// succeed only for a lattice whose states are of type L.
func (t *typedLattice[L, O]) codec(L) (codec any, mask string) {
	if t.mask != nil {
		mask = t.mask()
	}
	return t.arguments, mask
}

// ask reads a single fact about a variable. If this node has the state, or a replica sends the state as older builds do, compute
// derives the result from it. Otherwise decode reads the replica's answer to q. arguments encodes the request's arguments. It is
// called only if the request is sent, and may be nil.
func ask[L, A any](ctx context.Context, h base, q readCode, arguments func(codec any) [][]byte,
	compute func(L) A, decode func([]byte) (A, error)) (result A, err error) {
	request := wire.Question{
		Encode: func() []byte {
			kind, _ := h.engine.Hosted(h.id.Kind())
			if kind.Variable() == nil {
				return nil
			}

			l, ok := kind.Variable().Lattice.(interface{ codec(L) (any, string) })
			if !ok {
				return nil // the variable is of another type, which reading its state will report
			}

			var zero L
			codec, mask := l.codec(zero)
			if arguments == nil {
				return q.encode(nil, mask)
			}

			return q.encode(arguments(codec), mask)
		},
		Answered: func(b []byte) (err error) {
			result, err = decode(b)
			return err
		},
	}

	err = read(wire.WithQuestion(ctx, &request), h, func(state L) { result = compute(state) })
	return result, err
}

// askFor is ask for a partial read without arguments.
func askFor[L, A any](ctx context.Context, h base, q readCode, codec wire.Codec[A], compute func(L) A) (A, error) {
	return ask(ctx, h, q, nil, compute, codec.Decode)
}

// singleAnswer returns the answerFunc of a type that supports only the partial read q, which has no arguments.
func singleAnswer[L, A any](q readCode, codec wire.Codec[A], compute func(L) A) answerFunc[L] {
	return func(state L, requested readCode, _ [][]byte, _ string) ([]byte, error) {
		if requested != q {
			return nil, errUnsupportedRead
		}
		return codec.Append(nil, compute(state)), nil
	}
}

// anySet is a set of any kind.
type anySet[E any] interface {
	Contains(E) bool
	Len() int
}

// maxCrossBuildLookups is the maximum number of elements that a set looks up for one request from another build. For more
// elements, the replica sends its state.
const maxCrossBuildLookups = 4096

// setAnswers returns the answerFunc of a set. encoded is the set's method Encoded. If the caller's build knows different fields
// of the elements, elements are compared under the caller's mask, and askLen is not answered.
func setAnswers[L anySet[E], E comparable, T interface{ All() iter.Seq[string] }](elemType *elementType,
	elem wire.Codec[E], encoded func(L, wire.Codec[E], ...string) T) answerFunc[L] {
	return func(set L, q readCode, arguments [][]byte, mask string) ([]byte, error) {
		sameFields := mask == "" || mask == elemType.mask()
		switch {
		case q == askLen && sameFields: // a build with different fields has to count the elements itself
			return intCodec.Append(nil, set.Len()), nil
		case q != askContains || !sameFields && len(arguments) > maxCrossBuildLookups:
			return nil, errUnsupportedRead
		}

		present := make([]byte, len(arguments))
		if !sameFields {
			wanted := toStrings(arguments)
			match := elemType.matcher(mask, encoded(set, elem, elemType.searchKeys(mask, wanted)...).All(), wanted)
			for i, b := range wanted {
				// The caller sees its element if the set contains any element that the caller cannot distinguish from it.
				present[i] = byte(min(1, len(match(b))))
			}

			return present, nil
		}

		for i, b := range arguments {
			e, err := elem.Decode(b)
			if err != nil {
				return nil, err
			}

			if set.Contains(e) {
				present[i] = 1
			}
		}

		return present, nil
	}
}

func toStrings(all [][]byte) []string {
	out := make([]string, len(all))
	for i, b := range all {
		out[i] = string(b)
	}
	return out
}

// validInOtherBuild reports whether bytes that a codec has rejected may be a valid value of another build, rather than corrupt
// data.
func validInOtherBuild[V any](codec wire.Codec[V], b []byte) bool {
	_, err := crdt.EncodedCodec(codec).Decode(b)
	return err == nil
}

// The codecs of answers.
var (
	intCodec    = wire.IntCodec[int]()
	int64Codec  = wire.IntCodec[int64]()
	uint64Codec = wire.UintCodec[uint64]()
	boolCodec   = wire.BoolCodec[bool]()
)

// askContainsOne asks a set whether it contains one element.
func askContainsOne[L anySet[E], E any](ctx context.Context, h base, e E) (bool, error) {
	present, err := askContainsEach[L](ctx, h, []E{e})
	return err == nil && present[0], err
}

// askContainsEach asks a set which of the elements it contains.
func askContainsEach[L anySet[E], E any](ctx context.Context, h base, elements []E) ([]bool, error) {
	present := make([]bool, len(elements))
	return ask(ctx, h, askContains,
		func(codec any) [][]byte {
			arguments := make([][]byte, len(elements))
			for i, e := range elements {
				arguments[i] = codec.(wire.Codec[E]).Append(nil, e)
			}
			return arguments
		},
		func(set L) []bool {
			for i, e := range elements {
				present[i] = set.Contains(e)
			}
			return present
		},
		func(b []byte) ([]bool, error) {
			if len(b) != len(elements) {
				return nil, fmt.Errorf("%w: the answer covers %d elements, expected %d", wire.ErrDecode, len(b), len(elements))
			}

			for i := range b {
				present[i] = b[i] == 1
			}

			return present, nil
		})
}

// finder is the part of the implementation of a set or a map that looks up one element or key.
type finder interface {
	// find looks key up in a state on this node. It returns false for a state of another type.
	find(state wire.Object, key encoding) (_ optional, ok bool)
	// decodeAnswer decodes a replica's answer.
	decodeAnswer(answer []byte) (optional, error)
	// callerMask returns the mask of this build.
	callerMask() string
}

func (t *typedLattice[L, O]) callerMask() string { return t.mask() }

// lookup holds the state of one call of lookUp.
type lookup struct {
	wire.Question
	handle   base
	readCode readCode
	finder   finder
	key      encoding
	result   optional
	typeErr  error // set if the state is of another type
}

// lookUp is ask for one element or key. These are the most common reads, so it is optimized to allocate half as often as ask.
func lookUp(ctx context.Context, h base, q readCode, finder finder, key encoding) (optional, error) {
	l := &lookup{handle: h, readCode: q, finder: finder, key: key}
	l.Question = wire.Question{Encode: l.encode, Answered: l.onAnswer}
	err := h.engine.Read(wire.WithQuestion(ctx, &l.Question), h.id, l.onState)
	err = cmp.Or(err, l.typeErr)
	if err != nil {
		return optional{}, err
	}

	return l.result, nil
}

func (l *lookup) encode() []byte {
	return l.readCode.encode([][]byte{l.key.bytes()}, l.finder.callerMask())
}

func (l *lookup) onAnswer(answer []byte) (err error) {
	l.result, err = l.finder.decodeAnswer(answer)
	return err
}

func (l *lookup) onState(state wire.Object) {
	var ok bool
	l.result, ok = l.finder.find(state, l.key)
	if !ok {
		l.typeErr = &typeMismatchError{l.handle.id, stateType(l.finder), stateType(state)}
	}
}
