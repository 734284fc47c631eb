package ordered

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// fixture is a cluster of at least three silos in simulated time. By default, Put takes a millisecond and records its number.
type fixture struct {
	*Script
	t       *testing.T
	cluster *graintest.Cluster
	keys    int // how many keys keyOn has tried

	mu  sync.Mutex
	ran map[string][]int64 // by key
}

func onCluster(t *testing.T, config graintest.Config, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Script: &Script{}, t: t, ran: map[string][]int64{}}
		f.Put = f.recordAfter(time.Millisecond)

		config.Silos = max(config.Silos, 3)
		config.Grains = Grains(f.Script)
		f.cluster = graintest.StartWith(t, config)
		f.cluster.Settle()

		test(t, f)
	})
}

func (f *fixture) record(self Self, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.ran[self.Key()] = append(f.ran[self.Key()], n)
}

func (f *fixture) recordAfter(d time.Duration) func(context.Context, Self, int64) error {
	return func(_ context.Context, self Self, n int64) error {
		time.Sleep(d)
		f.record(self, n)
		return nil
	}
}

func (f *fixture) recorded(key string) []int64 {
	f.mu.Lock()
	defer f.mu.Unlock()

	return slices.Clone(f.ran[key])
}

// keyOn returns a new key whose grain belongs to a silo.
func (f *fixture) keyOn(silo int) string {
	for {
		f.keys++
		key := fmt.Sprint("inbox-", f.keys)

		owner, _ := f.cluster.Membership().Owner(GetInbox(f.cluster, key).GrainID())
		if owner.Addr == f.cluster.Silo(silo).Addr() {
			return key
		}
	}
}

// callers returns silo 0, another silo, a client and a device.
func (f *fixture) callers() []grains.Caller {
	return []grains.Caller{f.cluster.Silo(0), f.cluster.Silo(1), f.cluster, f.session()}
}

func (f *fixture) session() grains.Caller {
	session, err := f.cluster.Device("ann").Online(f.t.Context())
	require.NoError(f.t, err)

	return session
}

// send puts the numbers from 0 to count-1 into an inbox.
func (f *fixture) send(from grains.Caller, key string, count int) {
	for _, n := range upTo(count) {
		require.NoError(f.t, GetInbox(from, key).Put(f.t.Context(), n, nil))
	}
}

// await returns what an inbox has recorded when an ordinary call has returned.
func (f *fixture) await(from grains.Caller, key string) []int64 {
	_, err := GetInbox(from, key).Stored(f.t.Context())
	require.NoError(f.t, err)

	return f.recorded(key)
}

func (f *fixture) within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), limit)
	f.t.Cleanup(cancel)

	return ctx
}

func upTo(count int) []int64 {
	numbers := make([]int64, count)
	for i := range numbers {
		numbers[i] = int64(i)
	}

	return numbers
}
