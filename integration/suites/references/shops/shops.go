// Package shops has a kind that embeds an interface of package references, which does not know it. Unlike that package, it has
// location transparency.
package shops

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/suites/references"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Shop is an account under a kind that differs from its name.
//
//grain:kind retail.Store
type Shop interface {
	references.Account
	// Self returns the shop as an account.
	Self(ctx context.Context) (references.Account, error)
	// Forward calls the shop with the next key, until that many calls have been made.
	Forward(ctx context.Context, calls int) error
}

type shop struct {
	grains.Implements[Shop]
	references.Methods
	balance txn.State[int64]
}

func (s *shop) OnActivate(context.Context) error { return s.Open(s, s.GrainID(), &s.balance) }

func (s *shop) Self(context.Context) (references.Account, error) { return s, nil }

func (s *shop) Forward(ctx context.Context, calls int) error {
	if calls == 0 {
		return nil
	}

	return GetShop(s, s.Key()+1).Forward(ctx, calls-1)
}
