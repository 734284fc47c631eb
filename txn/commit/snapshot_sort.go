package commit

import (
	"iter"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/keysort"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file sorts tables for snapshots, so that all replicas write the same bytes.

type pair[K, V any] struct {
	k K
	v V
}

// sortedByID yields outcomes in the order of their ids.
func sortedByID(v capturedTable[ID, storedOutcome]) iter.Seq2[ID, storedOutcome] {
	return func(yield func(ID, storedOutcome) bool) {
		all := make([]pair[ID, storedOutcome], 0, len(v.base)+len(v.overlay))
		for id, k := range v.all {
			all = append(all, pair[ID, storedOutcome]{id, k})
		}

		slices.SortFunc(all, func(a, b pair[ID, storedOutcome]) int { return a.k.Compare(b.k) })
		for _, p := range all {
			if !yield(p.k, p.v) {
				return
			}
		}
	}
}

// sortedByName yields a table in the order of compare, which must order by the kind and the key of each name first.
func sortedByName[K, V any](table iter.Seq2[K, V], name func(K) wire.ID, compare func(a, b K) int) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		kinds := map[string]*pagedList[pair[K, V]]{}
		for k, v := range table {
			list := kinds[name(k).Kind()]
			if list == nil {
				list = new(pagedList[pair[K, V]])
				kinds[name(k).Kind()] = list
			}

			list.add(pair[K, V]{k, v})
		}

		for _, kind := range slices.Sorted(maps.Keys(kinds)) {
			all := kinds[kind]
			key := func(i int) string { return name(all.at(i).k).Key() }
			for i := range keysort.Order(all.len, key, func(i, j int) int { return compare(all.at(i).k, all.at(j).k) }) {
				if p := all.at(i); !yield(p.k, p.v) {
					return
				}
			}
		}
	}
}

// pagedList is a list that grows without being copied. Growing a slice with append allocates about five times its final size in
// total.
type pagedList[E any] struct {
	pages []*[listPageSize]E
	len   int
}

const listPageSize = 256

func (p *pagedList[E]) at(i int) *E { return &p.pages[i/listPageSize][i%listPageSize] }

func (p *pagedList[E]) add(e E) {
	if p.len%listPageSize == 0 {
		p.pages = append(p.pages, new([listPageSize]E))
	}
	*p.at(p.len) = e
	p.len++
}
