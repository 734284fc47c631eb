package adcounter

import (
	"cmp"
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Show is all of a phone on a mesh: it returns a page with the offers, and counts one impression of each. The node must have
// [Grains], so that it withdraws advertisements by itself. A mesh has no bounded contracts.
func Show(ctx context.Context, node variable.Place) ([]Offer, error) {
	all, err := dataflow.On(node, Offers).All(ctx)
	if err != nil {
		return nil, err
	}
	page := slices.SortedFunc(all, func(a, b Offer) int { return cmp.Compare(a.Contract.Ad, b.Contract.Ad) })
	for i, o := range page {
		if err := Counted.At(node, o.Contract.Ad).Add(ctx, 1); err != nil {
			return page[:i], err
		}
	}
	return page, nil
}
