package ordered

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These tests stand for an upgrade in which a method gets the directive, or loses it. They change the caller's description of a method.

func TestCallerWithoutTheDirectiveWaitsForTheMethod(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		ordinary := methodInboxPut
		ordinary.OneWay = false
		ordinary.Ordered = false

		f.send(f.cluster, "a", 10)
		args := argsInboxPut{A1: 10}
		_, err := wire.Call(t.Context(), GetInbox(f.cluster, "a").(inboxRef).Ref, &ordinary, args)

		require.NoError(t, err)
		require.Equal(t, upTo(11), f.recorded("a"))
	})
}

func TestSiloWithoutTheDirectiveAnswersAfterTheMethod(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		ordered := methodInboxAsk
		ordered.OneWay = true
		ordered.Ordered = true

		f.Ask = func(_ context.Context, self Self, n int64) error {
			time.Sleep(time.Second)
			f.record(self, n)
			return nil
		}

		require.NoError(t, wire.Send(t.Context(), GetInbox(f.cluster, "a").(inboxRef).Ref, &ordered, 0))
		require.Equal(t, upTo(1), f.recorded("a"))
	})
}
