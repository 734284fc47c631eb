package scaledown

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

var variables = flag.Int("variables", 2000, "how many variables the cluster of real processes has")

func TestMain(m *testing.M) {
	child.Roles{"silo": serveSilo}.Play()
	os.Exit(m.Run())
}

// serveSilo runs a silo as an application does, so that SIGTERM and a drain end it.
func serveSilo(ctx context.Context, p *child.Parent) error {
	config := silo.Config{Grains: kinds(), Listen: p.Args[0], Join: p.Args[1], DataDir: p.Args[2], Logger: p.Logger(slog.LevelInfo)}

	return silo.Serve(ctx, config, silo.HTTP{Addr: "127.0.0.1:0", Routes: func(*silo.Silo, *http.ServeMux) { p.Tell("serving") }})
}

const stay, leave = 3, 5

// processes is a cluster of real silos, with a client and an operator.
type processes struct {
	*rig.Processes
	client   *cluster.Client
	operator *cluster.Operator
}

func spawn(t *testing.T) *processes {
	silos, err := rig.Spawn(t.Context(), stay+leave, t.TempDir(), rig.Role("silo"))
	require.NoError(t, err)
	t.Cleanup(func() {
		silos.Discard()
		if t.Failed() {
			for i, process := range silos.Silos {
				t.Logf("silo %d:\n%s", i, process.Log())
			}
		}
	})

	p := &processes{Processes: silos}
	config := cluster.Config{Silos: silos.Join, Grains: kinds(), Logger: rig.Quiet}

	p.client, err = cluster.Connect(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.client.Close() })

	p.operator, err = cluster.Operate(t.Context(), config, "")
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.operator.Close() })

	return p
}

func (p *processes) terminate(_ context.Context, i int) error {
	return p.Silos[i].Signal(syscall.SIGTERM)
}

func (p *processes) drain(ctx context.Context, i int) error {
	return p.operator.Drain(ctx, p.Addr(i), nil)
}

// countMissing returns how many of the writes a read does not find. It repeats only reads that fail.
func (p *processes) countMissing(t *testing.T, writes []write) int64 {
	var missing atomic.Int64
	forKeys(t, len(writes), func(i int64) error {
		w := writes[i]

		return retry(func() error {
			has, err := w.sets.At(p.client, w.key).Contains(t.Context(), w.element)
			if err == nil && !has {
				missing.Add(1)
			}

			return err
		})
	})

	return missing.Load()
}

// The test reports its figures as attributes, for bench scaledown.
func TestEightProcessesBecomeThreeUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts eight processes")
	}

	ways := map[string]func(*processes, context.Context, int) error{"SIGTERM": (*processes).terminate, "drain": (*processes).drain}
	for name, askToLeave := range ways {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			p := spawn(t)

			// Half of the variables have one replica. A repeated addition is harmless, and a busy machine may make one fail.
			n := *variables / 2
			var filled []write
			for key := range int64(n) {
				filled = append(filled, write{carts, key, "first"}, write{banned, key, "first"})
			}
			all := variable.WithLevel(ctx, variable.All)
			forKeys(t, len(filled), func(i int64) error {
				return retry(func() error { return filled[i].do(all, p.client, false) })
			})

			load := startLoad(t, p.client, n)
			time.Sleep(time.Second)

			began := time.Now()
			require.NoError(t, child.Together(leave, func(i int) error {
				if err := askToLeave(p, ctx, stay+i); err != nil {
					return err
				}

				process := p.Silos[stay+i]
				<-process.Exited()

				return process.Err()
			}))
			t.Attr("seconds", fmt.Sprint(time.Since(began).Seconds()))

			time.Sleep(time.Second)
			load.stop()
			require.NotEmpty(t, load.acknowledged)
			t.Attr("under-load", fmt.Sprint(len(load.acknowledged)))

			// The writes at All must be there at once. The others may take a moment to reach all replicas.
			missing := p.countMissing(t, filled)
			require.Zero(t, missing, "of %d writes before the scale-down", len(filled))

			require.NoError(t, retry(func() error {
				missing = p.countMissing(t, load.acknowledged)
				if missing > 0 {
					return fmt.Errorf("%d of %d writes under load are missing", missing, len(load.acknowledged))
				}

				return nil
			}))
			t.Attr("missing", fmt.Sprint(missing))
		})
	}
}

// retry repeats a call that fails, for ten seconds.
func retry(call func() error) error {
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(200 * time.Millisecond) {
		if err := call(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
