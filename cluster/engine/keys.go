package engine

import (
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// parallelKeyReads is how many of a transaction's changed variables Keys reads at a time.
const parallelKeyReads = 16

// Keys implements wire.Engine. In a transaction, it lists a changed variable if that holds something after the changes.
//
// An untrusted caller gets all changed variables, and none is read. Otherwise it could test a guess of a value by a write that
// empties the variable, and could cause many reads with one request.
func (e *Engine) Keys(ctx context.Context, family string) ([]string, error) {
	keys, err := e.Variables.Keys(ctx, family)
	in := link.BranchOf(wire.BlockOf(ctx))
	if err != nil || in == nil || in.IsOver() {
		return keys, err
	}

	if err := in.FetchFamily(ctx, family); err != nil {
		return nil, err
	}

	if e.Untrusted {
		keys = append(keys, in.ChangedKeys(family)...)
		slices.Sort(keys)

		return slices.Compact(keys), nil
	}

	changes := in.FamilyChanges(family)
	filled, err := e.filledKeys(ctx, family, changes, in.After)
	if err != nil {
		return nil, err
	}

	keys = slices.DeleteFunc(keys, func(key string) bool { return len(changes[key]) > 0 })
	keys = append(keys, filled...)
	slices.Sort(keys)

	return keys, nil
}

// filledKeys returns those keys of changes whose variables hold something afterwards. Its reads are not validated.
func (e *Engine) filledKeys(ctx context.Context, family string, changes map[string][][]byte, after uint64) ([]string, error) {
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{} })
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelKeyReads)

	keys := slices.Sorted(maps.Keys(changes))
	empty := make([]bool, len(keys))
	for i, key := range keys {
		reads.Go(func() error {
			_, err := e.readWith(ctx, e.Variables.ReadAt, wire.NewID(family, key), changes[key], after, func(o wire.Object) { empty[i] = o.Empty() })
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
