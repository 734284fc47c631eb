package streams

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

func reserve(t *testing.T, n int) int {
	port, release, err := porttest.Reserve(n)
	require.NoError(t, err)
	t.Cleanup(release)
	return port
}

func spawn(t *testing.T, args ...string) *child.Process {
	p, err := child.Spawn(t.Context(), args...)
	require.NoError(t, err)
	return p
}

// load publishes to several shops until it is told to stop, and then checks that each grain has received all that was
// acknowledged, in order.
type load struct {
	c     grains.Caller
	shops []market.ShopID
	mu    sync.Mutex
	acked map[market.ShopID][]string
	last  error // of the last publish
	stop  chan struct{}
	done  sync.WaitGroup
}

func begin(ctx context.Context, c grains.Caller) *load {
	l := &load{c: c, acked: map[market.ShopID][]string{}, stop: make(chan struct{})}
	for i := range 8 {
		shop := market.ShopID(fmt.Sprint("shop ", i))
		l.shops = append(l.shops, shop)

		l.done.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-l.stop:
					return
				case <-time.After(5 * time.Millisecond):
				}

				item := strconv.Itoa(n)
				err := market.Sales.At(c, shop).Publish(ctx, market.Sale{Item: item})
				l.mu.Lock()
				l.last = err
				if err == nil {
					l.acked[shop] = append(l.acked[shop], item)
				}
				l.mu.Unlock()
			}
		})
	}

	return l
}

func (l *load) count() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, all := range l.acked {
		n += len(all)
	}

	return n
}

// more waits until so many more events were acknowledged.
func (l *load) more(t *testing.T, n int) {
	t.Helper()

	before := l.count()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if t.Failed() {
			t.Log("the last publish:", l.last)
		}
	}()

	require.Eventually(t, func() bool { return l.count() >= before+n }, time.Minute,
		20*time.Millisecond, "%d events were acknowledged, and then no %d more", before, n)
}

func (l *load) check(t *testing.T) {
	t.Helper()

	close(l.stop)
	l.done.Wait()

	for _, shop := range l.shops {
		var got market.Seen
		lacks := func() (missing []string) {
			var err error
			got, err = market.GetReport(l.c, shop).Seen(t.Context())
			if err != nil {
				return []string{err.Error()}
			}

			had := map[string]bool{}
			for _, item := range got.Items {
				had[item] = true
			}

			return slices.DeleteFunc(slices.Clone(l.acked[shop]), func(item string) bool { return had[item] })
		}
		require.Eventually(t, func() bool { return len(lacks()) == 0 }, time.Minute, 50*time.Millisecond, "%s lacks events", shop)

		require.True(t, slices.IsSortedFunc(got.Items, func(a, b string) int {
			x, errA := strconv.Atoi(a)
			y, errB := strconv.Atoi(b)
			require.NoError(t, errors.Join(errA, errB))
			return x - y
		}), "%s has received events in another order: %v", shop, got.Items)
	}
}

// Neither the death of the server nor that of a silo loses what was acknowledged.
func TestServerAndSiloDie(t *testing.T) {
	t.Parallel()

	port := reserve(t, 1)
	dir := t.TempDir()
	broker := spawn(t, "nats", strconv.Itoa(port), dir)

	c := graintest.StartWith(t, graintest.Config{
		Silos:   3,
		Grains:  market.Grains(),
		Streams: natsstream.New(natsstream.Config{URL: fmt.Sprintf("nats://127.0.0.1:%d", port)}),
	})

	l := begin(t.Context(), c)
	l.more(t, 100)
	broker.Kill()
	broker = spawn(t, "nats", strconv.Itoa(port), dir)
	t.Cleanup(func() { _ = broker.Stop() })
	l.more(t, 100)
	c.Kill(1)
	l.more(t, 100)
	broker.Kill()
	c.Restart(1)
	broker = spawn(t, "nats", strconv.Itoa(port), dir)
	l.more(t, 100)
	l.check(t)
}

//go:embed client.py
var script string

// A program without Martinelli, and without a library for NATS, publishes and reads.
func TestClientInAnotherLanguage(t *testing.T) {
	t.Parallel()

	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("there is no python3")
	}

	port := reserve(t, 1)
	broker := spawn(t, "nats", strconv.Itoa(port), t.TempDir())
	t.Cleanup(func() { _ = broker.Stop() })

	c := graintest.StartWith(t, graintest.Config{
		Silos:   1,
		Grains:  market.Grains(),
		Streams: natsstream.New(natsstream.Config{URL: fmt.Sprintf("nats://127.0.0.1:%d", port)}),
	})
	require.NoError(t, market.Notes.On(c).Publish(t.Context(), "from Go"))
	require.NoError(t, market.Sales.At(c, "Sint-Niklaas, 1.").Publish(t.Context(), market.Sale{Item: "a bottle", Amount: -3}))

	out, err := exec.CommandContext(t.Context(), python, "-c", script, strconv.Itoa(port)).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "from Go\na bottle\n", string(out))
	require.Equal(t, []string{"from Go", "from Python"}, seen(t, market.GetDiary(c, ""), 2).Items)
	require.Equal(t, []string{"a bottle", "a glass"}, seen(t, market.GetReport(c, "Sint-Niklaas, 1."), 2).Items)
}
