package natsstream_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// watched is a log with one event in the stream "s", and an administrator's connection to its server.
type watched struct {
	t *testing.T
	wire.EventLog
	js jetstream.JetStream
}

func watch(t *testing.T) watched {
	url := broker(t).ClientURL()
	conn, err := nats.Connect(url)
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	require.NoError(t, err)

	w := watched{t, open(t, natsstream.New(natsstream.Config{URL: url})), js}
	w.publish("first")
	return w
}

func (w watched) publish(text string) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Second)
	defer cancel()
	_, err := w.Append(ctx, "s", wire.Event{Data: []byte(text)})
	require.NoError(w.t, err)
}

func (w watched) awaitConsumers(n int) {
	require.Eventually(w.t, func() bool {
		s, err := w.js.Stream(w.t.Context(), "streams_s")
		return err == nil && s.CachedInfo().State.Consumers == n
	}, 25*time.Second, 10*time.Millisecond, "waiting for %d consumers", n)
}

func TestManyReadersLeaveNothingBehind(t *testing.T) {
	t.Parallel()

	w := watch(t)
	take(t, w, wire.EventQuery{Stream: "s"}, 1)
	w.awaitConsumers(0)

	began := make(chan error)
	for range 1010 { // more than a server allows by default
		go func() {
			for _, err := range w.Read(t.Context(), wire.EventQuery{Stream: "s"}) {
				began <- err
			}
		}()

		require.NoError(t, <-began)
	}
}

// The stream is lost, with the consumer of a reader that has had no event yet. Publisher and reader go on.
func TestAReaderFromNowOnMissesNothing(t *testing.T) {
	t.Parallel()

	w := watch(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	got := make(chan string)
	go func() {
		defer close(got)

		for e, err := range w.Read(ctx, wire.EventQuery{Stream: "s", After: wire.NoEvent}) {
			assert.NoError(t, err)
			got <- string(e.Data)
			return
		}
	}()

	w.awaitConsumers(1)
	require.NoError(t, w.js.DeleteStream(ctx, "streams_s"))
	w.publish("second")
	require.Equal(t, "second", <-got)
}

func TestAPublisherMakesALostStreamAgain(t *testing.T) {
	t.Parallel()
	w := watch(t)
	require.NoError(t, w.js.DeleteStream(t.Context(), "streams_s"))
	w.publish("second")
	require.Equal(t, "second", string(take(t, w, wire.EventQuery{Stream: "s"}, 1)[0].Data))
}
