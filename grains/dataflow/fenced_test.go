package dataflow_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An action stands still while its silo is cut off, and another silo takes the key. Then the first goes on.
func TestActionOnASiloThatHasLostItsKeyWritesNothing(t *testing.T) {
	t.Parallel()
	faults.Need(t)

	for name, want := range map[string]uint64{"fenced": 1, "unfenced": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shown := variable.By[string](variable.GCounter("shown"))
				paid := variable.GCounter("paid")
				began, resume := make(chan string, 8), make(chan struct{}) // more than the runs that are expected
				pay := dataflow.Invariant("pay", shown, variable.AtLeast(1), func(ctx context.Context, c grains.Caller, _ string) error {
					began <- dataflow.CrossingOf(ctx).ID
					<-resume
					return paid.On(c).Add(context.WithoutCancel(ctx), 1)
				})

				c := graintest.Start(t, 3, []grains.Kind{variable.GCounterKindBy(shown), variable.GCounterKind(paid), pay.Kind()})
				owner, _ := c.View().Owner(wire.NewID("pay", "ad"))
				first := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr })
				if name == "unfenced" {
					setFault(c.Silo(first), "unfenced")
				}

				ctx := variable.WithLevel(t.Context(), variable.All)
				require.NoError(t, shown.At(c, "ad").Add(ctx, 1))
				require.True(t, soon(func() bool { return len(began) == 1 }))

				c.Partition(first)
				soon(func() bool { return len(began) == 2 })
				close(resume)
				time.Sleep(time.Second)
				c.Heal()
				c.Settle()
				time.Sleep(5 * time.Second)
				require.Len(t, began, 2)
				require.Equal(t, []string{"pay/ad/1", "pay/ad/1"}, []string{<-began, <-began})

				got, err := paid.On(c).Value(ctx)
				require.NoError(t, err)
				require.Equal(t, want, got)
			})
		})
	}
}
