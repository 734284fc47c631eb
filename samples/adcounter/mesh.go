package adcounter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Selection says which offers the phones on a mesh show, and in which order. Until it is written, they show the first 50.
var Selection = variable.Register[query.Query[Offer]]("selection")

// The fields by which a server selects offers.
var (
	Ad     = query.FieldOf(func(o *Offer) *AdID { return &o.Contract.Ad })
	Banner = query.FieldOf(func(o *Offer) *string { return &o.Banner })
)

// Select changes what all phones show, without a new build: the query spreads like any other write.
func Select(ctx context.Context, server variable.Place, q query.Query[Offer]) error {
	if err := query.View(server, Offers).Check(q); err != nil {
		return err
	}
	return Selection.On(server).Set(ctx, q)
}

// Show is the entire logic of a phone on a mesh: it returns a page with the selected offers, and counts one impression of each.
// The node must have [Grains], so that it withdraws advertisements by itself. A mesh has no bounded contracts.
func Show(ctx context.Context, node variable.Place) ([]Offer, error) {
	selection, _, err := Selection.On(node).Value(ctx)
	if err != nil {
		return nil, err
	}

	page, err := query.View(node, Offers).Page(ctx, selection)
	if err != nil {
		return nil, err
	}

	for i, o := range page.Items {
		if err := Counted.At(node, o.Contract.Ad).Add(ctx, 1); err != nil {
			return page.Items[:i], err
		}
	}

	return page.Items, nil
}
