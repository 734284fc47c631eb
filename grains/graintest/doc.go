// Package graintest runs whole clusters inside tests: silos and a client in one process, in memory. It works inside
// testing/synctest, where leases and timeouts run on a fake clock, and [Cluster.Advance] can skip months.
//
//	func TestPurchase(t *testing.T) {
//		c := graintest.Start(t, 3, wine.Shop(labels))
//		c.Kill(0)
//		c.Settle()
//		_, err := wine.GetUser(c, "alice").Purchase(t.Context(), "100062")
//		require.ErrorIs(t, err, wine.ErrNoMoney)
//	}
package graintest

// For maintainers: the silos are real, but use a silo.Network and a silo.Memory in place of sockets and disks. graintest.go
// starts and stops them. faults.go injects network faults, and explore.go and replies.go do so at random. fake.go replaces a
// kind, device.go adds devices, regions.go links several clusters, and upgrade.go changes their builds. replay.go runs one seed
// for "martinelli test", on simulated disks. A member is one silo across its restarts. A view.Table is the membership, and a
// cluster.Operator is an administrator's client.
