package protoactor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

// game is a cluster of three silos, and an ActorSystem in which ann's score has a PID.
type game struct {
	cluster *graintest.Cluster
	actors  *actor.RootContext
	score   Score
	proxy   *actor.PID
}

func play(t *testing.T, test func(t *testing.T, g game)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		system := actor.NewActorSystem()
		defer system.Shutdown()

		cluster := graintest.Start(t, 3, Grains(system.Root))
		cluster.Settle()

		score := GetScore(cluster, "ann")
		proxy, err := system.Root.SpawnNamed(Proxy(score), "score-ann")
		require.NoError(t, err)

		test(t, game{cluster, system.Root, score, proxy})
	})
}

// onNumber spawns an actor that handles Int64Value messages.
func (g game) onNumber(handle func(c actor.Context, n int64)) *actor.PID {
	return g.actors.Spawn(actor.PropsFromFunc(func(c actor.Context) {
		if message, ok := c.Message().(*wrapperspb.Int64Value); ok {
			handle(c, message.Value)
		}
	}))
}

func (g game) request(t *testing.T, message any) any {
	answer, err := g.actors.RequestFuture(g.proxy, message, time.Minute).Result()
	require.NoError(t, err)

	return answer
}

func TestMessagesKeepTheirOrderInBothDirections(t *testing.T) {
	play(t, func(t *testing.T, g game) {
		const count = 500

		totals := make(chan int64, count)
		watcher := g.onNumber(func(_ actor.Context, total int64) { totals <- total })
		require.NoError(t, g.score.Watch(t.Context(), watcher))

		for points := range int64(count) {
			g.actors.Send(g.proxy, wrapperspb.Int64(points))
		}
		answer := g.request(t, &emptypb.Empty{})

		var want int64
		for points := range int64(count) {
			want += points
			require.Equal(t, want, <-totals)
		}
		require.Equal(t, want, answer.(*wrapperspb.Int64Value).Value)
	})
}

func TestPIDStaysValidWhenTheGrainMoves(t *testing.T) {
	play(t, func(t *testing.T, g game) {
		for silo := range 3 {
			g.actors.Send(g.proxy, wrapperspb.Int64(10))
			require.NoError(t, g.cluster.Stop(t.Context(), silo))
			g.cluster.Restart(silo)
		}

		require.EqualValues(t, 30, g.request(t, &emptypb.Empty{}).(*wrapperspb.Int64Value).Value)
	})
}

func TestActorMayCallBackWhileTheGrainWaitsForIt(t *testing.T) {
	play(t, func(t *testing.T, g game) {
		judge := g.onNumber(func(c actor.Context, _ int64) {
			total, err := c.RequestFuture(g.proxy, &emptypb.Empty{}, time.Second).Result()
			if err == nil {
				c.Respond(total)
			}
		})

		require.NoError(t, g.score.Add(t.Context(), 7))
		require.NoError(t, g.score.AskForBonus(t.Context(), judge))
		require.EqualValues(t, 14, g.request(t, &emptypb.Empty{}).(*wrapperspb.Int64Value).Value)
	})
}

func TestRequestIsToldOfAFailure(t *testing.T) {
	play(t, func(t *testing.T, g game) {
		require.NoError(t, g.cluster.Close())

		answer := g.request(t, wrapperspb.Int64(1))
		require.Contains(t, answer.(*wrapperspb.StringValue).Value, "not executed")
	})
}
