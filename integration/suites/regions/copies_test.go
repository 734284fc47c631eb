package regions

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// These are what a cluster says whose writes are not fetched, and what the region says that does not fetch them.
const (
	notFetched  = "us: it does not fetch the writes of this cluster. If this cluster is a copy, stop it"
	notFetching = "eu: a cluster that uses its name and the secret reports that its writes are not fetched here"
)

// startAside starts a cluster under the name of a region, whose address still leads to the first.
func (r *region) startAside(changes ...func(*silo.Config)) *region {
	const nowhere = "nowhere"
	return r.w.start(nowhere, 1, append(changes, func(c *silo.Config) { c.Region.Name = r.name })...)
}

// fromBackup takes a backup, and returns what starts a silo from it.
func (r *region) fromBackup() func(*silo.Config) {
	backup, dir := r.w.t.TempDir(), r.w.t.TempDir()
	must(r.operator.Backup(r.w.ctx, backup, cluster.BackupOptions{}))
	must(cluster.RestoreBackup(backup, dir))

	return func(c *silo.Config) {
		c.Join = ""
		c.DataDir = dir
		c.Memory = nil
	}
}

// fromDisk restarts the only silo, and returns what starts another from a copy of its directory.
func (r *region) fromDisk() func(*silo.Config) {
	dir := r.w.t.TempDir()
	r.stop(0)
	require.NoError(r.w.t, os.CopyFS(dir, os.DirFS(r.configs[0].DataDir)))
	require.NoError(r.w.t, r.startSilo(0))
	return func(c *silo.Config) {
		c.DataDir = dir
		c.Memory = nil
	}
}

func TestASecondClusterUnderOneNameIsAWarningOnBothSides(t *testing.T) {
	for name, startCopy := range map[string]func(t *testing.T, eu *region) *region{
		"from a backup": func(_ *testing.T, eu *region) *region { return eu.startAside(eu.fromBackup()) },
		"empty":         func(_ *testing.T, eu *region) *region { return eu.startAside() },
		"from a disk, which writes": func(t *testing.T, eu *region) *region {
			second := eu.startAside(eu.fromDisk())
			require.NoError(t, Total.On(second).Add(eu.w.ctx, 10))
			time.Sleep(3 * time.Minute)
			return second
		},
		"from a disk, whose original writes": func(t *testing.T, eu *region) *region {
			second := eu.startAside(eu.fromDisk())
			require.NoError(t, Total.On(eu.silos[0]).Add(eu.w.ctx, 1))
			return second
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu, us := w.start("eu", 1, inDirectory(t)), w.start("us", 2)
				require.NoError(t, Total.On(eu).Add(w.ctx, 1))
				w.awaitTotal(1, us)
				second := startCopy(t, eu)
				time.Sleep(time.Minute)
				second.awaitWarning(notFetched)
				us.awaitWarning(notFetching)

				// The copy does not displace the original.
				require.NoError(t, Total.On(us).Add(w.ctx, 100))
				w.awaitTotal(must(Total.On(us).Value(w.ctx)), eu)
				eu.awaitHealth()
				second.destroy()
				us.awaitHealth()
			})
		})
	}
}

func TestARegionWhoseWritesNobodyFetchesWarns(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		eu.awaitHealth()
		require.NoError(t, us.restart(0, func(c *silo.Config) { c.Region.Addresses = map[string]string{"eu": "https://nowhere"} }))

		for range 28 {
			require.NoError(t, Total.On(eu).Add(w.ctx, 1))
			time.Sleep(10 * time.Second)
		}

		eu.awaitWarning(notFetched)
		us.awaitWarning(notFetching)
		require.NoError(t, us.restart(0, func(c *silo.Config) { c.Region.Addresses = eu.configs[0].Region.Addresses }))
		eu.awaitHealth()
		us.awaitHealth()
	})
}

// The regions write all the time, each frame takes longer than the clocks may differ, and a load balancer ends each stream.
func TestAHealthyDeploymentWarnsOfNoCopyAndNoClock(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, balanced(25*time.Second))
		us := w.start("us", 3, balanced(25*time.Second))
		w.locked(func() { w.delay = 3 * time.Second })

		write := func(seconds int) {
			for range seconds / 2 {
				require.NoError(t, Total.On(eu.silos[0]).Add(w.ctx, 1))
				require.NoError(t, Total.On(us.silos[0]).Add(w.ctx, 1))
				time.Sleep(2 * time.Second)
			}
		}

		write(280)
		require.NoError(t, us.restart(us.leader(), func(*silo.Config) {}))
		write(20)
		w.cut("eu", "us")
		write(20)
		w.heal()
		restored := eu.fromBackup()
		eu.destroy()
		eu = w.start("eu", 1, restored)
		write(90)

		for _, text := range []string{"does not fetch", "are not fetched", "its clock"} {
			require.NotContains(t, w.logged(), text)
		}
	})
}
