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

// Keys implements wire.Engine. In a transaction, it lists a changed variable if the variable is not empty after the transaction's
// changes.
//
// For an untrusted caller (Engine.Untrusted), Keys lists all changed variables without reading them. Otherwise the caller could
// test a guessed value with a write that empties the variable, and could cause many reads with one request.
func (e *Engine) Keys(ctx context.Context, family string) ([]string, error) {
	keys, err := e.Variables.Keys(ctx, family)
	branch := link.BranchOf(wire.BlockOf(ctx))
	if err != nil || branch == nil || branch.IsOver() {
		return keys, err
	}

	if err := branch.FetchFamily(ctx, family); err != nil {
		return nil, err
	}

	if e.Untrusted {
		keys = append(keys, branch.ChangedKeys(family)...)
		slices.Sort(keys)

		return slices.Compact(keys), nil
	}

	changes := branch.FamilyChanges(family)
	nonEmpty, err := e.nonEmptyKeys(ctx, family, changes, branch.After)
	if err != nil {
		return nil, err
	}

	keys = slices.DeleteFunc(keys, func(key string) bool { return len(changes[key]) > 0 })
	keys = append(keys, nonEmpty...)
	slices.Sort(keys)

	return keys, nil
}

// nonEmptyKeys returns the keys in changes whose variables are not empty after those changes. Its reads are not validated.
func (e *Engine) nonEmptyKeys(ctx context.Context, family string, changes map[string][][]byte, after uint64) ([]string, error) {
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{} })
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelKeyReads)

	keys := slices.Sorted(maps.Keys(changes))
	empty := make([]bool, len(keys))
	for i, key := range keys {
		reads.Go(func() error {
			_, err := e.readAndApply(ctx, e.Variables.ReadAt, wire.NewID(family, key), changes[key], after, func(o wire.Object) { empty[i] = o.Empty() })
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}

	var nonEmpty []string
	for i, key := range keys {
		if !empty[i] {
			nonEmpty = append(nonEmpty, key)
		}
	}

	return nonEmpty, nil
}
