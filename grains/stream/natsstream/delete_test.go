package natsstream_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// garbling spoils the answer to a purge of three events.
type garbling struct{ net.Conn }

func (garbling) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return garbling{conn}, err
}

func (g garbling) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if at := bytes.Index(b[:n], []byte(`"purged":3`)); at >= 0 {
		b[at] = '!'
	}
	return n, err
}

func TestLogsDeleteTheEventsOfAKey(t *testing.T) {
	t.Parallel()
	const bound = 64 << 10
	for name, p := range map[string]grains.EventProvider{
		"memory":    stream.NewMemoryWith(stream.Retention{MaxBytes: bound}),
		"JetStream": natsstream.New(natsstream.Config{URL: broker(t).ClientURL(), MaxBytes: bound}),
		"a lost answer": natsstream.New(natsstream.Config{
			URL: broker(t).ClientURL(), MaxBytes: bound, Options: []nats.Option{nats.SetCustomDialer(garbling{})},
		}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			log := open(t, p)
			add := func(key, id string) uint64 {
				at, err := log.Append(t.Context(), "s", wire.Event{Key: key, ID: id})
				require.NoError(t, err)
				return at
			}

			remove := func(key string) stream.Deleted {
				done, err := log.(stream.Deleter).Delete(t.Context(), "s", key)
				require.NoError(t, err)
				return done
			}
			require.Zero(t, remove("*").Events, "there is no stream yet")

			first := add("*", "1")
			_ = add("*", "2")
			_ = add("", "3")
			kept := add("kept", "4")
			last := add("*", "5")
			require.Equal(t, stream.Deleted{UpTo: last, Events: 3}, remove("*"))
			require.Equal(t, stream.Deleted{UpTo: last}, remove("*"))
			require.Equal(t, 1, remove("").Events)
			require.Equal(t, last, add("*", "5"), "a repetition brings nothing back")
			require.Equal(t, last+1, add("*", "6"))
			require.Equal(t, last+1, take(t, log, wire.EventQuery{Stream: "s", Key: "*"}, 1)[0].Position)

			late := wire.EventQuery{Stream: "s", Key: "kept", After: first, Marks: true}
			require.Equal(t, kept, take(t, log, late, 1)[0].Position, "a deletion is no expiry")
			fill(t, log, 5, bound/4)
			require.Equal(t, wire.MarkExpiredBefore, take(t, log, late, 1)[0].Mark, "and hides none")
		})
	}
}

// stalling is a ledger that calls functions before and after a deletion writes its note, and fails from then on.
type stalling struct {
	*past
	first, then func()
	failed      atomic.Bool
}

func (s *stalling) Open(ctx context.Context, id wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	if s.failed.Load() {
		return nil, nil, errors.New("no majority")
	}

	note, write, err := s.past.Open(ctx, id)
	return note, func(ctx context.Context, b []byte) error {
		deletes := bytes.Contains(b, []byte(`"deleted"`))
		if deletes {
			s.first()
		}

		err := write(ctx, b)
		if err == nil && deletes && !s.failed.Swap(true) {
			s.then()
		}

		return err
	}, err
}

func TestDeletionsThatOverlapAreNoExpiry(t *testing.T) {
	p := newPast(t)
	other := p.silo("shop")
	var at []uint64
	for _, key := range append(slices.Repeat([]string{"ada", "ada", "bob"}, 15), "kept", "bob") {
		position, err := other.Append(t.Context(), "s", wire.Event{Key: key})
		require.NoError(t, err)
		at = append(at, position)
	}

	requireNoExpiry := func() {
		got := take(t, other, wire.EventQuery{Stream: "s", Key: "kept", After: at[0], Marks: true}, 1)
		require.Zero(t, got[0].Mark)
	}

	remove := func(log wire.EventLog, key string, events int) {
		done, err := log.(stream.Deleter).Delete(t.Context(), "s", key)
		require.NoError(t, err)
		require.Equal(t, events, done.Events)
		requireNoExpiry()
	}

	notes := &stalling{past: p, first: requireNoExpiry, then: func() { remove(other, "bob", 16) }}
	log, err := natsstream.New(natsstream.Config{URL: p.server.ClientURL()}).Open(wire.EventSite{
		Cluster: "shop",
		Notes:   notes,
		Logger:  slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close(context.Background())) }()

	remove(log, "ada", 30)
	require.True(t, notes.failed.Load())
}

func TestDeletedEventsDoNotExpireWithTheOneBefore(t *testing.T) {
	const bound, large = 64 << 10, 25 << 10 // two large events fit
	p := newPast(t)
	noted, err := natsstream.New(natsstream.Config{URL: p.server.ClientURL(), MaxBytes: bound}).Open(wire.EventSite{
		Cluster: "shop",
		Notes:   p,
		Logger:  slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, noted.Close(context.Background())) }()

	for _, log := range []wire.EventLog{open(t, stream.NewMemoryWith(stream.Retention{MaxBytes: bound})), noted} {
		add := func(keys ...string) {
			for _, key := range keys {
				_, err := log.Append(t.Context(), "s", wire.Event{Key: key})
				require.NoError(t, err)
			}
		}

		remove := func(key string) {
			_, err := log.(stream.Deleter).Delete(t.Context(), "s", key)
			require.NoError(t, err)
		}

		requireNext := func(after, position uint64, mark wire.EventMark) {
			t.Helper()
			got := take(t, log, wire.EventQuery{Stream: "s", After: after, Marks: true}, 1)[0]
			require.Equal(t, []any{position, mark}, []any{got.Position, got.Mark})
		}

		first := fill(t, log, 1, large)
		add("ada", "bob", "ada", "eve")
		second := fill(t, log, 1, large)
		add("bob", "ada")
		remove("ada")
		remove("bob")
		third := fill(t, log, 1, large) // the first expires
		requireNext(first, second, 0)
		remove("eve")
		requireNext(first, second, 0)
		fill(t, log, 1, large)
		requireNext(second, third, 0)
		requireNext(first, second, wire.MarkExpiredBefore)
		fill(t, log, 1, large)
		requireNext(second, third, wire.MarkExpiredBefore)
	}
}

// Each deleted event is a hole of its own, and they are more than the ledger notes.
func TestALargeDeletionIsNotCalledAnExpiry(t *testing.T) {
	const bound = 256 << 10
	p := newPast(t)
	log, err := natsstream.New(natsstream.Config{URL: p.server.ClientURL(), MaxBytes: bound}).Open(wire.EventSite{
		Cluster: "shop",
		Notes:   p,
		Logger:  slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close(context.Background())) }()

	for _, key := range slices.Repeat([]string{"bob", "ada"}, 1100) {
		_, err := log.Append(t.Context(), "s", wire.Event{Key: key})
		require.NoError(t, err)
	}

	_, err = log.(stream.Deleter).Delete(t.Context(), "s", "ada")
	require.NoError(t, err)
	last := fill(t, log, 12, bound/4)
	for after, unsure := range map[uint64]bool{1: true, last - 10: false} {
		got := take(t, log, wire.EventQuery{Stream: "s", After: after, Marks: true}, 1)[0]
		require.Equal(t, []any{wire.MarkExpiredBefore, unsure}, []any{got.Mark, got.OrDeleted})
	}
}
