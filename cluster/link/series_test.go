package link

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func callWithSeries(t *testing.T, serve func(*actor.Node, *CallRequest) *CallReply) (passed int32) {
	series := &wire.Series{Args: [][]byte{{1}, {2}}}
	call := &wire.BackgroundCall{Invocation: invocation{}, Background: wire.Background{Series: series}}
	require.NoError(t, pair(t, serve).Call(t.Context(), "", target, call, Calling{}))
	return series.Passed.Load()
}

func TestASeriesIsNotSentAgain(t *testing.T) {
	t.Parallel()

	lengths := make(chan int, 2)
	callWithSeries(t, func(_ *actor.Node, req *CallRequest) *CallReply {
		lengths <- len(req.Series)
		if len(lengths) == 1 {
			return &CallReply{Status: StatusRefused, Detail: "stopping"}
		}
		return &CallReply{Status: StatusOK}
	})

	require.Equal(t, []int{2, 0}, []int{<-lengths, <-lengths})
}

func TestNoMoreOfASeriesPassesThanWasSent(t *testing.T) {
	t.Parallel()
	require.EqualValues(t, 2, callWithSeries(t, func(*actor.Node, *CallRequest) *CallReply { return &CallReply{Status: StatusOK, Passed: 3} }))
}
