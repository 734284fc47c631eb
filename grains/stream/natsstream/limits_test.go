package natsstream_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func fill(t *testing.T, log wire.EventLog, events, bytes int) (last uint64) {
	for range events {
		var err error
		last, err = log.Append(t.Context(), "s", wire.Event{Data: make([]byte, bytes)})
		require.NoError(t, err)
	}

	return last
}

// A stream keeps to its bound. A reader that it overtakes is told which positions it has lost, and so is one that comes late.
func TestReadersAreToldOfExpiry(t *testing.T) {
	t.Parallel()
	const bound, size = 1 << 20, 50 << 10
	for name, p := range map[string]grains.EventProvider{
		"memory":    stream.NewMemoryWith(stream.Retention{MaxBytes: bound}),
		"JetStream": natsstream.New(natsstream.Config{URL: broker(t).ClientURL(), MaxBytes: bound}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			log := open(t, p)
			first := fill(t, log, 1, size)
			fill(t, log, 15, size)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()

			next, stop := iter.Pull2(log.Read(ctx, wire.EventQuery{Stream: "s", Marks: true}))
			defer stop()

			e, _, _ := next()
			require.Equal(t, first, e.Position)
			last := fill(t, log, 60, size)
			ahead := 0
			lost := uint64(0)
			for at := first; at < last; at = e.Position {
				var err error
				var ok bool
				e, err, ok = next()
				require.True(t, ok)
				require.NoError(t, err)
				if e.Mark != 0 {
					require.Equal(t, wire.MarkExpired, e.Mark)
					lost = e.Position
					continue
				}

				require.Equal(t, at+1, e.Position, "events were skipped without a word")
				if lost == 0 {
					ahead++
				}
			}

			require.LessOrEqual(t, ahead*size, 300<<10, "bytes that were read ahead")
			require.InDelta(t, bound/size, last-lost, 1, "events that are kept")
			late := take(t, log, wire.EventQuery{Stream: "s", After: first, Marks: true}, 2)
			require.Equal(t, wire.Event{Position: lost, Mark: wire.MarkExpiredBefore}, late[0])
			require.Equal(t, lost+1, late[1].Position)
			require.Zero(t, take(t, log, wire.EventQuery{Stream: "s", Marks: true}, 1)[0].Mark, "the start is the oldest event that is kept")
			require.Equal(t, wire.Event{Position: last, Mark: wire.MarkPassed},
				take(t, log, wire.EventQuery{Stream: "s", After: wire.NoEvent, Marks: true}, 1)[0])
			require.Equal(t, wire.Event{Position: last, Mark: wire.MarkPassed}, take(t, log, wire.EventQuery{Stream: "s", Key: "quiet", Marks: true}, 1)[0])

			_, err := log.Append(ctx, "s", wire.Event{Data: make([]byte, bound/2+1)})
			require.ErrorIs(t, err, grains.ErrTooLarge)
		})
	}
}

func TestAReaderGetsEventsOfAllSizes(t *testing.T) {
	t.Parallel()

	log := open(t, natsstream.New(natsstream.Config{URL: broker(t).ClientURL()}))
	fill(t, log, 600, 0)
	fill(t, log, 3, 1<<20-100)
	last := fill(t, log, 600, 1000)
	all := take(t, log, wire.EventQuery{Stream: "s"}, 1203)
	require.Len(t, all, 1203)
	require.Equal(t, last, all[1202].Position)
	require.ErrorIs(t, log.(wire.EventChecker).Check("s", wire.Event{Data: make([]byte, 1<<20)}), grains.ErrTooLarge)
}

func TestMaxBytesBoundsAStreamThatExists(t *testing.T) {
	t.Parallel()

	url := broker(t).ClientURL()
	last := fill(t, open(t, natsstream.New(natsstream.Config{URL: url})), 20, 10<<10)
	bounded := open(t, natsstream.New(natsstream.Config{URL: url, MaxBytes: 64 << 10}))
	require.Equal(t, last-5, take(t, bounded, wire.EventQuery{Stream: "s"}, 1)[0].Position)

	refused := open(t, natsstream.New(natsstream.Config{URL: url, MaxBytes: 1 << 60}))
	fill(t, refused, 1, 1)
	var found wire.Findings
	refused.(interface{ Examine(*wire.Findings) }).Examine(&found)
	require.Len(t, found.Troubles, 1)
}

// A setting works, or is refused at the start, or the first event says at once why no stream can be made.
func TestSettingsWithWhichNoStreamCanBeMade(t *testing.T) {
	t.Parallel()

	url := brokerWith(t, func(o *server.Options) { o.JetStreamMaxStore = 1 << 30 }).ClientURL()
	for field, c := range map[string]natsstream.Config{"MaxAge": {MaxAge: time.Millisecond}, "MaxBytes": {MaxBytes: 1000}, "Replicas": {Replicas: 7}} {
		c.URL = url
		_, err := natsstream.New(c).Open(wire.EventSite{})
		require.ErrorContains(t, err, field)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	for cause, c := range map[string]natsstream.Config{"replicas > 1 not supported": {Replicas: 3}, "insufficient storage": {MaxBytes: 1 << 40}} {
		c.URL = url
		_, err := open(t, natsstream.New(c)).Append(ctx, "s", wire.Event{})
		require.ErrorContains(t, err, cause)
		require.ErrorIs(t, err, grains.ErrNotExecuted)
		require.NoError(t, ctx.Err())
	}

	fill(t, open(t, natsstream.New(natsstream.Config{URL: url, MaxAge: time.Minute})), 1, 1)
}

func TestPingSaysWhyNATSDoesNotAnswer(t *testing.T) {
	t.Parallel()

	url := brokerWith(t, func(o *server.Options) { o.Authorization = "word" }).ClientURL()
	require.NoError(t, open(t, natsstream.New(natsstream.Config{URL: "nats://word@" + url[len("nats://"):]})).(wire.Pinger).Ping(t.Context()))
	refused := open(t, natsstream.New(natsstream.Config{URL: url})).(wire.Pinger)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		assert.ErrorContains(c, refused.Ping(ctx), "uthorization")
	}, 10*time.Second, 50*time.Millisecond)
}

func TestAnAccountMayLimitItsConsumers(t *testing.T) {
	t.Parallel()

	s := broker(t)
	limits := server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: 10_000}
	require.NoError(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))
	log := open(t, natsstream.New(natsstream.Config{URL: s.ClientURL()}))
	fill(t, log, 1, 1)
	require.Len(t, take(t, log, wire.EventQuery{Stream: "s"}, 1), 1)
}
