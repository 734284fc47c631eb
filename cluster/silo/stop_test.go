package silo_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo that is stopped in one of its own turns says so. Each Stop waits for as long as its own context says.
func TestStopInATurn(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	var s *silo.Silo
	inTurn := make(chan error, 1)
	let := make(chan struct{})
	var begun atomic.Bool
	s, err := silo.Start(ctx, silo.Config{
		Grains: bank.Grains(), Advertise: "a:1", Network: silo.NewNetwork(), Logger: slog.New(slog.DiscardHandler),
		Incoming: []grains.Interceptor{func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
			if !begun.Swap(true) {
				inTurn <- s.Stop(ctx)
				<-let
			}
			return next(ctx)
		}},
	})
	require.NoError(t, err)

	called := make(chan error, 1)
	go func() {
		_, err := bank.GetAccount(s, "alice").Deposit(ctx, 1)
		called <- err
	}()

	require.ErrorIs(t, <-inTurn, grains.ErrCycle)
	stopped := make(chan error, 1)
	go func() { stopped <- s.Stop(ctx) }() // waits for the turn

	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		_, err := bank.GetAccount(s, "bob").Deposit(ctx, 1)
		return err != nil && strings.Contains(err.Error(), "has been stopped")
	}, 10*time.Second, time.Millisecond)

	require.ErrorIs(t, s.Stop(within(t, 10*time.Millisecond)), context.DeadlineExceeded)
	close(let)
	<-called
	require.NoError(t, <-stopped)
	require.NoError(t, s.Stop(ctx), "it has stopped")
}

// A request waits for a ledger that cannot answer any more.
func TestStopDoesNotWaitForWhatCannotBeAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Ledgers: 2, Lease: time.Second})
		node, err := actor.Start(actor.Config{Addr: "client:1", Network: f.config.Network.Messages, Logger: f.config.Logger})
		require.NoError(t, err)
		defer func() { require.NoError(t, node.Stop(t.Context())) }()

		f.kill(1, 2)
		time.Sleep(5 * time.Second)
		ended := make(chan error, 1)
		go func() {
			r := link.LeaderRequest{Op: link.OpValidate, Reads: []commit.Read{{Key: commit.StateKey{Grain: wire.NewID("purse.Purse", "x"), State: 1}}}}
			_, err := node.Request(within(t, time.Minute), fleetAddr(0), link.ServicePropose, r.Append(nil))
			ended <- err
		}()

		synctest.Wait()
		ctx := within(t, 5*time.Second)
		require.NoError(t, f.up[0].Stop(ctx))
		require.NoError(t, ctx.Err())
		require.ErrorIs(t, <-ended, actor.ErrUnknown)
	})
}

// The others fail just when a silo has left. It waits for its ledgers side by side.
func TestStopGivesUpOnAllLedgersAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 4, silo.Config{Ledgers: 6})
		f.placed()
		gone := &logWatcher{Handler: slog.DiscardHandler, what: "this silo is gone", at: make(chan time.Time, 1)}
		f.kill(0)
		f.config.Logger = slog.New(gone)
		f.start(0)
		f.placed()
		stopped := make(chan error, 1)
		go func() { stopped <- f.up[0].Stop(within(t, time.Minute)) }()
		left := <-gone.at

		for i := 1; i < 4; i++ {
			f.config.Network.Kill(fleetAddr(i))
		}

		require.NoError(t, <-stopped)
		require.Less(t, time.Since(left), 4*time.Second, "each is given up on after two")
	})
}

// A silo that was cut off has acknowledged a write. It learns that it was removed, stops at once, and never comes back.
func TestARemovedSiloHandsItsWritesOver(t *testing.T) {
	t.Parallel()
	for name, stopsAfter := range map[string]string{"as it stops": "", "as it joins again": "the other silos have removed this one"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f, removed := cutOffWithAWrite(t, stopsAfter)
				f.config.Network.Heal(fleetAddr(0), fleetAddr(1))
				f.config.Network.Heal(fleetAddr(0), fleetAddr(2))

				if stopsAfter != "" {
					<-removed.at
					synctest.Wait()
				}

				require.NoError(t, f.up[0].Stop(within(t, time.Minute)))
				time.Sleep(time.Second)

				for _, s := range []*silo.Silo{f.up[1], f.up[2]} {
					n, err := theatre.Payments.On(s).Value(t.Context())
					require.NoError(t, err)
					require.EqualValues(t, 7, n)
				}
			})
		})
	}
}

// Whichever replica it would choose, one is enough.
func TestARemovedSiloHandsOverToTheReplicaThatItReaches(t *testing.T) {
	t.Parallel()
	for _, reached := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			f, removed := cutOffWithAWrite(t, "the other silos have removed this one")
			removed.then = func() { f.config.Network.Cut(fleetAddr(0), fleetAddr(3-reached)) }
			f.config.Network.Heal(fleetAddr(0), fleetAddr(1))
			f.config.Network.Heal(fleetAddr(0), fleetAddr(2))
			<-removed.at
			synctest.Wait()
			require.NoError(t, f.up[0].Stop(within(t, time.Minute)))

			n, err := theatre.Payments.On(f.up[reached]).Value(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 7, n)
		})
	}
}

func TestASiloThatStopsCutOffWarnsOfItsWrites(t *testing.T) {
	t.Parallel()
	for _, limit := range []time.Duration{time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f, warned := cutOffWithAWrite(t, "some writes to variables may be on this silo's disk alone")
			_ = f.up[0].Stop(within(t, limit)) // the short limit may cut turns off
			require.Len(t, warned.at, 1)
		})
	}
}

// cutOffWithAWrite returns three silos. The others have removed the first, which alone has 7 payments.
// The second result tells when it logs the message.
func cutOffWithAWrite(t *testing.T, message string) (*fleet, *logWatcher) {
	f := newFleet(t, 3, silo.Config{Grains: theatre.Grains()})
	log := &logWatcher{Handler: slog.DiscardHandler, what: message, at: make(chan time.Time, 1)}
	f.kill(0)
	f.config.Logger = slog.New(log)
	f.start(0)
	time.Sleep(5 * time.Second)
	f.config.Network.Cut(fleetAddr(0), fleetAddr(1))
	f.config.Network.Cut(fleetAddr(0), fleetAddr(2))
	time.Sleep(10 * time.Second)
	require.NoError(t, theatre.Payments.On(f.up[0]).Add(t.Context(), 7))

	return f, log
}

// logWatcher records when a message is first logged.
type logWatcher struct {
	slog.Handler
	what string
	at   chan time.Time
	then func() // runs before the silo goes on; may be nil
}

func (h *logWatcher) Enabled(context.Context, slog.Level) bool { return true }
func (h *logWatcher) WithAttrs([]slog.Attr) slog.Handler       { return h }

func (h *logWatcher) Handle(_ context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, h.what) {
		if h.then != nil {
			h.then()
		}

		select {
		case h.at <- r.Time:
		default:
		}
	}

	return nil
}

// The others vote a silent silo dead, whatever the ratio of the two settings. Without votes it would stay for two leases.
func TestASilentSiloIsRemovedAfterOneLease(t *testing.T) {
	t.Parallel()
	for _, c := range []silo.Config{{Lease: 20 * time.Second}, {Lease: 5 * time.Second, Silence: 400 * time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, 3, c)
			f.placed()
			client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
			require.NoError(t, err)
			defer func() { require.NoError(t, client.Close()) }()

			f.config.Network.Pause(fleetAddr(2))
			time.Sleep(c.Lease * 17 / 10)
			assert.Len(t, client.View().Living(), 2, "lease %v", c.Lease)

			f.kill(2)
			f.config.Network.Resume(fleetAddr(2))
		})
	}
}
