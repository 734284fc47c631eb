package shrinking_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/integration/suites/shrinking"
)

var streams = []stream.Stream[int64]{shrinking.Orders, shrinking.Payments, shrinking.Refunds, shrinking.Parcels, shrinking.Reviews, shrinking.Logins}

// startWithServers starts silos over TCP, each with an embedded NATS server.
func startWithServers(t *testing.T, count int) *fleet {
	var addrs []string
	for range count {
		port, release, err := porttest.Reserve(3)
		require.NoError(t, err)
		t.Cleanup(release)
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
	}

	f := &fleet{t: t, silos: make([]*silo.Silo, count)}
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	for _, addr := range addrs {
		f.configs = append(f.configs, silo.Config{
			Grains: shrinking.Grains(), Listen: addr, Join: strings.Join(addrs, ","), DataDir: t.TempDir(),
			Streams: natsserver.New(natsserver.Config{}), Logger: logger,
		})
	}

	t.Cleanup(func() { f.stop(f.running()...) })
	f.start(span(0, count)...)

	return f
}

// publish publishes one event to each stream. It retries, because an election may interrupt an attempt.
func (f *fleet) publish(from int, event int64) {
	f.t.Helper()
	f.each(span(0, len(streams)), time.Minute, func(ctx context.Context, n int) (err error) {
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
			err = streams[n].On(f.silos[from]).PublishOnce(attempt, fmt.Sprint(event), event)
			cancel()
			if err == nil {
				break
			}
		}

		return err
	})
}

func (f *fleet) requireEvents(at int, want ...int64) {
	f.t.Helper()
	f.each(span(0, len(streams)), time.Minute, func(ctx context.Context, n int) error {
		var events []int64
		for event, err := range streams[n].On(f.silos[at]).Events(ctx, 0) {
			if err != nil {
				return err
			}

			events = append(events, event.Value)
			if len(events) == len(want) {
				break
			}
		}
		assert.Equal(f.t, want, events)

		return nil
	})
}

func TestStreamsSurviveAScaleDown(t *testing.T) {
	f := startWithServers(t, 7)
	for i := range 7 { // each server has joined when its silo can publish
		f.publish(i, 1)
	}

	// Events are published while four silos stop, and once more afterwards.
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		f.stop(3, 4, 5, 6)
	}()

	published := []int64{1}
	for stopping := true; stopping; {
		select {
		case <-stopped:
			stopping = false
		case <-time.After(100 * time.Millisecond):
		}

		event := int64(len(published) + 1)
		f.publish(0, event)
		published = append(published, event)
	}
	f.requireEvents(1, published...)

	f.start(6)
	f.publish(6, 0)
	f.requireEvents(6, append(published, 0)...)
}
