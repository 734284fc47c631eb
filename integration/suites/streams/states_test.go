package streams

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/local"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
)

func serveSaver(args []string) (err error) {
	c := silo.Config{Grains: saved.Grains(), Listen: args[2], DataDir: filepath.Join(args[3], "silo"), Join: args[4]}
	switch provider := args[1]; provider {
	case "ledger":
	case "local":
		c.States, err = local.Open(filepath.Join(args[3], "states"))
	case "embedded":
		server := natsserver.New(natsserver.Config{Listen: args[5]})
		c.Streams = server
		c.States = server.States()
	default:
		c.States, err = bucketAt(provider)
	}

	if err != nil {
		return err
	}
	if _, err := silo.Start(context.Background(), c); err != nil {
		return err
	}

	fmt.Println("ready")
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

func bucketAt(url string) (state.Provider, error) {
	conn, err := nats.Connect(url, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	if err != nil {
		return nil, err
	}

	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}

	bucket, err := js.CreateOrUpdateKeyValue(context.Background(), jetstream.KeyValueConfig{Bucket: "grains"})
	return natskv.New(bucket), err
}

// save has grains save growing numbers until the test ends. The test fails if a grain has less than was acknowledged. More
// waits until each grain has saved some more.
func save(t *testing.T, addr string) (more func()) {
	c, err := cluster.Connect(t.Context(), cluster.Config{Silos: addr})
	require.NoError(t, err)
	var savers sync.WaitGroup
	t.Cleanup(func() {
		savers.Wait()
		_ = c.Close()
	})

	var saves [8]atomic.Int64
	for i := range saves {
		savers.Go(func() {
			acknowledged := ""
			pace := time.Tick(10 * time.Millisecond)
			for n := 1; t.Context().Err() == nil; n++ {
				<-pace
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				next := fmt.Sprintf("%09d", n)
				before, err := saved.GetProfile(c, strconv.Itoa(i)).Move(ctx, saved.Address{Street: next})
				cancel()

				if err == nil {
					assert.GreaterOrEqual(t, before.Street, acknowledged, "grain %d", i)
					acknowledged = next
					saves[i].Add(1)
				}
			}
		})
	}

	return func() {
		t.Helper()
		for i := range saves {
			enough := saves[i].Load() + 2
			require.Eventually(t, func() bool { return saves[i].Load() >= enough }, 2*time.Minute, 10*time.Millisecond, "grain %d saves no more", i)
		}
	}
}

func (p *process) save(t *testing.T, provider, join string) {
	p.Process = spawn(t, "saver", provider, p.addr, p.dir, join, p.listen)
}

func TestSavesOutliveSIGKILLOfTheSilo(t *testing.T) {
	t.Parallel()
	for _, provider := range []string{"ledger", "local", "embedded"} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()

			p := newProcess(t)
			p.save(t, provider, "")
			more := save(t, p.addr)
			more()
			p.Kill()
			p.save(t, provider, "")
			more()
		})
	}
}

func TestSavesOutliveSIGKILLOfNATS(t *testing.T) {
	t.Parallel()

	port := strconv.Itoa(reserve(t, 1))
	dir := t.TempDir()
	p := newProcess(t)
	broker := spawn(t, "nats", port, dir)
	t.Cleanup(func() { broker.Kill() })
	p.save(t, "127.0.0.1:"+port, "")
	more := save(t, p.addr)
	more()
	broker.Kill()
	p.Kill()
	broker = spawn(t, "nats", port, dir)
	p.save(t, "127.0.0.1:"+port, "")
	more()
}

// The bucket moves from the first silo's server to those of three, and then the first silo is killed.
func TestSavesInTheServersOfSeveralSilos(t *testing.T) {
	t.Parallel()

	first := newProcess(t)
	second := newProcess(t)
	third := newProcess(t)
	first.save(t, "embedded", "")
	more := save(t, first.addr)
	more()
	second.save(t, "embedded", first.addr)
	third.save(t, "embedded", first.addr)
	third.serves(t, "KV_grains")
	more()
	awaitVoters(t, first.addr, 3)
	first.Kill()
	more()
}

func awaitVoters(t *testing.T, addr string, n int) {
	c, err := cluster.Connect(t.Context(), cluster.Config{Silos: addr})
	require.NoError(t, err)
	defer c.Close()

	require.Eventually(t, func() bool {
		return c.View().Settled() && len(slices.DeleteFunc(c.View().Living(), func(m view.Member) bool { return !m.Voter })) == n
	}, time.Minute, 50*time.Millisecond)
}
