package flow

import (
	"fmt"
	"reflect"
)

// This file has two checks that keep an operator's state usable. admit refuses a change that would take a weight out of
// range; operators call it before they change anything. The other functions catch an element or a key that does not equal
// itself, such as a NaN, which a Go map would never find again.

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

// weightBound is the sum of the absolute weights of all changes so far, up to maxHeld. No weight that is held exceeds it.
type weightBound int64

// admit returns a *WeightError unless the weights of in can be added to the present ones, which weight returns. Elements may
// repeat in in. While sofar and these weights together stay in range, it costs one addition for each item. Otherwise it
// looks up each element.
func admit(sofar *weightBound, in []item, c codec, weight func(any) int64) error {
	total := *sofar
	for i := range in {
		total += weightBound(max(in[i].Weight, -in[i].Weight))
		if total > maxHeld {
			*sofar = maxHeld // from now on any weight may be near the limit
			return admitExactly(in, c, weight)
		}
	}

	*sofar = total
	return nil
}

func admitExactly(in []item, c codec, weight func(any) int64) error {
	// A sum may leave the range and come back within one batch, so only the final sums count. far keeps them from
	// overflowing.
	const far = 1 << 62
	sums := make(map[any]int64, len(in))
	for _, it := range in {
		key := keyOf(c, it.Elem)
		sum, ok := sums[key]
		if !ok {
			sum = weight(it.Elem)
		}

		sum += it.Weight
		if sum > far || sum < -far {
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

// equalThemselves says whether each element equals itself. If not, it returns the index of the first that does not: a NaN,
// or a value that holds one.
func equalThemselves(items []item, c codec) (at int, ok bool) {
	for i := range items {
		e, same := items[i].Elem, items[i].Elem
		// == would panic at a slice or a map. Such an element is held by its encoding.
		if holdsRecords(c) && e != nil && !reflect.TypeOf(e).Comparable() {
			continue
		}
		if e != same {
			return i, false
		}
	}

	return 0, true
}

// mustBeReadable panics if a function has made an element that readers would refuse. Generated codecs refuse a record with a NaN.
func mustBeReadable(made []item, c codec) {
	if _, ok := equalThemselves(made, c); !ok {
		panic(notItself("the operator"))
	}

	if !holdsRecords(c) {
		return
	}

	var b []byte
	for _, it := range made {
		b = c.Append(b[:0], it.Elem)
		mustRead(b, c)
	}
}

// mustRead decodes an element that a function has made, or panics.
func mustRead(encoded []byte, c codec) any {
	e, err := c.Decode(encoded)
	if err != nil {
		panic(fmt.Errorf("flow: a function made an element that cannot be read: %w", err))
	}
	return e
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
