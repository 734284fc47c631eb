package trips

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// integration/internal/web/server gives these rules to its silo when it runs with -trips.

// Rules lets only members see a trip. Each member writes the expenses that he or she has paid.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Read(Members, member),
		rules.Read(Payments, member),
		rules.Read(Expenses, member),
		rules.Put(Expenses, member, valid),
		rules.Delete(Expenses, member, ownOrNew),
		rules.Read(SavedSearch, member),
		rules.Write(SavedSearch, member),
		rules.Group(ByDate, member),
		rules.Group(Balances, member),
		rules.Call(GetTrip, Trip.Create, rules.SignedIn),
		rules.Call(GetTrip, Trip.Pay, member),
	}
}

func member(ctx context.Context, r rules.Request[string]) (bool, error) {
	return Members.At(r, r.Key).Contains(ctx, r.Principal)
}

func ownOrNew(ctx context.Context, r rules.Request[string], id string) (bool, error) {
	old, exists, err := Expenses.At(r, r.Key).Get(ctx, id)
	return !exists || old.Payer == r.Principal, err
}

func valid(ctx context.Context, r rules.Request[string], e flow.Entry[string, Expense]) (bool, error) {
	different := slices.Compact(slices.Sorted(slices.Values(e.Value.Participants)))
	if e.Value.Cents <= 0 || len(different) == 0 || len(different) < len(e.Value.Participants) {
		return false, errors.New("an expense needs an amount, and different participants")
	}
	if e.Value.Payer != r.Principal {
		return false, nil
	}

	return ownOrNew(ctx, r, e.Key)
}
