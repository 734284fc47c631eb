package ledgers

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/txn"
)

// One coin moves among a few purses, and the states of the others are deleted. So a reader that trusts an absent state too
// long finds no coin.

const purses = 3

// mintCoin runs before the faults.
func (w *world) mintCoin() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	if err := bank.GetPurse(w.anySilo().caller, 0).Put(ctx, 1); err != nil {
		w.Fail("recovery", "a new cluster commits nothing: %v", err)
	}
}

func (w *world) moveCoin(n *node) {
	to := rand.Int64N(purses)

	_, err := w.request(n, "move-coin", func(ctx context.Context, c grains.Caller) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			for from := range int64(purses) {
				coins, err := bank.GetPurse(c, from).TakeAll(ctx)
				if err != nil {
					return err
				}
				if coins > 0 {
					return bank.GetPurse(c, to).Put(ctx, coins)
				}
			}

			return bank.ErrDeclined
		})
	})

	w.Note("%s moves the coin to purse %d: %v", n.name, to, err)
	if errors.Is(err, bank.ErrDeclined) { // A transaction returns its own error only if its reads were current.
		w.Fail("serializability", "%s has found all purses empty, and there is a coin", n.name)
	}
}

func (w *world) countCoins(n *node) {
	var total int64
	result, err := w.request(n, "count-coins", func(ctx context.Context, c grains.Caller) (err error) {
		total, err = txn.ReadAtomic(ctx, c, func(ctx context.Context) (sum int64, _ error) {
			for purse := range int64(purses) {
				coins, err := bank.GetPurse(c, purse).Coins(ctx)
				if err != nil {
					return 0, err
				}

				sum += coins
				time.Sleep(w.latency())
			}

			return sum, nil
		})

		return err
	})

	w.Note("%s counts %d coins: %v", n.name, total, err)
	if result == succeeded && total != 1 {
		w.Fail("serializability", "%s has counted %d coins, and there is one", n.name, total)
	}
}
