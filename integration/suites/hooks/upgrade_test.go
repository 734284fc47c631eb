package hooks

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// When the last silo that lacks a kind has left, the others merge their tables of slots. That changes tokens of slots
// that stay where they are.
func TestNoTurnAndNoHookIsLostWhenTheLastOldSiloLeaves(t *testing.T) {
	for _, added := range []string{"hooks.Subject", "hooks.Bystander"} {
		t.Run(added, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { lastOldSiloLeaves(t, added) }) })
	}
}

func lastOldSiloLeaves(t *testing.T, added string) {
	const busy, idle = 32, 64
	counts := map[string]*atomic.Int64{"OnActivate": {}, "OnDeactivate": {}, "TakeOver": {}}
	kinds := Grains(func(hook string) {
		if n := counts[hook]; n != nil {
			n.Add(1)
		}
		if hook == "OnActivate" {
			time.Sleep(200 * time.Millisecond)
		}
	})
	lacking := slices.DeleteFunc(slices.Clone(kinds), func(k grains.Kind) bool { return strings.Contains(k.Name(), added) })
	require.Less(t, len(lacking), len(kinds))

	network := silo.NewNetwork()
	var silos []*silo.Silo
	for i, build := range [][]grains.Kind{lacking, kinds, kinds, kinds} {
		s, err := silo.Start(t.Context(), silo.Config{
			Grains: build, Network: network, Advertise: fmt.Sprintf("silo-%d:7000", i), Join: "silo-0:7000",
			Memory: silo.NewMemory(), Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		silos = append(silos, s)
		time.Sleep(3 * time.Second)
	}
	from := silos[1]
	touchIdle := func() {
		var calls sync.WaitGroup
		for key := range int64(idle) {
			calls.Go(func() { assert.NoError(t, GetSubject(from, busy+key).Remind(t.Context(), grains.Tick{})) })
		}
		calls.Wait()
	}
	touchIdle()

	var over atomic.Bool
	var callers sync.WaitGroup
	for key := range int64(busy) {
		callers.Go(func() {
			for ok := true; ok && !over.Load(); {
				ok = assert.NoError(t, GetSubject(from, key).Leave(t.Context()))
			}
		})
	}
	assert.NoError(t, silos[0].Stop(t.Context()))
	time.Sleep(5 * time.Second)
	over.Store(true)
	callers.Wait()

	tookOver := counts["TakeOver"].Load()
	touchIdle()
	assert.Greater(t, counts["TakeOver"].Load()-tookOver, int64(idle/2), "only grains that moved twice start without their memory")

	for _, s := range silos[1:] {
		callers.Go(func() { assert.NoError(t, s.Stop(t.Context())) })
	}
	callers.Wait()
	assert.Equal(t, counts["OnActivate"].Load(), counts["OnDeactivate"].Load(), "each activation was told of its end")
}
