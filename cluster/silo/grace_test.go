package silo

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// A silo has left, and has spent the rest of its time on handing over.
func TestPartsCloseInOrderAfterTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		closeAfter := func(ctx context.Context, left bool, work time.Duration) error {
			s := &run{membership: &membership{left: make(chan struct{})}, end: func() {}, done: make(chan struct{})}
			if left {
				close(s.membership.left)
			}
			s.opened(func(ctx context.Context) error {
				select {
				case <-time.After(work):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			s.opened(func(context.Context) error { time.Sleep(time.Second); return nil }) // a slow disk
			return s.close(ctx)
		}
		over, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		require.NoError(t, closeAfter(over, true, time.Millisecond))
		require.ErrorIs(t, closeAfter(over, true, time.Minute), context.DeadlineExceeded, "work is still cut off")
		require.ErrorIs(t, closeAfter(over, false, time.Millisecond), context.DeadlineExceeded)
		cancelled, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		cancel()
		require.ErrorIs(t, closeAfter(cancelled, true, time.Millisecond), context.Canceled)
	})
}

func TestAllPartsShareOneSecondAfterTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, within := range []time.Duration{0, 200 * time.Millisecond, time.Minute} {
			s := &run{membership: &membership{left: make(chan struct{})}, end: func() {}, done: make(chan struct{})}
			close(s.membership.left)
			for range 8 {
				s.opened(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
			}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), within)
			require.ErrorIs(t, s.close(ctx), context.DeadlineExceeded)
			cancel()
			require.Equal(t, within+time.Second, time.Since(began))
		}
	})
}

// A request is cut off. That fails the stop only if the caller's time is over and the silo has not left.
func TestARequestThatIsCutOffByTheStop(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		left   bool
		within time.Duration
		want   error
	}{{false, time.Second, context.DeadlineExceeded}, {true, time.Second, nil}, {false, time.Minute, nil}} {
		synctest.Test(t, func(t *testing.T) {
			network := NewNetwork().Messages
			start := func(addr string) *actor.Node {
				node, err := actor.Start(actor.Config{Addr: addr, Network: network, Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				return node
			}
			var logged strings.Builder
			s := &run{membership: &membership{left: make(chan struct{})}, node: start("silo:1"), log: slog.New(slog.NewTextHandler(&logged, nil))}
			if c.left {
				close(s.membership.left)
			}
			s.node.Handle(link.ServicePropose, func(ctx context.Context, _ actor.Peer, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
			client := start("client:1")
			defer func() { require.NoError(t, client.Stop(t.Context())) }()
			go func() { _, _ = client.Request(t.Context(), "silo:1", link.ServicePropose, nil) }()
			time.Sleep(100 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), c.within)
			defer cancel()
			require.ErrorIs(t, s.stopNode(ctx), c.want, "%+v", c)
			require.Equal(t, c.want == nil, strings.Contains(logged.String(), "level=WARN"), "%+v", c)
		})
	}
}
