package rig

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/edge"
)

// Each calls do for 0 to n-1, so many at once. The first error ends the others, and is returned.
func Each(ctx context.Context, n, atOnce int, do func(ctx context.Context, i int) error) error {
	all, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	for range min(n, atOnce) {
		all.Go(func() error {
			for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
				if err := do(ctx, i); err != nil {
					return err
				}
			}

			return context.Cause(ctx)
		})
	}

	return all.Wait()
}

// Flush waits until the silos have all changes of a device. A refusal is an error.
func Flush(ctx context.Context, n *edge.Node) error {
	if err := n.Flush(ctx); err != nil {
		return err
	}
	if refused := n.Refused(); len(refused) > 0 {
		return refused[0]
	}

	return nil
}
