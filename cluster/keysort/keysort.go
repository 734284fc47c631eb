// Package keysort, which is internal, sorts millions of items by their keys. A sort that compares strings spends its time waiting
// for memory. This one takes linear time if the keys differ within eight bytes after their common prefix. It is an engine, and
// not for applications: see docs/stability.md.
package keysort

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
)

// Order yields the indices from 0 to n-1 in the order of their keys. compare must agree with that order, and breaks ties between
// equal keys.
//
// It sorts the first eight bytes in which the keys differ, which it keeps contiguous in memory, and calls compare only where
// those are equal.
func Order(n int, key func(i int) string, compare func(i, j int) int) iter.Seq[int] {
	return func(yield func(int) bool) {
		if n == 0 {
			return
		}

		prefix := key(0)
		for i := 1; i < n && prefix != ""; i++ {
			for k := key(i); !strings.HasPrefix(k, prefix); {
				prefix = prefix[:len(prefix)-1]
			}
		}

		items := make([]item, n)
		for i := range items {
			var first [8]byte
			copy(first[:], key(i)[len(prefix):])
			items[i] = item{binary.BigEndian.Uint64(first[:]), i}
		}

		radixSort(items, 56, compare)
		for _, r := range items {
			if !yield(r.index) {
				return
			}
		}
	}
}

// item is an index with an abbreviated key: the first eight bytes of its key after the common prefix.
type item struct {
	abbreviatedKey uint64
	index          int
}

// radixSort is a radix sort in place, from the byte at shift downwards (McIlroy, Bostic, McIlroy, Engineering Radix Sort, 1993).
// Its cost per key does not grow with their number.
func radixSort(all []item, shift int, compare func(i, j int) int) {
	const maxComparisonSort = 128 // up to this length, a comparison sort is faster
	if len(all) <= maxComparisonSort || shift < 0 {
		slices.SortFunc(all, func(a, b item) int {
			if a.abbreviatedKey != b.abbreviatedKey {
				return cmp.Compare(a.abbreviatedKey, b.abbreviatedKey)
			}
			return compare(a.index, b.index)
		})

		return
	}

	var next, end [256]int // for each bucket: the next index to fill, and its end
	for _, r := range all {
		end[byte(r.abbreviatedKey>>shift)]++
	}

	for b := 1; b < len(end); b++ {
		next[b] = end[b-1]
		end[b] += end[b-1]
	}

	begin := 0
	for b := range end {
		for next[b] < end[b] {
			bucket := byte(all[next[b]].abbreviatedKey >> shift)
			all[next[b]], all[next[bucket]] = all[next[bucket]], all[next[b]]
			next[bucket]++
		}

		if end[b]-begin > 1 {
			radixSort(all[begin:end[b]], shift-8, compare)
		}

		begin = end[b]
	}
}
