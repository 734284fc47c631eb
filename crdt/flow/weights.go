package flow

import (
	"cmp"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// weights is a collection: the weight of every element whose weight is not zero.
type weights struct {
	codec    codec
	of       map[any]int64 // by keyOf
	positive int           // elements that are in the collection
	changed  weightBound

	everySupport faults.Switch // in tests: cross tells of every change, as if there were no distinct
}

// admit returns a *WeightError if the changes would take a weight out of range. The caller must not make them then.
func (s *weights) admit(in []item) error {
	return admit(&s.changed, in, s.codec, s.weight)
}

func (s *weights) weight(e any) int64 { return s.of[keyOf(s.codec, e)] }

// add changes the weight of e and returns what it was and what it is.
func (s *weights) add(e any, change int64) (was, is int64) {
	return s.addKey(keyOf(s.codec, e), change)
}

// addKey is add for the keyOf of an element.
func (s *weights) addKey(key any, change int64) (was, is int64) {
	if s.of == nil {
		s.of = make(map[any]int64)
	}

	if held := len(s.of); change > 0 {
		s.of[key] += change
		if len(s.of) > held { // as a rule e is new, and then it is hashed only once
			s.positive++
			return 0, change
		}

		was = s.of[key] - change
	} else {
		was = s.of[key]
	}

	is = was + change
	if is == 0 {
		delete(s.of, key)
	} else {
		s.of[key] = is
	}

	switch {
	case was <= 0 && is > 0:
		s.positive++
	case was > 0 && is <= 0:
		s.positive--
	}

	return was, is
}

// cross is add for operators that count an element once, whatever its weight. It returns +1 when e enters the collection, -1
// when e leaves it, and otherwise 0.
func (s *weights) cross(e any, change int64) int {
	was, is := s.add(e, change)
	switch {
	case s.everySupport.On():
		return cmp.Compare(change, 0)
	case was <= 0 && is > 0:
		return +1
	case was > 0 && is <= 0:
		return -1
	default:
		return 0
	}
}

// all yields every element of weight other than zero, in no order.
func (s *weights) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for key, w := range s.of {
			if !yield(item{elementOf(s.codec, key), w}) {
				return
			}
		}
	}
}
