package idempotency

import (
	"context"
	"crypto/rand"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Secret returns random bytes that all silos of the cluster share. The first call stores them in the ledger, beside the idempotency
// keys.
func (s *Store) Secret(ctx context.Context) (secret [64]byte, err error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	key := commit.StateKey{Grain: wire.NewID("martinelli.api", "secret"), State: wire.PlaceState}
	err = s.ledger.Change(ctx, []commit.StateKey{key}, func(values [][]byte) error {
		if len(values[0]) == 0 {
			values[0] = make([]byte, len(secret))
			_, _ = rand.Read(values[0]) // It cannot fail.
		}

		copy(secret[:], values[0])
		return nil
	})

	return secret, err
}
