// Package adcounter is Lasp's advertisement counter. Phones show advertisements, online or not, and the cluster withdraws
// each one when it has been shown as often as its contract says.
package adcounter

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// AdID identifies an advertisement.
type AdID string

// Contract lets phones show an advertisement.
type Contract struct {
	Ad AdID
	// Bounded forbids over-delivery: a phone must take an allowance before it shows the advertisement.
	Bounded bool
}

// Offer is an advertisement that has a contract.
type Offer struct {
	Contract Contract
	Banner   string
}

// The variables. The last three are numbers of impressions.
var (
	Ads       = variable.Map[AdID, string]("ads", variable.Everywhere) // the banner of each advertisement
	Contracts = variable.Set[Contract]("contracts", variable.Everywhere)

	Ordered = variable.By[AdID](variable.Register[uint64]("ordered"))
	Counted = variable.By[AdID](variable.GCounter("counted"))
	Budget  = variable.By[AdID](variable.BoundedCounter("budget")) // the impressions that no phone has taken yet
)

type pair = flow.Pair[flow.Entry[AdID, string], Contract]

var (
	pairs   = flow.Product("pairs", flow.From(Ads), flow.From(Contracts))
	matches = flow.Filter("matches", pairs, func(p pair) bool { return p.A.Key == p.B.Ad })
	// Offers is the view of the offers that phones may show.
	Offers = flow.Map("offers", matches, func(p pair) Offer { return Offer{p.B, p.A.Value} })
)

// Withdraw removes an advertisement when as many impressions are counted as were ordered.
var Withdraw = dataflow.Invariant("withdraw", Counted, Ordered, func(ctx context.Context, c grains.Caller, ad AdID) error {
	// Book writes to a majority too, so the removal sees the advertisement on whichever silo it runs.
	return Ads.On(c).Remove(variable.WithLevel(ctx, variable.Majority), ad)
})

// Book publishes an offer for a number of impressions. Call it once for an AdID, even if it fails: a second call would add to
// the budget again.
func Book(ctx context.Context, place variable.Place, o Offer, impressions uint64) error {
	return Publish(variable.WithLevel(ctx, variable.Majority), place, o, impressions)
}

// Publish is like Book, but without a majority, which a mesh does not have.
func Publish(ctx context.Context, place variable.Place, o Offer, impressions uint64) error {
	ad := o.Contract.Ad
	if ad == "" || impressions == 0 {
		return errors.New("an offer requires an AdID and at least one impression")
	}
	if err := Ordered.At(place, ad).Set(ctx, impressions); err != nil {
		return err
	}

	if o.Contract.Bounded {
		if err := Budget.At(place, ad).Add(ctx, impressions); err != nil {
			return err
		}
	}

	if err := Ads.On(place).Set(ctx, ad, o.Banner); err != nil {
		return err
	}

	return Contracts.On(place).Add(ctx, o.Contract)
}
