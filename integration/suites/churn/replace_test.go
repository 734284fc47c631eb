package churn

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

var (
	replaced = flag.Int("replaced", 20, "how many silos join and leave, one after the other")
	profiles = flag.String("profiles", "", "write profiles of the heap and the goroutines to files that begin with `prefix`")
)

// forget is how long a silo that has left remains a member of the Raft logs, whose leaders run goroutines for it meanwhile.
const forget = 30 * time.Second

// usage is what the process holds while the cluster is idle.
type usage struct{ heap, goroutines float64 }

// Four silos stay, while a fifth is replaced again and again. This test measures the whole process, so it is not parallel.
func TestReplacedSilosLeaveNothingBehind(t *testing.T) {
	var half, end usage
	synctest.Test(t, func(t *testing.T) {
		dirs := t.TempDir()
		c := start(t, 5, *variables, func(config *silo.Config) {
			// A disk in memory would count as heap, with up to 16 MiB for each log.
			config.DataDir = dirOf(dirs, config.Advertise)
			config.Forget = forget
		})

		c.replace(*replaced/2, dirs)
		half = c.usage(".half")

		c.replace(*replaced/2, dirs)
		end = c.usage(".end")

		c.requireAllWrites()
	})

	attr(t, "heap-half", half.heap)
	attr(t, "heap-end", end.heap)
	attr(t, "goroutines-half", half.goroutines)
	attr(t, "goroutines-end", end.goroutines)

	if *noLimits {
		return
	}

	require.Less(t, end.goroutines-half.goroutines, float64(*replaced/2), "a goroutine remains for each silo that has left")
	require.Less(t, end.heap, 1.15*half.heap)
}

// replace shuts the newest silo down and starts another, n times.
func (c *cluster) replace(n int, dirs string) {
	for range n {
		leaving := c.takeNewest()
		require.NoError(c.t, leaving.Stop(c.t.Context()))
		require.NoError(c.t, os.RemoveAll(dirOf(dirs, leaving.Addr())))

		c.add(1)
		time.Sleep(2 * time.Second)
	}
}

// dirOf returns the data directory of the silo at an address.
func dirOf(dirs, addr string) string {
	host, _, _ := strings.Cut(addr, ":")
	return filepath.Join(dirs, host)
}

// usage lets the cluster become idle, and measures the process.
func (c *cluster) usage(profileSuffix string) usage {
	// A leader's last request to a removed silo may wait for another 30 seconds.
	time.Sleep(forget + time.Minute)
	synctest.Wait()

	// The second collection empties the pools.
	runtime.GC()
	runtime.GC()

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)

	if *profiles != "" {
		for _, name := range []string{"heap", "goroutine"} {
			file, err := os.Create(*profiles + "." + name + profileSuffix)
			require.NoError(c.t, err)
			require.NoError(c.t, pprof.Lookup(name).WriteTo(file, 0))
			require.NoError(c.t, file.Close())
		}
	}

	return usage{heap: float64(stats.HeapAlloc), goroutines: float64(runtime.NumGoroutine())}
}
