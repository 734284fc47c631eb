package colocation

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// rig is a cluster in memory, a client of it, and an administrator's connection to it.
type rig struct {
	*cluster.Client
	t        *testing.T
	ctx      context.Context
	network  *silo.Network
	configs  []silo.Config
	silos    []*silo.Silo
	operator *cluster.Operator
	log      logBuffer
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func address(i int) string { return fmt.Sprintf("silo-%d:7000", i) }

// simulated runs a test under simulated time, beside the others.
func simulated(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// start starts some silos together. change gets the Config of each.
func start(t *testing.T, silos int, change func(i int, c *silo.Config)) *rig {
	r := &rig{t: t, ctx: t.Context(), network: silo.NewNetwork(), silos: make([]*silo.Silo, silos)}
	var addrs []string
	for i := range silos {
		addrs = append(addrs, address(i))
	}

	logger := slog.New(slog.NewTextHandler(&r.log, nil))
	join := strings.Join(addrs, ",")
	errs := make([]error, silos)
	var starts sync.WaitGroup
	for i := range silos {
		c := silo.Config{Grains: Grains(), Advertise: addrs[i], Join: join, Network: r.network, Memory: silo.NewMemory(), Logger: logger}
		change(i, &c)
		r.configs = append(r.configs, c)
		starts.Go(func() { r.silos[i], errs[i] = silo.Start(r.ctx, c) })
	}

	starts.Wait()
	t.Cleanup(r.stop)
	require.Equal(t, make([]error, silos), errs)

	r.Client = must(r.network.Connect(r.ctx, cluster.Config{Silos: join, Grains: Shared(), Logger: logger}))
	r.operator = must(cluster.Operate(r.ctx, cluster.Config{
		Silos:   join,
		Listen:  "operator:1",
		Network: r.network.Messages,
		Logger:  logger,
	}, r.configs[0].Secret))

	time.Sleep(5 * time.Second) // slots and replicas spread
	return r
}

func (r *rig) stop() {
	if r.Client != nil {
		require.NoError(r.t, r.Close())
		require.NoError(r.t, r.operator.Close())
	}

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	var stops sync.WaitGroup
	for _, s := range r.silos {
		if s != nil {
			stops.Go(func() { _ = s.Stop(ctx) }) // the last ones have nobody to hand over to
		}
	}

	stops.Wait()
}

// restart starts a silo again, with another Config.
func (r *rig) restart(i int, change func(*silo.Config)) (err error) {
	if r.silos[i] != nil {
		require.NoError(r.t, r.silos[i].Stop(r.ctx))
	}

	c := r.configs[i]
	change(&c)
	r.silos[i], err = silo.Start(r.ctx, c)

	return err
}

// only returns the kinds whose names are listed, or those whose names are not.
func only(listed bool, names string) (kinds []grains.Kind) {
	for _, k := range Grains() {
		if strings.Contains(names, k.Name()) == listed {
			kinds = append(kinds, k)
		}
	}

	return kinds
}

// restored starts a cluster of one silo from a backup.
func (r *rig) restored(ledgers int, kinds []grains.Kind) *rig {
	backup, dir := r.t.TempDir(), r.t.TempDir()
	must(r.operator.Backup(r.ctx, backup, cluster.BackupOptions{}))
	must(cluster.RestoreBackup(backup, dir))

	return start(r.t, 1, func(_ int, c *silo.Config) {
		c.Join = ""
		c.DataDir = dir
		c.Memory = nil
		c.Ledgers = ledgers
		c.Grains = kinds
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
