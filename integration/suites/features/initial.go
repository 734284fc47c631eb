package features

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Opening is the initial value of an account's balance and of its limit.
const Opening = 1000

// Account has states with initial values.
type Account interface {
	grains.Keyed[string]
	// Add and Close join the caller's transaction.
	Add(ctx context.Context, n int64) (int64, error)
	Close(ctx context.Context) (int64, error)
	Balance(ctx context.Context) (int64, error)
	Count(ctx context.Context, name string) (int, error)

	Settings(ctx context.Context) (Settings, error)
	// Set saves the limit, and no tags.
	Set(ctx context.Context, limit int64) error
	// Tag adds a tag without saving it.
	Tag(ctx context.Context, tag string) error
	Reload(ctx context.Context) error
	Reset(ctx context.Context) error
}

// Settings is encoded as no bytes if it has neither a limit nor tags.
type Settings struct {
	Limit int64
	Tags  map[string]bool
}

// defaults is shared by all accounts, and must never change.
var defaults = Settings{Limit: Opening, Tags: map[string]bool{"new": true}}

type account struct {
	grains.Implements[Account]
	balance  txn.State[int64]
	counts   txn.State[map[string]int]
	settings grains.State[Settings]
}

func newAccount() *account {
	return &account{balance: txn.NewState[int64](Opening), counts: txn.NewState(map[string]int{}), settings: grains.NewState(defaults)}
}

func (a *account) Add(ctx context.Context, n int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (after int64, err error) {
		err = a.balance.Update(ctx, func(balance *int64) error {
			*balance += n
			after = *balance
			return nil
		})

		return after, err
	})
}

func (a *account) Close(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (int64, error) {
		if err := a.balance.Delete(ctx); err != nil {
			return 0, err
		}
		return a.balance.Read(ctx)
	})
}

func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}

func (a *account) Count(ctx context.Context, name string) (int, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (n int, err error) {
		err = a.counts.Update(ctx, func(counts *map[string]int) error {
			(*counts)[name]++
			n = (*counts)[name]
			return nil
		})

		return n, err
	})
}

func (a *account) Settings(context.Context) (Settings, error) { return a.settings.Value, nil }

func (a *account) Set(ctx context.Context, limit int64) error {
	a.settings.Value.Limit = limit
	clear(a.settings.Value.Tags)

	return a.settings.Save(ctx)
}

func (a *account) Tag(_ context.Context, tag string) error {
	a.settings.Value.Tags[tag] = true
	return nil
}

func (a *account) Reload(ctx context.Context) error { return a.settings.Load(ctx) }

func (a *account) Reset(ctx context.Context) error { return a.settings.Clear(ctx) }
