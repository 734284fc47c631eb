package dataflow_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// sizes returns a build that moves numbers of one width to texts.
func sizes[N int8 | int64]() ([]grains.Kind, variable.Var[*variable.SetHandle[N]], dataflow.Rule) {
	numbers := variable.Set[N]("numbers")
	move := dataflow.Move("numbers-to-signs", numbers, Signs, func(n N) string { return strconv.Itoa(int(n)) })
	return []grains.Kind{variable.SetKind(numbers, wire.IntCodec[N]()), variable.SetKind(Signs, textCodec), move.Kind()}, numbers, move
}

// A build that cannot decode an element does not count it as transferred.
func TestAMoveWaitsForABuildThatCanReadItsElements(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		narrow, _, _ := sizes[int8]()
		wide, numbers, move := sizes[int64]()
		c := graintest.Start(t, 1, wide[:2])
		require.NoError(t, numbers.On(c.Silo(0)).Add(t.Context(), 1, 1000))
		c.Upgrade(0, narrow)
		time.Sleep(time.Minute)
		c.Upgrade(0, wide)
		moved(t, c.Silo(0), move)
		require.ElementsMatch(t, []string{"1", "1000"}, slices.Collect(must(Signs.On(c.Silo(0)).All(t.Context()))))
	})
}
