package host

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
)

func byKey(a, b *variable) int { return strings.Compare(a.id.Key(), b.id.Key()) }

// sortedByKey returns a sorted copy. It compares the first bytes in which the keys differ, which lie beside each other
// in memory, and looks at the keys themselves only where those are equal.
func sortedByKey(all []*variable) []*variable {
	same := all[0].id.Key()
	for _, v := range all {
		for !strings.HasPrefix(v.id.Key(), same) {
			same = same[:len(same)-1]
		}
	}
	ranks := make([]ranked, len(all))
	for i, v := range all {
		var first [8]byte
		copy(first[:], v.id.Key()[len(same):])
		ranks[i] = ranked{binary.BigEndian.Uint64(first[:]), v}
	}
	sortRanked(ranks, 56)
	sorted := make([]*variable, len(all))
	for i, r := range ranks {
		sorted[i] = r.v
	}
	return sorted
}

// ranked is a variable with eight bytes of its key.
type ranked struct {
	rank uint64
	v    *variable
}

// sortRanked is a radix sort in place, from the byte at shift downwards (McIlroy, Bostic, McIlroy, Engineering Radix Sort,
// 1993). Its cost for each key does not grow with their number.
func sortRanked(all []ranked, shift int) {
	const few = 128 // comparing is faster
	if len(all) <= few || shift < 0 {
		slices.SortFunc(all, func(a, b ranked) int {
			if a.rank != b.rank {
				return cmp.Compare(a.rank, b.rank)
			}
			return byKey(a.v, b.v)
		})
		return
	}
	var next, end [256]int // of each bucket
	for _, r := range all {
		end[byte(r.rank>>shift)]++
	}
	for b := 1; b < len(end); b++ {
		next[b] = end[b-1]
		end[b] += end[b-1]
	}
	begin := 0
	for b := range end {
		for next[b] < end[b] {
			to := byte(all[next[b]].rank >> shift)
			all[next[b]], all[next[to]] = all[next[to]], all[next[b]]
			next[to]++
		}
		if end[b]-begin > 1 {
			sortRanked(all[begin:end[b]], shift-8)
		}
		begin = end[b]
	}
}
