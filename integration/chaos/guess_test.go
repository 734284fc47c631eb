package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/chaos/internal/lists"
)

// plans counts the blocks that have followed a plan, and the calls that have given one.
type plans struct {
	mu       sync.Mutex
	followed map[wire.BlockID]bool
	given    int
}

func (p *plans) count(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
	p.mu.Lock()
	if in := link.BranchOf(wire.BlockOf(ctx)); in != nil && in.Mode&link.ModePlanned != 0 {
		p.followed[in.BlockID()] = true
	} else if c.Method == "WalkPlanned" {
		p.given++
	}
	p.mu.Unlock()
	return next(ctx)
}

// guessed is a lower bound.
func (p *plans) guessed() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.followed) - p.given
}

// cross reads and appends to three of six lists, in any order. A few transactions fail at their end.
func (c *caller) cross() {
	for c.rest(time.Millisecond) {
		o := &operation{Kind: walk}
		for _, at := range c.random.Perm(6)[:3] {
			key := c.load.walks.key(at, 1)
			o.Steps = append(o.Steps, lists.Step{Key: key}, lists.Step{Key: key, Append: 1})
		}
		o.Key, o.Steps[len(o.Steps)-1].Decline = string(o.Steps[0].Key), c.random.IntN(50) == 0
		c.do(o)
	}
}

// Blocks follow guessed plans before a silo dies, while it is away, and after it is back.
func TestHistoriesWithGuessedPlans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &plans{followed: map[wire.BlockID]bool{}}
		c := graintest.StartWith(t, graintest.Config{Silos: silos, Grains: hosted(nil), Incoming: []grains.Interceptor{p.count}})
		for i := range silos * silos {
			c.Delay(i/silos, i%silos, time.Millisecond) // so that blocks overlap
		}
		l := &load{history: newHistory(), stop: make(chan struct{}), clients: slices.Repeat([]*cluster.Client{c.Client}, clients)}
		seed := rand.Uint64()
		t.Log("seed of the load:", seed)
		l.hire(seed, 2, (*caller).cross)
		for _, then := range []func(int){c.Kill, c.Restart, func(int) { l.end() }} {
			began, want := time.Now(), p.guessed()+30
			for p.guessed() < want && assert.Less(t, time.Since(began), 2*time.Minute, "no plans are guessed") {
				time.Sleep(time.Millisecond)
			}
			then(int(seed % silos))
		}
		c.Settle()
		require.NoError(t, l.readLists(t.Context()))
		ops := l.history.close()
		require.Empty(t, slices.Concat(answered(ops, nil), serial(ops)))
	})
}
