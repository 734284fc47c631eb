package flow

import (
	"fmt"
	"reflect"
)

// maxHeld bounds the weight of an element that is held. It is half of what an item of a batch may carry, so
// the difference between any two states of an operator is a batch, and a state is one, too.
const maxHeld = maxWeight / 2

// WeightError says that a change was refused because it would take the weight of an element out of range. Nothing
// has changed. Weights are numbers of supports, so whoever made the change probably counts something else.
type WeightError struct {
	Elem string // as it is printed
	// Weight is the weight that the element would have. If that is out of the range of int64, it is a number close to
	// the end of that range.
	Weight int64
}

// Error implements error.
func (e *WeightError) Error() string {
	return fmt.Sprintf("a change takes the weight of %s to %d, beyond %d: weights are numbers of supports, +1 for each that is born and -1 for each that dies",
		e.Elem, e.Weight, int64(maxHeld))
}

// changes is the sum of the sizes of all changes so far: no weight is larger than that.
type changes int64

// admit says whether the weights of in, in which elements may repeat, can be added to those that weight
// tells. While all that ever changed is in range it costs an addition for each item, and else a search.
func admit(sofar *changes, in []item, c codec, weight func(any) int64) error {
	total := *sofar
	for i := range in {
		if total += changes(max(in[i].Weight, -in[i].Weight)); total > maxHeld {
			return admitExactly(in, c, weight)
		}
	}
	*sofar = total
	return nil
}

func admitExactly(in []item, c codec, weight func(any) int64) error {
	const far = 1 << 62
	sums := make(map[any]int64, len(in))
	for _, it := range in {
		key := keyOf(c, it.Elem)
		sum, ok := sums[key]
		if !ok {
			sum = weight(it.Elem)
		}
		if sum += it.Weight; sum > far || sum < -far {
			return &WeightError{fmt.Sprint(it.Elem), sum}
		}
		sums[key] = sum
	}
	for _, it := range in {
		if sum := sums[keyOf(c, it.Elem)]; sum > maxHeld || sum < -maxHeld {
			return &WeightError{fmt.Sprint(it.Elem), sum}
		}
	}
	return nil
}

// itself says whether each element equals itself, and else which is the first that does not, which no index
// finds again: a NaN, or what holds one.
func itself(items []item, c codec) (at int, ok bool) {
	for i := range items {
		e, same := items[i].Elem, items[i].Elem
		if holdsRecords(c) && e != nil && !reflect.TypeOf(e).Comparable() {
			continue
		}
		if e != same {
			return i, false
		}
	}
	return 0, true
}

// readable panics if a function has made an element that readers would refuse. Generated codecs refuse a record with a NaN.
func readable(made []item, c codec) {
	if _, ok := itself(made, c); !ok {
		panic(notItself("the operator"))
	}
	if !holdsRecords(c) {
		return
	}
	var b []byte
	for _, it := range made {
		b = c.Append(b[:0], it.Elem)
		if _, err := c.Decode(b); err != nil {
			panic(fmt.Errorf("flow: a function made an element that cannot be read: %w", err))
		}
	}
}

// notItself is what operators panic with when a function makes what does not equal itself.
func notItself(op string) string {
	return "flow: a function given to " + op + " made what does not equal itself (a NaN, or what holds one), so that it could not be found again"
}

// mustFind panics with notItself where k could not be found again.
func mustFind(k any, op string) {
	if same := k; k != same {
		panic(notItself(op))
	}
}
