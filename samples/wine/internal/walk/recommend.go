package walk

import (
	"cmp"
	"slices"
)

const (
	// steps is the number of iterations. The hit rate on the real ratings is within 0.001 of the limit after two, and each costs
	// one pass over the edges.
	steps = 2
	// redundancy is μ: how much of the mass that flows back from similar favourites is subtracted. Hit rates are flat between 1
	// and 4.
	redundancy = 2.0
	// relaxation is ω. The eigenvalues of I + μP lie in [1−μ, 1+μ], and for a
	// cosine kernel nearly all of them in [1, 1+μ], whose middle is 1 + μ/2.
	relaxation = 1 / (1 + redundancy/2)
)

// vectors is the working memory of one recommendation.
type vectors struct {
	x, y     []float64
	favorite []int32
	excluded []bool
	ranked   []int32
}

// Recommend returns up to n wines for a user, best first. It never returns one of the user's favorites or a wine that was bought.
// Unknown and duplicate ids are ignored. Wines that the walk does not reach follow in order of popularity, so the result has
// fewer than n wines only if no more are left.
//
// Safe for concurrent use. Cost: a little over two passes over the edges, 0.2 to 0.4 ms for 1,000 wines and 95,000 pairs; the
// result is the only allocation once the pool is warm.
func (g *Graph) Recommend(favorites, bought []string, n int) []string {
	v := g.acquire()
	defer g.scratch.Put(v)

	v.favorite = g.numbers(v.favorite[:0], favorites)
	if len(v.favorite) == 0 || g.norm == 0 {
		return g.popular(v, bought, n)
	}

	g.iterate(v)
	scores := v.y
	g.exclude(v, bought)
	v.ranked = g.best(v, scores, n)
	out := make([]string, 0, max(0, min(n, len(g.wines))))
	for _, w := range v.ranked {
		out = append(out, g.wines[w])
		v.excluded[w] = true // the fallback must not return it again
	}

	return g.fill(out, v, n)
}

// best returns the up to n wines with the highest positive scores, best first.
// It inserts into a short sorted list: most wines fail the first comparison.
func (g *Graph) best(v *vectors, scores []float64, n int) []int32 {
	compare := func(a, b int32) int {
		return cmp.Or(cmp.Compare(scores[b], scores[a]), g.morePopular(a, b))
	}
	ranked := v.ranked[:0]
	for w, s := range scores {
		if s <= 0 || v.excluded[w] || n <= 0 {
			continue
		}

		wine := int32(w)
		if len(ranked) >= n {
			if s < scores[ranked[n-1]] || compare(wine, ranked[n-1]) > 0 {
				continue
			}
			ranked = ranked[:n-1]
		}

		at, _ := slices.BinarySearchFunc(ranked, wine, compare)
		ranked = slices.Insert(ranked, at, wine)
	}

	return ranked
}

// Popular returns up to n wines by descending number of likes, without the user's favorites and purchases. It is the baseline
// that [Graph.Recommend] must beat.
func (g *Graph) Popular(favorites, bought []string, n int) []string {
	v := g.acquire()
	defer g.scratch.Put(v)
	v.favorite = g.numbers(v.favorite[:0], favorites)
	return g.popular(v, bought, n)
}

func (g *Graph) popular(v *vectors, bought []string, n int) []string {
	g.exclude(v, bought)
	return g.fill(make([]string, 0, max(0, min(n, len(g.wines)))), v, n)
}

// iterate walks from v.favorite and leaves the scores in v.y.
func (g *Graph) iterate(v *vectors) {
	clear(v.x)
	for _, w := range v.favorite {
		v.x[w] = 1
	}

	feedback := redundancy / g.norm
	for range steps {
		g.multiply(v.y, v.x)
		for i, inflow := range v.y {
			v.x[i] -= float64(relaxation * (v.x[i] + float64(feedback*inflow)))
		}

		for _, w := range v.favorite {
			v.x[w] += relaxation
		}
	}

	g.multiply(v.y, v.x)
}

// multiply sets y to S·x. Zeros are skipped, which makes the first step cheap and
// changes no sum.
func (g *Graph) multiply(y, x []float64) {
	clear(y)
	for w, mass := range x {
		if mass == 0 {
			continue
		}

		for _, n := range g.neighbours[g.rowStart[w]:g.rowStart[w+1]] {
			// The conversion forbids a fused multiply-add: every machine rounds
			// alike.
			y[n.wine] += float64(mass * float64(n.weight))
		}
	}
}

// numbers appends the numbers of the known wines among ids, ascending, each once.
func (g *Graph) numbers(dst []int32, ids []string) []int32 {
	for _, id := range ids {
		if w, ok := g.index[id]; ok {
			dst = append(dst, w)
		}
	}

	slices.Sort(dst)
	return slices.Compact(dst)
}

func (g *Graph) exclude(v *vectors, bought []string) {
	clear(v.excluded)
	for _, w := range v.favorite {
		v.excluded[w] = true
	}

	for _, id := range bought {
		if w, ok := g.index[id]; ok {
			v.excluded[w] = true
		}
	}
}

// fill appends popular wines that are not excluded until there are n.
func (g *Graph) fill(out []string, v *vectors, n int) []string {
	for _, w := range g.byLikes {
		if len(out) >= n {
			break
		}

		if !v.excluded[w] {
			out = append(out, g.wines[w])
		}
	}

	return out
}

func (g *Graph) acquire() *vectors {
	if v, ok := g.scratch.Get().(*vectors); ok {
		return v
	}

	return &vectors{
		x:        make([]float64, len(g.wines)),
		y:        make([]float64, len(g.wines)),
		excluded: make([]bool, len(g.wines)),
	}
}
