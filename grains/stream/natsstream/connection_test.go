package natsstream_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This server closes a connection that sends a long subject, and its client then gives up.
func TestAConnectionThatHasClosedIsOpenedAgain(t *testing.T) {
	t.Parallel()

	s := brokerWith(t, func(o *server.Options) { o.MaxControlLine = 512 })
	log := open(t, natsstream.New(natsstream.Config{URL: s.ClientURL()}))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	_, err := log.Append(ctx, "s", wire.Event{Key: "a", Data: []byte("before")})
	require.NoError(t, err)
	var read []string
	for e, err := range log.Read(ctx, wire.EventQuery{Stream: "s", Key: "a"}) {
		require.NoError(t, err)
		read = append(read, string(e.Data))
		if len(read) == 2 {
			break
		}

		short, cancel := context.WithTimeout(ctx, time.Second)
		_, err = log.Append(short, "s", wire.Event{Key: strings.Repeat("k", 1000)})
		cancel()
		require.Error(t, err)

		_, err = log.Append(ctx, "s", wire.Event{Key: "a", ID: "1", Unique: true, Data: []byte("after")})
		require.NoError(t, err)
	}

	require.Equal(t, []string{"before", "after"}, read)
}
