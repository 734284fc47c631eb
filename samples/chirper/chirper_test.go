package chirper

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// screen passes on the chirps that it is shown.
type screen chan Chirp

func (s screen) Chirped(_ context.Context, c Chirp) { s <- c }

func requireTimeline(t *testing.T, of Account, want ...string) {
	t.Helper()

	timeline, err := of.Timeline(t.Context())
	require.NoError(t, err)

	var texts []string
	for _, chirp := range timeline {
		texts = append(texts, chirp.By+": "+chirp.Text)
	}
	require.Equal(t, want, texts)
}

func TestFollowersSurviveCrashes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 3, Grains())
		ada, bob := GetAccount(c, "ada"), GetAccount(c, "bob")
		require.NoError(t, ada.AddFollower(ctx, bob))

		for i := range 3 {
			c.Kill(i)
			c.Restart(i)
			c.Settle()
		}

		shown := make(screen, 1)
		ref, stop, err := ObserveScreen(c, shown)
		require.NoError(t, err)
		defer stop()
		require.NoError(t, bob.Watch(ctx, ref))

		require.NoError(t, ada.Publish(ctx, "hello"))
		require.Equal(t, "hello", (<-shown).Text)

		require.NoError(t, ada.RemoveFollower(ctx, bob))
		require.NoError(t, ada.Publish(ctx, "anybody there?"))
		requireTimeline(t, bob, "ada: hello")
	})
}

func TestAccountsThatFollowEachOtherPublishAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 3, Grains())
		star := GetAccount(c, "star")

		var calls []func(context.Context) error
		for i := range 20 {
			fan := GetAccount(c, fmt.Sprint("fan", i))
			require.NoError(t, fan.AddFollower(ctx, star))
			require.NoError(t, star.AddFollower(ctx, fan))

			calls = append(calls,
				func(ctx context.Context) error { return star.Publish(ctx, "news") },
				func(ctx context.Context) error { return fan.Publish(ctx, "bravo") },
				func(ctx context.Context) error {
					return star.AddFollower(ctx, GetAccount(c, fmt.Sprint("newcomer", i)))
				},
			)
		}
		require.NoError(t, grains.Parallel(ctx, calls...))

		for _, name := range []string{"star", "fan0", "fan19"} {
			timeline, err := GetAccount(c, name).Timeline(ctx)
			require.NoError(t, err)
			require.Len(t, timeline, 20, name)
		}
	})
}
