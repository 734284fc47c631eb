package graintest

import (
	"context"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
)

// Upgrade gives the i-th silo another build, as one step of a rolling upgrade does. It stops the silo if it is up, restarts it
// with its data and the given kinds, and waits until the cluster has settled. The client keeps Config.Grains, so use new kinds
// and methods through [Cluster.Silo].
func (c *Cluster) Upgrade(i int, kinds []grains.Kind) {
	c.t.Helper()
	c.stopIfUp(i)
	c.silos[i].config.Grains = kinds
	c.Restart(i)
	c.Settle()
}

// UpgradeWith is [Cluster.Upgrade] for a build with other rules or settings. It stops all the listed silos before it starts any,
// so list all silos for a build that cannot run alongside the old one. config replaces their whole configuration. Its Silos, Lag
// and Seed are ignored.
func (c *Cluster) UpgradeWith(config Config, silos ...int) {
	c.t.Helper()
	require.NotEmpty(c.t, silos, "name the silos to upgrade")
	var stopped []*member
	for _, i := range slices.Compact(slices.Sorted(slices.Values(silos))) {
		c.stopIfUp(i)
		c.configure(i, config)
		stopped = append(stopped, c.silos[i])
	}

	c.network.Wake() // keeps the silos from skipping their periodic work during Advance
	c.startTogether(stopped)
	c.Settle()
}

func (c *Cluster) stopIfUp(i int) {
	c.t.Helper()
	if c.Silo(i) != nil {
		ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
		defer cancel()
		require.NoError(c.t, c.Stop(ctx, i), "stopping silo %d", i)
	}
}

// Upgrade closes the device, and opens its store with another build. It replaces d.Node, as Restart does.
func (d *Device) Upgrade(kinds []grains.Kind) {
	t := d.cluster.t
	t.Helper()

	require.NoError(t, d.Close())
	require.NoError(t, d.store.Open())
	d.config.Grains = kinds
	d.open()
}
