package flow

import (
	"cmp"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// weights is a collection, represented as the weight of every element whose weight is not zero.
type weights struct {
	codec    codec
	byKey    map[any]int64 // indexed by keyOf
	positive int           // the number of elements that are in the collection
	bound    weightBound

	skipDistinct faults.Switch // in tests: addDistinct reports every change, even one that only alters a weight
}

// checkRange returns a *WeightError if the changes would take a weight out of range. In that case the caller must not apply them.
func (s *weights) checkRange(in []item) error {
	return checkRange(&s.bound, in, s.codec, s.weight)
}

func (s *weights) weight(e any) int64 { return s.byKey[keyOf(s.codec, e)] }

// add changes the weight of e, and returns its old and new weights.
func (s *weights) add(e any, change int64) (oldWeight, newWeight int64) {
	return s.addKey(keyOf(s.codec, e), change)
}

// addKey is like add, but takes the keyOf of an element.
func (s *weights) addKey(key any, change int64) (oldWeight, newWeight int64) {
	if s.byKey == nil {
		s.byKey = make(map[any]int64)
	}

	if oldLen := len(s.byKey); change > 0 {
		s.byKey[key] += change
		if len(s.byKey) > oldLen { // the element is usually new, and is then hashed only once
			s.positive++
			return 0, change
		}

		oldWeight = s.byKey[key] - change
	} else {
		oldWeight = s.byKey[key]
	}

	newWeight = oldWeight + change
	if newWeight == 0 {
		delete(s.byKey, key)
	} else {
		s.byKey[key] = newWeight
	}

	switch {
	case oldWeight <= 0 && newWeight > 0:
		s.positive++
	case oldWeight > 0 && newWeight <= 0:
		s.positive--
	}

	return oldWeight, newWeight
}

// addDistinct is a variant of add for operators that count an element once, whatever its weight. It returns +1 when e enters the
// collection, -1 when e leaves it, and otherwise 0.
func (s *weights) addDistinct(e any, change int64) int {
	oldWeight, newWeight := s.add(e, change)
	switch {
	case s.skipDistinct.On():
		return cmp.Compare(change, 0)
	case oldWeight <= 0 && newWeight > 0:
		return +1
	case oldWeight > 0 && newWeight <= 0:
		return -1
	default:
		return 0
	}
}

// all yields every element whose weight is not zero, in no particular order.
func (s *weights) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for key, w := range s.byKey {
			if !yield(item{elementOf(s.codec, key), w}) {
				return
			}
		}
	}
}
