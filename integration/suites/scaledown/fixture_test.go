package scaledown

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

type family = variable.Family[int64, *variable.SetHandle[string]]

var (
	carts  = variable.By[int64](variable.Set[string]("scaledown.carts"))
	banned = variable.By[int64](variable.Set[string]("scaledown.banned", variable.Replicas(1)))
)

func kinds() []grains.Kind {
	text := wire.Codec[string]{
		Append: func(b []byte, s string) []byte { return append(b, s...) },
		Decode: func(b []byte) (string, error) { return string(b), nil },
	}

	return []grains.Kind{variable.SetKindBy(carts, text), variable.SetKindBy(banned, text)}
}

// forKeys calls do for the keys from 0 to n-1, many at once, and requires that no call fails.
func forKeys(t *testing.T, n int, do func(key int64) error) {
	t.Helper()

	var next, failures atomic.Int64
	var first atomic.Pointer[error]
	var workers sync.WaitGroup
	for range 128 {
		workers.Go(func() {
			for key := next.Add(1) - 1; key < int64(n); key = next.Add(1) - 1 {
				if err := do(key); err != nil {
					failures.Add(1)
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()

	if err := first.Load(); err != nil {
		require.NoError(t, *err, "%d of %d keys fail", failures.Load(), n)
	}
}

// fill adds "first" to n sets.
func fill(ctx context.Context, t *testing.T, at grains.Caller, sets family, n int) {
	t.Helper()
	forKeys(t, n, func(key int64) error { return sets.At(at, key).Add(ctx, "first") })
}

// checkHas fails unless a set has an element.
func checkHas(ctx context.Context, at grains.Caller, sets family, key int64, element string) error {
	has, err := sets.At(at, key).Contains(ctx, element)
	if err == nil && !has {
		return fmt.Errorf("%s/%d lacks %q", sets.Name, key, element)
	}

	return err
}

// requireFilled requires that the sets have what fill has added.
func requireFilled(t *testing.T, at grains.Caller, sets family, n int) {
	t.Helper()
	forKeys(t, n, func(key int64) error { return checkHas(t.Context(), at, sets, key, "first") })
}

// write is the addition of an element to a set.
type write struct {
	sets    family
	key     int64
	element string
}

// do makes the addition.
func (w write) do(ctx context.Context, at grains.Caller, inTransaction bool) error {
	add := func(ctx context.Context) error { return w.sets.At(at, w.key).Add(ctx, w.element) }
	if inTransaction {
		return txn.Atomic(ctx, at, add)
	}

	return add(ctx)
}

// load adds elements to filled sets of both families, directly and in transactions, and reads the sets.
type load struct {
	stopped atomic.Bool
	workers sync.WaitGroup

	mu           sync.Mutex
	acknowledged []write
}

// startLoad starts a load on the first n keys. A read may fail, but it must not miss what fill has added.
func startLoad(t *testing.T, at grains.Caller, n int) *load {
	const workers = 16

	l := &load{}
	for worker := range workers {
		l.workers.Go(func() {
			sets := []family{carts, banned}[worker%2]
			for i := worker; !l.stopped.Load(); i += workers {
				w := write{sets, int64(i) * 7919 % int64(n), fmt.Sprint("write ", i)}
				if has, err := sets.At(at, w.key).Contains(t.Context(), "first"); err == nil {
					assert.True(t, has, "%s/%d was read as empty", sets.Name, w.key)
				}

				if w.do(t.Context(), at, worker%4 >= 2) == nil {
					l.mu.Lock()
					l.acknowledged = append(l.acknowledged, w)
					l.mu.Unlock()
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	t.Cleanup(l.stop)

	return l
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.workers.Wait()
}

// requireAcknowledged requires that each acknowledged write is there. The load has stopped.
func (l *load) requireAcknowledged(t *testing.T, at grains.Caller) {
	t.Helper()
	require.NotEmpty(t, l.acknowledged)

	forKeys(t, len(l.acknowledged), func(i int64) error {
		w := l.acknowledged[i]
		return checkHas(t.Context(), at, w.sets, w.key, w.element)
	})
}
