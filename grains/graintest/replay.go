package graintest

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file implements Explore for a process that "martinelli test" has started. With exact replay (replay.Exact), where the seed
// also decides the order of goroutines, the global functions of math/rand follow the seed too.

// runForCommand runs Explore for the command "martinelli test". request is the value of the environment variable
// replay.SeedVariable: a seed to run, or replay.ListOnly to announce the test and skip it.
func (e exploration) runForCommand(t *testing.T, request string, seeds int) {
	t.Helper()

	fmt.Printf("\n"+replay.Announcement, t.Name(), seeds)
	if request == replay.ListOnly {
		t.SkipNow()
	}

	seed, err := strconv.ParseUint(request, 10, 64)
	require.NoError(t, err, replay.SeedVariable)
	if replay.Exact() {
		defer func() { fmt.Printf("\n%s%d\n", replay.StepsPrefix, replay.Steps()) }()
	}

	var found *failedSeed
	replay.Test(t, seed, func(inner *testing.T) {
		// Preempt goroutines at random, on average once per 20, 200 or 2,000 steps, or never.
		replay.Preempt(oneOf(0, 20, 200, 2000), 0)
		found = e.runSeed(inner, t, seed, newDisks(inner))
	})

	if found != nil {
		found.fail(t)
	}
}

func oneOf(values ...int) int { return values[rand.IntN(len(values))] }

// disks gives each silo of a cluster a simulated disk in place of its silo.Memory.
type disks struct {
	maxSyncTime time.Duration
	filesDir    string // silos with a data directory need a shared directory for the contents of files
}

func newDisks(t *testing.T) *disks {
	d := &disks{filesDir: t.TempDir()}
	if replay.Exact() { // otherwise the simulated clock would stop as soon as a goroutine waits for a lock that a syncing goroutine holds
		d.maxSyncTime = time.Duration(oneOf(1, 5, 20)) * time.Millisecond
	}
	return d
}

// attach makes a silo use its previous disk, or a new disk if previous is nil.
func (d *disks) attach(config *silo.Config, previous *silo.Disk) {
	config.DataDir = "data"
	config.Disk = previous
	config.Memory = nil

	if previous == nil {
		config.Disk = d.withSlowSync(silo.NewDisk())
	}
	if config.Files == nil {
		config.Files = silo.FilesIn(d.filesDir)
	}
}

// cutPower returns the disk after a crash that has lost all, half or none of the unsynced writes.
func (d *disks) cutPower(previous *silo.Disk) *silo.Disk {
	return d.withSlowSync(previous.CutPower(oneOf(0, 0, 50, 100), rand.Uint64()))
}

func (d *disks) withSlowSync(siloDisk *silo.Disk) *silo.Disk {
	siloDisk.Intercept(func(op disk.Ops, _ string) error {
		if op == disk.Syncs && d.maxSyncTime > 0 {
			time.Sleep(rand.N(d.maxSyncTime))
		}
		return nil
	})

	return siloDisk
}
