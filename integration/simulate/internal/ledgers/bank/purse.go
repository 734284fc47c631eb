package bank

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Purse has coins. An empty purse has no state, so its version returns to zero again and again.
type Purse interface {
	grains.Keyed[int64]
	Put(ctx context.Context, coins int64) error
	TakeAll(ctx context.Context) (coins int64, err error)
	//grain:readonly
	Coins(ctx context.Context) (int64, error)
}

type purse struct {
	grains.Implements[Purse]
	coins txn.State[int64]
}

func (p *purse) Put(ctx context.Context, coins int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.coins.Update(ctx, func(n *int64) error {
			*n += coins
			return nil
		})
	})
}

func (p *purse) TakeAll(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, p, func(ctx context.Context) (int64, error) {
		coins, err := p.coins.Read(ctx)
		if err != nil || coins == 0 {
			return 0, err
		}

		return coins, p.coins.Delete(ctx)
	})
}

func (p *purse) Coins(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, p, p.coins.Read)
}
