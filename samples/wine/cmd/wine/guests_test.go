package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/checkout"
	"github.com/martinelli-go/martinelli/samples/wine/internal/payment"
	"github.com/martinelli-go/martinelli/txn"
)

func TestChecksOfGuestsFindWhatIsWrong(t *testing.T) {
	t.Parallel()

	two := checkout.Order{Wine: "rioja", Bottles: 2}
	g := &guests{orders: []*guestOrder{{two, "shipped", nil}, {two, "refunded", &txn.Failure{}}, {two, "unpaid", &txn.Failure{}}}}
	prices := map[wine.WineID]wine.Money{"rioja": 10}
	paid := payment.Charge{Order: "shipped", Cents: 20}
	refunded := payment.Charge{Order: "refunded", Cents: 20, Refunded: true}
	counts, err := g.chargesMatch([]payment.Charge{paid, refunded}, prices)
	require.NoError(t, err)
	require.Equal(t, guestCounts{Shipped: 1, Refunded: 1, Unpaid: 1}, counts)

	for name, charges := range map[string][]payment.Charge{
		"charged twice":        {paid, paid, refunded},
		"not charged":          {refunded},
		"another amount":       {{Order: "shipped", Cents: 10}},
		"shipped and refunded": {{Order: "shipped", Cents: 20, Refunded: true}},
		"not refunded":         {paid, {Order: "refunded", Cents: 20}},
		"not ordered":          {paid, {Order: "other", Cents: 20}},
	} {
		_, err := g.chargesMatch(charges, prices)
		require.Error(t, err, name)
	}

	parcel := checkout.Parcel{Order: "shipped", Wine: "rioja", Bottles: 2}
	require.NoError(t, g.parcelsMatch([]checkout.Parcel{parcel}))
	require.Error(t, g.parcelsMatch(nil))
	require.Error(t, g.parcelsMatch([]checkout.Parcel{parcel, {Order: "refunded", Wine: "rioja", Bottles: 2}}))

	m, b := day()
	b.parcels = []checkout.Parcel{parcel}
	require.Error(t, b.checkOrders(m), "its bottles are still in the cellar")

	b.shelves["rioja"] = wine.Shelf{Sold: 3, Price: 10}
	require.NoError(t, b.checkOrders(m))
}
