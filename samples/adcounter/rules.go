package adcounter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules lets phones read the offers, count one impression at a time, and take allowances of up to maxAllowance. Only clients that
// connect to the silos' own port may book advertisements.
func Rules(maxAllowance uint64) []rules.Rule {
	return []rules.Rule{
		rules.Admin(rules.ByPort),
		rules.Read(Ads, rules.SignedIn),
		rules.Read(Contracts, rules.SignedIn),
		rules.Follow(Offers, rules.SignedIn),
		rules.Read(Budget, rules.SignedIn),
		rules.Increment(Counted, booked, upTo(1)),
		rules.Decrement(Budget, rules.SignedIn, upTo(maxAllowance)),
	}
}

// booked keeps phones from creating counters for advertisements that do not exist. An advertisement that has since been withdrawn
// is still accepted.
func booked(ctx context.Context, r rules.Request[AdID]) (bool, error) {
	if r.Principal == "" {
		return false, nil
	}
	_, ordered, err := Ordered.At(r, r.Key).Value(ctx)
	return ordered, err
}

func upTo(limit uint64) rules.Which[AdID, int64] {
	return func(_ context.Context, _ rules.Request[AdID], n int64) (bool, error) { return uint64(n) <= limit, nil }
}
