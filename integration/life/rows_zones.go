package main

import (
	"context"
	"slices"
)

// zones gives the three silos zones, one after the other, and adds three more. Two of the three share a zone, so votes and
// replicas must move. That zone is lost as soon as status is healthy. One silo of each zone stays in the end.
func (t *trial) zones(ctx context.Context) error {
	var steps []func() error
	for i, m := range t.silos.members {
		steps = append(steps, m.stop,
			func() error {
				m.Zone = []string{"a", "a", "b"}[i]
				return t.silos.launch(ctx, m, t.silos.members)
			},
			func() error { return t.silos.await(ctx, false) })
	}

	for _, zone := range []string{"b", "c", "c"} {
		steps = append(steps, func() error { return t.launchNew(ctx, zone) }, func() error { return t.silos.await(ctx, false) })
	}

	return inOrder(append(steps,
		func() error { return t.restarted(ctx, "six silos are in three zones") },
		func() error {
			for _, m := range t.silos.members[:2] {
				m.kill()
			}
			return t.silos.settle(ctx)
		},
		func() error { return t.after(ctx, "a zone is lost") },
		func() error { return t.restarted(ctx, "the zone is back") },
		func() error {
			six := slices.Clone(t.silos.members)
			return inOrder(
				func() error { return t.retire(ctx, six[0]) },
				func() error { return t.retire(ctx, six[2]) },
				func() error { return t.retire(ctx, six[4]) })
		},
		func() error { return t.after(ctx, "one silo of each zone is left") })...)
}
