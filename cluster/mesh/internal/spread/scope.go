package spread

import (
	"cmp"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Region is a key range. It selects the variables of a kind whose keys begin with Key. If Exact is set, it selects only the
// variable with that key.
type Region struct {
	Kind  string `pb:"1"`
	Key   string `pb:"2"`
	Exact bool   `pb:"3"`
}

func (r Region) covers(o Region) bool {
	return r == o || !r.Exact && r.Kind == o.Kind && strings.HasPrefix(o.Key, r.Key)
}

// compare orders key ranges so that each comes directly before all ranges that it covers.
func (r Region) compare(o Region) int {
	order := cmp.Or(strings.Compare(r.Kind, o.Kind), strings.Compare(r.Key, o.Key))
	switch {
	case order != 0 || r.Exact == o.Exact:
		return order
	case r.Exact:
		return 1
	}

	return -1
}

// Scope is a set of variables: sorted key ranges of which none covers another. It is never changed in place.
type Scope []Region

// Union returns the scope that covers all the given key ranges.
func Union(lists ...[]Region) (s Scope) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, Region.compare)

	for _, r := range all {
		if len(s) == 0 || !s[len(s)-1].covers(r) {
			s = append(s, r)
		}
	}

	return s
}

// Covers reports whether all of a key range is in the scope.
func (s Scope) Covers(r Region) bool {
	i, found := slices.BinarySearchFunc(s, r, Region.compare)
	return found || i > 0 && s[i-1].covers(r)
}

// Has reports whether a variable is in the scope.
func (s Scope) Has(id wire.ID) bool { return s.Covers(Region{id.Kind(), id.Key(), true}) }

// notCoveredBy returns the key ranges of s that o does not cover completely.
func (s Scope) notCoveredBy(o Scope) Scope { return slices.DeleteFunc(slices.Clone(s), o.Covers) }

func (s Scope) coveredBy(o Scope) Scope {
	return slices.DeleteFunc(slices.Clone(s), func(r Region) bool { return !o.Covers(r) })
}

// intersect returns the intersection of s and o. It relies on two key ranges being disjoint unless one covers the other.
func (s Scope) intersect(o Scope) Scope { return Union(s.coveredBy(o), o.coveredBy(s)) }
