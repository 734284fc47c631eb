package walk

import (
	"cmp"
	"slices"
)

// Top returns the pairs that are among the n largest of either of their wines (ties are broken by id), sorted by A, then B. This
// is what a view that stores n neighbours per wine would deliver. With n = 100, recommendations are as good as with all pairs.
// Each pair must occur only once, in one order.
func Top(together []Pair, n int) []Pair {
	pairsOf := make(map[string][]int) // for each wine, the indexes of its pairs
	for i, p := range together {
		pairsOf[p.A] = append(pairsOf[p.A], i)
		pairsOf[p.B] = append(pairsOf[p.B], i)
	}

	keep := make([]bool, len(together))
	for wine, indexes := range pairsOf {
		other := func(i int) string {
			if together[i].A == wine {
				return together[i].B
			}
			return together[i].A
		}

		slices.SortFunc(indexes, func(i, j int) int {
			return cmp.Or(cmp.Compare(together[j].Count, together[i].Count), cmp.Compare(other(i), other(j)))
		})

		for _, i := range indexes[:min(n, len(indexes))] {
			keep[i] = true
		}
	}

	var out []Pair
	for i, p := range together {
		if keep[i] {
			out = append(out, p)
		}
	}

	slices.SortFunc(out, comparePairs)
	return out
}

func comparePairs(x, y Pair) int {
	return cmp.Or(cmp.Compare(x.A, y.A), cmp.Compare(x.B, y.B))
}
