package host_test

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

type payment struct {
	Script int64
	To     []string // nil: the encoder panics
}

// pay is run with keys among its arguments.
var pay = wire.Method[payment, int64]{
	Number: 40, Name: "Pay", Result: wire.IntCodec[int64](),
	Args: wire.Codec[payment]{
		Append: func(b []byte, p payment) []byte {
			if p.To == nil {
				panic("no payee")
			}
			text, _ := json.Marshal(p)
			return append(b, text...)
		},
		Decode: func(b []byte) (p payment, err error) {
			err = json.Unmarshal(b, &p)
			return p, err
		},
		Clone: func(p payment) payment { return p },
	},
	Do: func(ctx context.Context, impl any, p payment) (int64, error) { return run.Do(ctx, impl, p.Script) },
}

func (w *world) pay(ctx context.Context, at *node, from string, to []string, s script) error {
	w.mu.Lock()
	p := payment{int64(len(w.scripts)), to}
	w.scripts = append(w.scripts, s)
	w.mu.Unlock()
	_, err := wire.Call(ctx, wire.NewRef(at, kindName, from), &pay, p)
	return err
}

func hasPlan(ctx context.Context) bool {
	return link.BranchOf(wire.BlockOf(ctx)).Mode&link.ModePlanned != 0
}

// payments lets 10 callers make 20 transfers each among 6 grains, without a plan. It counts tries, and those that had a plan.
func (w *world) payments(ctx context.Context, trouble bool) (tries, planned int) {
	keys := []string{w.key(0, 0), w.key(0, 1), w.key(1, 0), w.key(1, 1), w.key(2, 0), w.key(2, 1)}
	want := make([]atomic.Int64, len(keys))
	for i, key := range keys {
		want[i].Store(w.value(key))
	}
	var callers sync.WaitGroup
	var tried, followed atomic.Int64
	for c := range uint64(10) {
		callers.Go(func() {
			r := rand.New(rand.NewPCG(c, 0))
			for range 20 {
				at := r.Perm(len(keys))
				named, fails := []string{keys[at[1]], keys[at[2]]}, trouble && r.IntN(8) == 0
				if trouble && r.IntN(4) == 0 {
					at[2] = at[r.IntN(len(at))] // a grain that is not named, a second call, or one that comes back
				}
				err := w.pay(ctx, w.silos[c%3], keys[at[0]], named, func(ctx context.Context, g *grain) error {
					var turns int
					err := txn.Atomic(ctx, g, func(ctx context.Context) error {
						if tried.Add(1); hasPlan(ctx) {
							followed.Add(1)
						}
						turns = g.turns
						err := g.add(ctx, -2)
						for _, to := range at[1:3] {
							time.Sleep(100 * time.Microsecond)
							err = errors.Join(err, g.call(ctx, keys[to], credit(1)))
						}
						if fails && err == nil {
							return errDeclined
						}
						return err
					})
					if at[2] != at[0] {
						assert.Equal(w.t, turns, g.turns, "no other call runs during the last try and its commit")
					}
					return err
				})
				if fails {
					assert.ErrorContains(w.t, err, errDeclined.Error())
				} else if assert.NoError(w.t, err) {
					want[at[0]].Add(-2)
					want[at[1]].Add(1)
					want[at[2]].Add(1)
				}
			}
		})
	}
	callers.Wait()
	for i, key := range keys {
		require.Equal(w.t, want[i].Load(), w.value(key))
	}
	return int(tried.Load()), int(followed.Load())
}

func TestGuessedPlans(t *testing.T) {
	t.Parallel()
	learned := func(name string, f func(ctx context.Context, t *testing.T, w *world)) {
		t.Run(name, func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				w.before = func(commit.Command) { time.Sleep(100 * time.Microsecond) }
				w.payments(ctx, false)
				f(ctx, t, w)
			}, host.PassFields)
		})
	}
	learned("keep blocks from undoing each other", func(ctx context.Context, t *testing.T, w *world) {
		tries, planned := w.payments(ctx, false)
		require.Less(t, tries, 230)
		require.Greater(t, planned, 170)
	})
	learned("change no result if they are wrong", func(ctx context.Context, t *testing.T, w *world) {
		_, planned := w.payments(ctx, true)
		require.Positive(t, planned)
	})
	learned("are harmless beside silos that know no plans", func(ctx context.Context, _ *testing.T, w *world) {
		w.planless.Store(true)
		w.payments(ctx, false)
	})
	learned("do without arguments whose encoder panics", func(ctx context.Context, t *testing.T, w *world) {
		require.NoError(t, w.pay(ctx, w.silos[0], w.key(0, 0), nil, adds(1)))
	})
	learned("leave the turn to a block that meets no other, and end", func(ctx context.Context, t *testing.T, w *world) {
		own, other := w.key(0, 0), w.key(1, 0)
		lone := func() (planned bool) {
			var waiting sync.WaitGroup
			defer waiting.Wait()
			require.NoError(t, w.pay(ctx, w.silos[0], own, []string{other}, func(inside context.Context, g *grain) error {
				turns := g.turns
				defer func() { assert.Equal(t, turns, g.turns) }()
				waiting.Go(func() { assert.NoError(t, w.call(ctx, w.silos[0], own, nothing)) })
				time.Sleep(time.Millisecond)
				return txn.Atomic(inside, g, func(ctx context.Context) error {
					planned = hasPlan(ctx)
					return errors.Join(g.add(ctx, -1), g.call(ctx, other, credit(1)))
				})
			}))
			return planned
		}
		require.True(t, lone())
		for n := 0; lone(); n++ {
			require.Less(t, n, 256)
		}
	})
}
