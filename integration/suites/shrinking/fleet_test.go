package shrinking_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/suites/shrinking"
)

// fleet is a cluster whose silos can start and stop concurrently, and can have zones.
type fleet struct {
	t        *testing.T
	configs  []silo.Config
	silos    []*silo.Silo // nil while a silo is down
	network  *silo.Network
	operator *cluster.Operator
}

// startFleet starts silos in memory. Each letter of zones is the zone of one silo.
func startFleet(t *testing.T, count int, zones string, config silo.Config) *fleet {
	f := &fleet{t: t, silos: make([]*silo.Silo, count), network: silo.NewNetwork()}

	var addrs []string
	for i := range count {
		addrs = append(addrs, fmt.Sprintf("silo-%d:7000", i))
	}

	config.Grains = shrinking.Grains()
	config.Network = f.network
	config.Join = strings.Join(addrs, ",")
	config.Logger = slog.New(slog.DiscardHandler)
	for i, addr := range addrs {
		config.Advertise = addr
		config.Memory = silo.NewMemory()
		if zones != "" {
			config.Zone = zones[i : i+1]
		}
		f.configs = append(f.configs, config)
	}

	t.Cleanup(func() { f.kill(f.running()...) })
	f.start(span(0, count)...)

	operator, err := cluster.Operate(t.Context(), cluster.Config{
		Silos:   config.Join,
		Listen:  "operator:1",
		Network: f.network.Messages,
		Logger:  config.Logger,
	}, "")
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, operator.Close()) })
	f.operator = operator

	time.Sleep(5 * time.Second) // the silos get their votes

	return f
}

// span returns the numbers from first up to, but not including, end.
func span(first, end int) (numbers []int) {
	for i := first; i < end; i++ {
		numbers = append(numbers, i)
	}

	return numbers
}

func (f *fleet) running() []int {
	return slices.DeleteFunc(span(0, len(f.silos)), func(i int) bool { return f.silos[i] == nil })
}

// each runs an operation on several silos concurrently.
func (f *fleet) each(silos []int, timeout time.Duration, operation func(ctx context.Context, i int) error) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	errs := make([]error, len(silos))
	var all sync.WaitGroup
	for n, i := range silos {
		all.Go(func() { errs[n] = operation(ctx, i) })
	}
	all.Wait()

	for n, err := range errs {
		require.NoError(f.t, err, "silo %d", silos[n])
	}
}

func (f *fleet) start(silos ...int) {
	f.t.Helper()
	f.each(silos, time.Minute, func(ctx context.Context, i int) (err error) {
		f.silos[i], err = silo.Start(ctx, f.configs[i])
		return err
	})
}

func (f *fleet) stop(silos ...int) {
	f.t.Helper()
	f.each(silos, time.Minute, func(ctx context.Context, i int) error {
		stopping := f.silos[i]
		f.silos[i] = nil
		return stopping.Stop(ctx)
	})
}

func (f *fleet) kill(silos ...int) {
	for _, i := range silos {
		f.network.Kill(f.configs[i].Advertise)
	}

	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, i := range silos {
		_ = f.silos[i].Stop(ended) // no other silo hears it
		f.silos[i] = nil
	}
}

// pass lets simulated time pass. Most of it is skipped, and the last seconds let the cluster react.
func (f *fleet) pass(d time.Duration) {
	const awake = 10 * time.Second
	f.network.Advance(d - awake)
	time.Sleep(awake)
}

func (f *fleet) status() *cluster.Report {
	f.t.Helper()
	report, err := f.operator.Inspect(f.t.Context(), cluster.Inspection{})
	require.NoError(f.t, err)

	return report
}

// role returns the higher of the roles that a silo has in the membership log and in ledger 0.
func (f *fleet) role(i int) string {
	f.t.Helper()
	for _, s := range f.status().Silos {
		if s.Addr == f.configs[i].Advertise {
			return s.Log
		}
	}

	return cluster.LogNone
}

// restartLeader restarts the silo that leads the membership log.
func (f *fleet) restartLeader() {
	f.t.Helper()
	addr := f.status().Leader
	leader := slices.IndexFunc(f.configs, func(c silo.Config) bool { return c.Advertise == addr })
	f.stop(leader)
	f.start(leader)
}
