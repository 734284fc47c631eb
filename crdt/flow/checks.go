package flow

import (
	"fmt"
	"reflect"
)

// This file has two checks that keep an operator's state usable. checkRange refuses a change that would take a weight out of
// range; operators call it before they change anything. The other functions catch an element or a key that does not equal itself,
// such as a NaN, which a Go map would never find again.

// maxStoredWeight bounds the weight of a stored element. It is half of the weight that an item of a batch may carry, so the
// difference between any two states of an operator is a valid batch, and so is each state.
const maxStoredWeight = maxWeight / 2

// WeightError reports that a change was refused because it would take the weight of an element out of range. Nothing has changed.
// A weight counts an element's supports (the dots or derivations that put it into the collection), so the code that produced the
// change is probably counting something else.
type WeightError struct {
	Elem string // the element, formatted with fmt.Sprint
	// Weight is the weight that the element would have. If that is out of the range of int64, it is a number close to
	// the end of that range.
	Weight int64
}

// Error implements error.
func (e *WeightError) Error() string {
	return fmt.Sprintf("a change takes the weight of %s to %d, beyond %d: weights are numbers of supports, "+
		"+1 for each that is added and -1 for each that is removed",
		e.Elem, e.Weight, int64(maxStoredWeight))
}

// weightBound is the sum of the absolute weights of all changes so far, capped at maxStoredWeight. No stored weight exceeds it.
type weightBound int64

// checkRange returns a *WeightError unless the weights of in can be added to the current weights, which the function weight
// returns. Elements may repeat in in. As long as bound plus the new weights stays in range, the check costs one addition per
// item. Otherwise it looks up each element.
func checkRange(bound *weightBound, in []item, c codec, weight func(any) int64) error {
	total := *bound
	for i := range in {
		total += weightBound(max(in[i].Weight, -in[i].Weight))
		if total > maxStoredWeight {
			*bound = maxStoredWeight // from now on any weight may be near the limit
			return checkRangeExactly(in, c, weight)
		}
	}

	*bound = total
	return nil
}

func checkRangeExactly(in []item, c codec, weight func(any) int64) error {
	// A sum may go out of range and return within one batch, so only the final sums count. overflowGuard keeps the intermediate
	// sums from overflowing.
	const overflowGuard = 1 << 62
	sums := make(map[any]int64, len(in))
	for _, it := range in {
		key := keyOf(c, it.Elem)
		sum, ok := sums[key]
		if !ok {
			sum = weight(it.Elem)
		}

		sum += it.Weight
		if sum > overflowGuard || sum < -overflowGuard {
			return &WeightError{fmt.Sprint(it.Elem), sum}
		}

		sums[key] = sum
	}

	for _, it := range in {
		if sum := sums[keyOf(c, it.Elem)]; sum > maxStoredWeight || sum < -maxStoredWeight {
			return &WeightError{fmt.Sprint(it.Elem), sum}
		}
	}

	return nil
}

// equalThemselves reports whether each element equals itself. If not, it returns the index of the first that does not: a NaN,
// or a value that holds one.
func equalThemselves(items []item, c codec) (index int, ok bool) {
	for i := range items {
		e, same := items[i].Elem, items[i].Elem
		// == would panic on a slice or a map. Such an element is stored by its encoding.
		if keyedByEncoding(c) && e != nil && !reflect.TypeOf(e).Comparable() {
			continue
		}
		if e != same {
			return i, false
		}
	}

	return 0, true
}

// mustBeReadable panics if a function has produced an element that readers would refuse. Generated codecs refuse an element with
// a NaN.
func mustBeReadable(results []item, c codec) {
	if _, ok := equalThemselves(results, c); !ok {
		panic(notSelfEqualMessage("the operator"))
	}

	if !keyedByEncoding(c) {
		return
	}

	var b []byte
	for _, it := range results {
		b = c.Append(b[:0], it.Elem)
		mustRead(b, c)
	}
}

// mustRead decodes an element that a function has produced, or panics.
func mustRead(encoded []byte, c codec) any {
	e, err := c.Decode(encoded)
	if err != nil {
		panic(fmt.Errorf("flow: a function made an element that cannot be read: %w", err))
	}
	return e
}

// notSelfEqualMessage returns the value that an operator panics with when a function produces a value that does not equal itself.
func notSelfEqualMessage(op string) string {
	return "flow: a function given to " + op + " made what does not equal itself (a NaN, or what holds one), so that it could not be found again"
}

// mustEqualItself panics with notSelfEqualMessage if k does not equal itself, because a map could never find such a key again.
func mustEqualItself(k any, op string) {
	if same := k; k != same {
		panic(notSelfEqualMessage(op))
	}
}
