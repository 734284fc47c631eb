package natsstream_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// broker starts a server in this process.
func broker(t *testing.T) *server.Server { return brokerWith(t, func(*server.Options) {}) }

func brokerWith(t *testing.T, set func(*server.Options)) *server.Server {
	o := &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true, JetStream: true, StoreDir: t.TempDir()}
	set(o)
	s, err := server.NewServer(o)
	require.NoError(t, err)
	go s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})

	require.True(t, s.ReadyForConnections(10*time.Second))
	return s
}

func open(t *testing.T, p grains.EventProvider) wire.EventLog {
	log, err := p.Open(wire.EventSite{Addr: "test:1", Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })
	return log
}

// take reads so many events, and no more if none come.
func take(t *testing.T, log wire.EventLog, q wire.EventQuery, n int) (all []wire.Event) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	for e, err := range log.Read(ctx, q) {
		require.NoError(t, err)
		all = append(all, e)
		if len(all) == n {
			break
		}
	}

	return all
}

// Each log keeps order, drops duplicates, and finds events by key, partition and position.
func TestLogs(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]grains.EventProvider{
		"memory":    stream.NewMemory(),
		"JetStream": natsstream.New(natsstream.Config{URL: broker(t).ClientURL()}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			log := open(t, p)
			keys := []string{"", "a", "b.c", "*", ">", "Sint-Niklaas", "Ōsaka", "%41", "two words\r\n", "\x00\xff"}
			ctx := t.Context()
			var last uint64
			for i := range 5 {
				for _, key := range keys {
					at, err := log.Append(ctx, "s", wire.Event{Key: key, ID: fmt.Sprintf("%q %d", key, i), Data: []byte(fmt.Sprint(i))})
					require.NoError(t, err)
					require.Greater(t, at, last)
					last = at
				}
			}

			again, err := log.Append(ctx, "s", wire.Event{Key: keys[len(keys)-1], ID: fmt.Sprintf("%q 4", keys[len(keys)-1]), Data: []byte("other")})
			require.NoError(t, err)
			require.Equal(t, last, again)

			origins := []wire.Origin{{}, {Client: true}, {Principal: "Åsa\r\n", Client: true, Session: true, Direct: true}}
			for i, o := range origins {
				_, err := log.Append(ctx, "origins", wire.Event{ID: strings.Repeat("x", i), Unique: true, Origin: o})
				require.NoError(t, err)
			}

			for i, e := range take(t, log, wire.EventQuery{Stream: "origins"}, len(origins)) {
				require.Equal(t, origins[i], e.Origin)
			}

			parts := map[int]int{}
			for _, key := range keys {
				all := take(t, log, wire.EventQuery{Stream: "s", Key: key}, 5)
				for i, e := range all {
					require.Equal(t, key, e.Key)
					require.Equal(t, fmt.Sprint(i), string(e.Data))
				}

				rest := take(t, log, wire.EventQuery{Stream: "s", Key: key, After: all[2].Position}, 2)
				require.Equal(t, all[3].Position, rest[0].Position)
				parts[stream.Part(key)] += 5
			}

			for part, n := range parts {
				for _, e := range take(t, log, wire.EventQuery{Stream: "s", Part: part}, n) {
					require.Equal(t, part, stream.Part(e.Key))
				}
			}
		})
	}
}

// A server that is away is waited for, and who gives up knows that the event was not sent.
func TestServerThatIsAway(t *testing.T) {
	t.Parallel()

	s := broker(t)
	url := s.ClientURL()
	s.Shutdown()
	s.WaitForShutdown()
	log := open(t, natsstream.New(natsstream.Config{URL: url}))
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()

	_, err := log.Append(ctx, "s", wire.Event{Data: []byte("b")})
	require.ErrorIs(t, err, grains.ErrNotExecuted)
}

func TestWhatCannotBe(t *testing.T) {
	t.Parallel()

	s := broker(t)
	site := wire.EventSite{Logger: slog.New(slog.DiscardHandler)}
	_, err := natsstream.New(natsstream.Config{URL: s.ClientURL(), Prefix: "a.b"}).Open(site)
	var invalid *grains.Invalid
	require.ErrorAs(t, err, &invalid)

	log := open(t, natsstream.New(natsstream.Config{URL: s.ClientURL()}))
	_, err = log.Append(t.Context(), "s", wire.Event{Data: make([]byte, 2<<20)})
	require.ErrorIs(t, err, grains.ErrTooLarge)

	// A stream that somebody else has made stays as it is.
	conn, err := nats.Connect(s.ClientURL())
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := conn.JetStream()
	require.NoError(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "streams_own", Subjects: []string{"streams.own.*"}})
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, err = log.Append(ctx, "own", wire.Event{})
	require.ErrorContains(t, err, "was not made by natsstream")
}
