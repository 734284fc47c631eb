package sagas

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func TestChildrenThatFinishTogetherAreCollectedTogether(t *testing.T) {
	const children = 200
	nothing := func(context.Context, grains.Caller, *Trip) error { return nil }
	child := txn.Saga("child", txn.Call(nothing, nil).Named("nothing").After(time.Minute))

	// Each transaction that collects children asks once whether there is another.
	var transactions atomic.Int64
	next := func(_ *Trip, i int) (Trip, bool) {
		if i == children {
			transactions.Add(1)
		}
		return Trip{}, i < children
	}

	// Time passes during a transaction, so the other children queue at the parent.
	ended := func(t *Trip, i int, child Trip, err error) {
		time.Sleep(time.Millisecond)
		countChild(t, i, child, err)
	}
	parent := txn.Saga("parent", txn.Children(child, 1000, next, ended))

	// The parent's driver is needed only at the start and at the end.
	var wakes atomic.Int64
	countWakes := func(ctx context.Context, call grains.CallInfo, proceed func(context.Context) error) error {
		if call.Grain.Kind() == "saga:parent" && call.Method == "Advance" {
			wakes.Add(1)
		}
		return proceed(ctx)
	}

	withConfig(t, graintest.Config{Incoming: []grains.Interceptor{countWakes}}, sagas{parent, child}, func(t *testing.T, b *bench) {
		data, err := b.wait(b.start(parent, "p", Trip{}))
		require.NoError(t, err)
		require.Len(t, data.Made, children)
		require.Less(t, transactions.Load(), int64(children/10))
		require.EqualValues(t, 2, wakes.Load())
	})
}
