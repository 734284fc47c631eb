package shop

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains"
)

// WithLedger is [Grains] as if wallets, items and accounts had //grain:place ledger.
func WithLedger() []grains.Kind {
	kinds := Grains()
	for _, k := range kinds {
		if slices.Contains([]string{"shop.Wallet", "shop.Item", "shop.Account"}, k.Name()) {
			k.Grain().WithLedger = true
		}
	}

	return kinds
}
