package uneven

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// Silos is the size of the clusters.
const Silos = 12

// Load says how calls are spread over grains. No grain gets more than the first.
type Load struct {
	Name   string
	Grains int
	Weight func(grain int) float64
	Still  bool // nothing may move
	Hot    bool // the first grain may not move
}

// Loads are those that are measured.
var Loads = []Load{
	{Name: "32 equal grains", Grains: 32, Weight: equal},
	{Name: "Zipf 0.99 over 1,000 grains", Grains: 1000, Weight: zipf, Hot: true},
	{Name: "Zipf 0.99 over 100,000 grains", Grains: 100_000, Weight: zipf, Hot: true},
	{Name: "a tenth to one of 9,001 grains", Grains: 9001, Weight: oneHot, Hot: true},
	{Name: "one grain alone", Grains: 1, Weight: equal, Still: true},
	{Name: "100,000 equal grains", Grains: 100_000, Weight: equal, Still: true},
}

func equal(int) float64      { return 1 }
func zipf(grain int) float64 { return math.Pow(float64(grain+1), -0.99) }

func oneHot(grain int) float64 {
	if grain == 0 {
		return 1000
	}
	return 1
}

// Result is what became of one load.
type Result struct {
	// Before and After are the calls of the busiest silo, divided by a lower bound for the best possible placement.
	Before, After float64
	// Moved counts the moves of all slots, and HotMoved those of the first grain.
	Moved, HotMoved int
}

// note counts the moves between two views.
func (r *Result) note(old, t *view.Table, hot int) {
	for _, row := range view.DiffOf(old, t).Moved {
		r.Moved++
		if row.Slot == hot {
			r.HotMoved++
		}
	}
}

func (l Load) weights() []float64 {
	all := make([]float64, l.Grains)
	for i := range all {
		all[i] = l.Weight(i)
	}
	return all
}

// sums has the running sums of weights.
type sums []float64

func sumsOf(weights []float64) sums {
	s := slices.Clone(weights)
	for i := 1; i < len(s); i++ {
		s[i] += s[i-1]
	}
	return s
}

// draw picks an index by its weight.
func (s sums) draw(r *rand.Rand) int {
	i, _ := slices.BinarySearch(s, r.Float64()*s[len(s)-1])
	return i
}

// bound is the least that the busiest silo has in any placement of single grains. It has the mean at least. And of the k×Silos+1
// hottest grains, some silo has k+1.
func bound(calls []float64) float64 {
	sorted := slices.Sorted(slices.Values(calls))
	slices.Reverse(sorted)
	s := sumsOf(slices.Insert(sorted, 0, 0))
	least := s[len(calls)] / Silos
	for k := 0; k*Silos < len(calls); k++ {
		least = max(least, s[k*Silos+1]-s[k*Silos-k])
	}

	return least
}

// busiest is what the busiest silo of a view gets of the calls of each slot.
func busiest(t *view.Table, kind string, slots []float64) (most float64) {
	silos := map[view.Run]float64{}
	for slot, calls := range slots {
		row, _ := t.OfSlot(kind, slot)
		silos[row.Holder] += calls
		most = max(most, silos[row.Holder])
	}

	return most
}
