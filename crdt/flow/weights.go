package flow

import (
	"cmp"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// weights is a collection: the weight of every element whose weight is not zero.
type weights struct {
	of       map[any]int64
	positive int // elements that are in the collection
	changed  changes

	everySupport faults.Switch // in tests: cross tells of every change, as if there were no distinct
}

// admit is whether changes of weight may be made; after an error, a *WeightError, they must not be.
func (s *weights) admit(in []item) error {
	return admit(&s.changed, in, func(e any) int64 { return s.of[e] })
}

// add changes the weight of e and returns what it was and what it is.
func (s *weights) add(e any, change int64) (was, is int64) {
	if s.of == nil {
		s.of = make(map[any]int64)
	}
	if held := len(s.of); change > 0 {
		if s.of[e] += change; len(s.of) > held { // as a rule e is new, and then it is hashed only once
			s.positive++
			return 0, change
		}
		was = s.of[e] - change
	} else {
		was = s.of[e]
	}
	if is = was + change; is == 0 {
		delete(s.of, e)
	} else {
		s.of[e] = is
	}
	switch {
	case was <= 0 && is > 0:
		s.positive++
	case was > 0 && is <= 0:
		s.positive--
	}
	return was, is
}

// cross is add for those who count an element once however many supports it has: it returns +1 when e
// enters the collection, -1 when it leaves, else 0.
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
		for e, w := range s.of {
			if !yield(item{e, w}) {
				return
			}
		}
	}
}
