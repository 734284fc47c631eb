package core

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/crowd"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// listener writes down what it hears.
type listener struct {
	mu  sync.Mutex
	all []string
}

func (l *listener) Said(_ context.Context, who, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, who+": "+text)
}

func (l *listener) Closed(context.Context) { l.Said(context.Background(), "room", "closed") }

func (l *listener) heard() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.all)
}

// joins has l listen to a room, from a place.
func joins(t *testing.T, ctx context.Context, at grains.Caller, l *listener, room string, keep time.Duration) (ref crowd.ListenerRef, stop func()) {
	t.Helper()
	ref, stop, err := crowd.ObserveListener(at, l)
	require.NoError(t, err)
	require.NoError(t, crowd.GetRoom(at, room).Join(ctx, ref, keep))
	return ref, stop
}

func TestObserversAreToldInOrder(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 2, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	var onClient, onSilo listener
	ref, _ := joins(t, ctx, c, &onClient, "lobby", 0)
	joins(t, ctx, c.Silo(1), &onSilo, "lobby", 0)

	var want []string
	for i := range 100 {
		n, err := crowd.GetRoom(c, "lobby").Say(ctx, "ann", fmt.Sprint(i))
		require.NoError(t, err)
		require.Equal(t, 2, n)
		want = append(want, fmt.Sprint("ann: ", i))
	}

	require.NoError(t, crowd.GetRoom(c, "lobby").Leave(ctx, ref))
	require.NoError(t, crowd.GetRoom(c, "lobby").Close(ctx))
	require.Eventually(t, func() bool { return len(onSilo.heard()) == 101 && len(onClient.heard()) == 100 }, 10*time.Second, time.Millisecond)
	require.Equal(t, want, onClient.heard())
	require.Equal(t, append(want, "room: closed"), onSilo.heard())
}

func TestASubscriptionLivesOnWhenTheGrainMoves(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	var l listener
	joins(t, ctx, c, &l, "lobby", time.Hour)
	owner, ok := c.View().Owner(crowd.GetRoom(c, "lobby").GrainID())
	require.True(t, ok)

	for i := range 3 {
		if c.Silo(i).Addr() == owner.Addr {
			c.Kill(i)
			break
		}
	}

	require.Eventually(t, func() bool {
		n, err := crowd.GetRoom(c, "lobby").Say(ctx, "ann", "still here?")
		return err == nil && n == 1
	}, 30*time.Second, time.Millisecond)

	require.Eventually(t, func() bool { return len(l.heard()) > 0 }, 10*time.Second, time.Millisecond)
}

func TestObserversThatAreGoneAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, crowd.Grains(nil))
		ctx := t.Context()
		room := crowd.GetRoom(c, "lobby")
		owner, _ := c.View().Owner(room.GrainID())
		other := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() != owner.Addr })
		var dies, stops, expires, stays listener
		joins(t, ctx, c.Silo(other), &dies, "lobby", 0)
		_, stop := joins(t, ctx, c, &stops, "lobby", 0)
		joins(t, ctx, c, &expires, "lobby", 5*time.Second)
		joins(t, ctx, c, &stays, "lobby", 0)

		left := func() int {
			n, err := room.Say(ctx, "ann", "who is here?")
			require.NoError(t, err)
			return n
		}
		require.Equal(t, 4, left())

		stop()
		time.Sleep(time.Second) // of the test's clock
		left()
		time.Sleep(time.Second)
		require.Equal(t, 3, left())

		time.Sleep(5 * time.Second)
		require.Equal(t, 2, left())
		c.Kill(other)
		time.Sleep(5 * time.Second) // the others take its slots
		left()
		time.Sleep(15 * time.Second)
		left()
		time.Sleep(time.Second)
		require.Equal(t, 1, left())

		synctest.Wait()
		require.Len(t, stays.heard(), 7, "one for each time that somebody spoke")
	})
}

func TestAGrainObservesInItsTurns(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 2, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	for _, key := range []string{"a", "b", "c", "d"} { // on both silos
		require.NoError(t, crowd.GetRoom(c, key).Follow(ctx, "lobby"))
	}

	for range 100 {
		_, err := crowd.GetRoom(c, "lobby").Say(ctx, "ann", "hello")
		require.NoError(t, err)
	}

	for _, key := range []string{"a", "b", "c", "d"} {
		require.Eventually(t, func() bool {
			n, err := crowd.GetRoom(c, key).Heard(ctx)
			require.NoError(t, err)
			return n == 100
		}, 10*time.Second, time.Millisecond)
	}
}

func TestClientsObserveOverTheNetwork(t *testing.T) {
	t.Parallel()

	ctx := within(t, time.Minute)
	addr := porttest.Addr(t)
	s, err := silo.Start(ctx, silo.Config{Grains: crowd.Grains(nil), Listen: addr, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(within(t, time.Minute))) }()

	c, err := cluster.Connect(ctx, cluster.Config{Silos: addr, Grains: crowd.Shared()})
	require.NoError(t, err)
	defer c.Close()

	var l listener
	joins(t, ctx, c, &l, "lobby", 0)
	_, err = crowd.GetRoom(s, "lobby").Say(ctx, "ann", "hello")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return slices.Equal(l.heard(), []string{"ann: hello"}) }, 10*time.Second, time.Millisecond)
}

func TestServicesCallObservers(t *testing.T) {
	t.Parallel()

	var l listener
	greeter := silo.Service{Name: "greeter", Run: func(ctx context.Context, c grains.Caller) error {
		ref, _, err := crowd.ObserveListener(c, &l)
		if err != nil {
			return err
		}
		return ref.Said(ctx, "silo", "hello")
	}}

	s, err := silo.Start(within(t, time.Minute), silo.Config{
		Grains: crowd.Grains(nil), Advertise: "a:1", Network: silo.NewNetwork(), Logger: slog.New(slog.DiscardHandler), Services: []silo.Service{greeter},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(within(t, time.Minute))) }()

	require.Eventually(t, func() bool { return slices.Equal(l.heard(), []string{"silo: hello"}) }, 10*time.Second, time.Millisecond)
}

func TestAGrainThatRarelyNotifiesDropsObserversToo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, crowd.Grains(nil))
		room := crowd.GetRoom(c, "lobby")
		owner, _ := c.View().Owner(room.GrainID())
		other := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() != owner.Addr })
		var silent, stops, stays listener
		joins(t, t.Context(), c.Silo(other), &silent, "lobby", 0)
		joins(t, t.Context(), c, &stays, "lobby", 0)
		_, stop := joins(t, t.Context(), c, &stops, "lobby", 0)
		stop()
		c.Partition(other)

		var left int
		for range 4 {
			time.Sleep(75 * time.Second)
			var err error
			left, err = room.Say(t.Context(), "ann", "who is here?")
			require.NoError(t, err)
		}

		require.Equal(t, 1, left)
	})
}
