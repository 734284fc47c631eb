package shop

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// corrections are states that only an administrator writes. Their grains are active meanwhile, because they were read before.
func corrections() []probe.Feature {
	const byHand = " by hand"
	corrected := func(name, kind string, read func(ctx context.Context, u probe.Use, key string) ([]int64, error)) probe.Feature {
		return probe.Feature{
			Name: name, Want: probe.Both(probe.Each, probe.Each), Single: true,
			Write: func(ctx context.Context, u probe.Use) error {
				data, record, rounds, err := storedRounds(ctx, u, kind, u.Key+byHand)
				if err == nil {
					record.Value, err = json.Marshal(probe.With(rounds, u.Round()))
				}
				if err == nil {
					_, err = data.Put(ctx, record, cluster.PutOptions{})
				}

				return err
			},
			Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
				_, _, shown, err := storedRounds(ctx, u, kind, u.Key+byHand)
				if err != nil {
					return nil, err
				}

				seen, err := read(ctx, u, u.Key+byHand)
				return slices.Concat(shown, seen), err
			},
		}
	}

	return []probe.Feature{
		corrected("txn.State that an administrator puts", "shop.Account", func(ctx context.Context, u probe.Use, key string) ([]int64, error) {
			return GetAccount(u, key).Rounds(ctx)
		}),
		corrected("grains.State that an administrator puts", Moved, func(ctx context.Context, u probe.Use, key string) ([]int64, error) {
			return GetTrunk(u, key).Rounds(ctx)
		}),
	}
}

// storedRounds gets the only state of a grain.
func storedRounds(ctx context.Context, u probe.Use, kind, key string) (data *cluster.Data, r cluster.Record, rounds []int64, err error) {
	data, err = u.Data(ctx)
	if err != nil {
		return nil, r, nil, err
	}

	for r, err := range data.Get(ctx, kind, key) {
		if err == nil {
			err = json.Unmarshal(r.Value, &rounds)
		}
		if err != nil {
			err = fmt.Errorf("getting %s/%s: %w", kind, key, err)
		}

		return data, r, rounds, err
	}

	return data, cluster.Record{Kind: kind, Key: key, Tag: cluster.Absent}, nil, nil
}
