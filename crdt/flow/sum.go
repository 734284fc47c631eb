package flow

import (
	"math"
	"math/big"
	"math/bits"
)

// Integer is what SumBy and AverageBy can add up. It excludes floats: their addition is not associative, so sums
// would depend on the order of arrival and replicas would diverge. Add up cents or micrometres instead, or use
// FoldBy, whose order is fixed.
type Integer interface {
	~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~uintptr
}

// SumBy groups the elements of in by the key that by returns, and adds up of(e) over each group. The output has one
// entry for every group that is not empty, even if the sum is 0. Equal elements count once, unless in is wrapped in
// [All]. by and of must be pure. A change costs O(1).
//
// The sum is exact, and kept in 128 bits. While it is out of N's range, the entry shows the nearest end of that range. If that
// may happen, convert to a wider type in of. SumBy is a distributive aggregate with an inverse, as CountBy is, and comes from the
// same papers.
func SumBy[K comparable, E any, N Integer](name string, in Node[E], by func(E) K, of func(E) N) Node[Entry[K, N]] {
	s := declare("sum-by", name, in.spec)
	s.addProblemIf(by == nil || of == nil, "one of its functions is nil")
	return node[Entry[K, N]](s, buildSum(s, "SumBy", boxedFunc(by), widened(of), total[N], entries[K, N]()))
}

// Average is a mean as the exact fraction Sum / Count.
type Average struct {
	Sum   int64
	Count int64 // at least 1 in a view
}

// Float64 returns the float64 that is nearest to a. The zero Average is 0.
func (a Average) Float64() float64 {
	const exact = 1 << 53 // up to here a float64 holds every integer
	switch {
	case a.Count == 0:
		return 0
	case a.Sum >= -exact && a.Sum <= exact && a.Count >= -exact && a.Count <= exact:
		return float64(a.Sum) / float64(a.Count)
	default:
		f, _ := big.NewRat(a.Sum, a.Count).Float64()
		return f
	}
}

// AverageBy groups the elements of in by the key that by returns, and takes the mean of of(e) over each group. The
// output has one entry for every group that is not empty. Equal elements count once, unless in is wrapped in [All].
// by and of must be pure. A change costs O(1).
//
// The mean is an exact fraction, so it does not depend on the order of arrival. A sum out of the range of int64 is clamped, as in
// SumBy. AverageBy is an algebraic aggregate, made of a sum and a count ("Data Cube", Gray et al., 1997).
func AverageBy[K comparable, E any, N Integer](name string, in Node[E], by func(E) K, of func(E) N) Node[Entry[K, Average]] {
	s := declare("average-by", name, in.spec)
	s.addProblemIf(by == nil || of == nil, "one of its functions is nil")
	return node[Entry[K, Average]](s, buildSum(s, "AverageBy", boxedFunc(by), widened(of), mean, entries[K, Average]()))
}

//go:noinline
func widened[E any, N Integer](amountOf func(E) N) func(any) int128 {
	return func(e any) int128 { return widen(amountOf(as[E](e))) }
}

func total[N Integer](sum int128, _ int64) any { return narrow[N](sum) }

func mean(sum int128, count int64) any { return Average{narrow[int64](sum), count} }

//go:noinline
func buildSum(s *Spec, op string, by func(any) any, amountOf func(any) int128, valueOf func(sum int128, count int64) any, entry twoParts) builder {
	newGroup := func() group { return &sum{valueOf: valueOf} }
	return buildTotal(s, func() *groupFold {
		return &groupFold{op: op, by: by, valueOf: amountOf, newGroup: newGroup, entry: entry, groups: make(map[any]group)}
	})
}

// sum is a group whose amounts are added up.
type sum struct {
	valueOf func(sum int128, count int64) any
	total   int128
	n       int64
}

func (s *sum) enter(amount any, _ *int64) {
	s.total = s.total.plus(amount.(int128))
	s.n++
}

func (s *sum) leave(amount any, _ *int64) bool {
	s.total = s.total.minus(amount.(int128))
	s.n--
	return s.n >= 0
}

func (s *sum) empty() bool { return s.n == 0 }
func (s *sum) value() any  { return s.valueOf(s.total, s.n) }

// int128 is a 128-bit integer in two's complement. No sum of fewer than 2⁶³ numbers overflows it.
type int128 struct{ hi, lo uint64 }

func (w int128) plus(v int128) int128 {
	lo, carry := bits.Add64(w.lo, v.lo, 0)
	hi, _ := bits.Add64(w.hi, v.hi, carry)
	return int128{hi, lo}
}

func (w int128) minus(v int128) int128 {
	lo, borrow := bits.Sub64(w.lo, v.lo, 0)
	hi, _ := bits.Sub64(w.hi, v.hi, borrow)
	return int128{hi, lo}
}

func widen[N Integer](n N) int128 {
	if n < 0 {
		return int128{math.MaxUint64, uint64(n)}
	}
	return int128{0, uint64(n)}
}

// narrow converts w to N, clamping it to the range of N.
func narrow[N Integer](w int128) N {
	if n := N(w.lo); widen(n) == w {
		return n
	}

	least, greatest := limits[N]()
	if int64(w.hi) < 0 {
		return least
	}

	return greatest
}

func limits[N Integer]() (least, greatest N) {
	greatest = ^greatest
	if greatest > 0 { // all bits are set and the value is positive, so N is unsigned
		return 0, greatest
	}

	least = 1
	for least > 0 {
		least <<= 1
	}

	return least, ^least
}
