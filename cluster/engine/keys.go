package engine

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// parallelKeyReads is how many of a transaction's changed variables Keys reads at a time.
const parallelKeyReads = 16

// Keys implements wire.Engine. In a transaction, it lists a changed variable if that holds something after the changes.
func (e *Engine) Keys(ctx context.Context, family string) ([]string, error) {
	keys, err := e.Variables.Keys(ctx, family)
	in := link.BranchOf(wire.BlockOf(ctx))
	if err != nil || in == nil {
		return keys, err
	}

	if err := in.FetchFamily(ctx, family); err != nil {
		return nil, err
	}
	changed := in.ChangedKeys(family)
	if len(changed) == 0 {
		return keys, nil
	}

	filled, err := e.filledKeys(ctx, in, family, changed)
	if err != nil {
		return nil, err
	}

	keys = slices.DeleteFunc(keys, func(key string) bool {
		_, isChanged := slices.BinarySearch(changed, key)
		return isChanged
	})
	keys = append(keys, filled...)
	slices.Sort(keys)

	return keys, nil
}

// filledKeys returns those of some keys whose variables hold something after the changes of a transaction. Its reads are not
// validated.
func (e *Engine) filledKeys(ctx context.Context, in *link.Branch, family string, keys []string) ([]string, error) {
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{} })
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelKeyReads)

	empty := make([]bool, len(keys))
	for i, key := range keys {
		reads.Go(func() error {
			_, err := e.readChanged(ctx, in, wire.NewID(family, key), in.After, func(o wire.Object) { empty[i] = o.Empty() })
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}

	var filled []string
	for i, key := range keys {
		if !empty[i] {
			filled = append(filled, key)
		}
	}

	return filled, nil
}
