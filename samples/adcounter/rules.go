package adcounter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules lets phones read the offers, count one impression at a time, and take allowances of up to most. Only clients at the
// silos' own port book advertisements.
func Rules(most uint64) []rules.Rule {
	return []rules.Rule{
		rules.Admin(rules.ByPort),
		rules.Read(Ads, rules.SignedIn),
		rules.Read(Contracts, rules.SignedIn),
		rules.Follow(Offers, rules.SignedIn),
		rules.Read(Budget, rules.SignedIn),
		rules.Increment(Counted, booked, upTo(1)),
		rules.Decrement(Budget, rules.SignedIn, upTo(most)),
	}
}

// booked keeps phones from making counters for invented advertisements. One that was withdrawn meanwhile still counts.
func booked(ctx context.Context, r rules.Request[AdID]) (bool, error) {
	if r.Principal == "" {
		return false, nil
	}
	_, ordered, err := Ordered.At(r, r.Key).Value(ctx)
	return ordered, err
}

func upTo(most uint64) rules.Which[AdID, int64] {
	return func(_ context.Context, _ rules.Request[AdID], n int64) (bool, error) { return uint64(n) <= most, nil }
}
