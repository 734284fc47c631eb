package sessions

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// simulate runs a test under simulated time. A call of Echo takes as long as echo says.
func simulate(t *testing.T, config graintest.Config, echo time.Duration, test func(*testing.T, *graintest.Cluster)) {
	t.Parallel()
	config.Grains = Grains(func(_ context.Context, method string) {
		if method == "Echo" {
			time.Sleep(echo)
		}
	})

	synctest.Test(t, func(t *testing.T) { test(t, graintest.StartWith(t, config)) })
}

func online(t *testing.T, c *graintest.Cluster, principal string) grains.Caller {
	s, err := c.Device(principal).Online(t.Context())
	require.NoError(t, err)
	return s
}

// hasty returns a session that waits for nothing, like one of an earlier release.
func hasty(t *testing.T, c *graintest.Cluster, principal string) (bare, error) {
	conn := c.Silo(0).EdgePipe(principal)
	if _, err := session.Greet(t.Context(), conn, session.Hello{}); err != nil {
		return bare{}, errors.Join(err, conn.Close())
	}

	s := session.New(conn, session.Config{})
	s.Start()
	t.Cleanup(func() { s.Close(nil) })

	return bare{s, &fixture{t: t, ctx: t.Context()}}, nil
}

func requireOver(t *testing.T, err error, quota string) *grains.OverQuota {
	t.Helper()

	over, ok := errors.AsType[*grains.OverQuota](err)
	require.True(t, ok, "%v", err)
	require.Equal(t, quota, over.Quota)
	require.Positive(t, over.Wait)
	require.ErrorIs(t, err, grains.ErrOverloaded)
	require.ErrorIs(t, err, grains.ErrNotExecuted)
	require.NotErrorIs(t, err, grains.ErrDenied)

	return over
}

func metrics(s *silo.Silo) string {
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return w.Body.String()
}

// echoes makes calls at the same time, each to a desk of its own, and returns when all have succeeded.
func echoes(t *testing.T, by grains.Caller, calls, size int) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for i := range calls {
		all.Go(func() {
			_, err := GetDesk(by, int64(i)).Echo(t.Context(), make([]byte, size))
			assert.NoError(t, err)
		})
	}

	all.Wait()
	return time.Since(began)
}

func TestQuestionsOfClientsEndNoBlockOfASilo(t *testing.T) {
	for name, config := range map[string]graintest.Config{"one silo": {}, "several ledgers": {Silos: 3, Ledgers: 2}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, config, 0, func(t *testing.T, c *graintest.Cluster) {
				ctx := t.Context()
				s := c.Silo(max(config.Silos-1, 0))
				askers := []grains.Caller{online(t, c, "bob"), c}
				var id txn.ID
				runs := 0
				runTxn := func(ask bool) {
					require.NoError(t, txn.Atomic(ctx, s, func(inside context.Context) error {
						runs, id = runs+1, wire.BlockOf(inside).BlockID()
						for _, ahead := range []uint64{0, 1, 65_000, 130_000} {
							for _, by := range askers {
								if ask && runs == 1 {
									soon, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
									_, err := txn.Outcome(soon, by, txn.ID{Client: id.Client, Seq: id.Seq + ahead})
									cancel()
									assert.Error(t, err, "%d ahead", ahead)
								}
							}
						}

						return Numbers.On(s).Add(inside, 1)
					}))
				}

				runTxn(true)
				runTxn(false)
				require.Equal(t, 2, runs)

				for _, by := range askers {
					require.Equal(t, txn.Committed, must(txn.Outcome(ctx, by, id)))
				}

				if config.Silos > 1 {
					c.Kill(2)
					id.Seq++
					require.Equal(t, txn.Aborted, must(txn.Outcome(ctx, askers[0], id)), "a dead silo keeps nobody in doubt")
				}
			})
		})
	}
}

func TestEntriesOfTheLedgerAreBounded(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Entries: 100}}, 0, func(t *testing.T, c *graintest.Cluster) {
		register := func(principal string) (given int, err error) {
			for s := must(hasty(t, c, principal)); given < 1000; given++ {
				_, err = s.ask(session.ServiceLedger, protocol.Request{Op: protocol.Register})
				if err != nil {
					break
				}
			}

			return given, err
		}

		first, err := register("bob")
		requireOver(t, err, "Entries")
		require.InDelta(t, 64, first, 8, "of one session")

		second, err := register("bob")
		requireOver(t, err, "Entries")
		require.InDelta(t, 100, first+second, 2, "of one principal")

		_, err = must(hasty(t, c, "bob")).ask(session.ServiceLedger, protocol.Request{Op: protocol.Outcome, ID: txn.ID{Client: 9, Seq: 1}})
		requireOver(t, err, "Entries")
		require.Contains(t, metrics(c.Silo(0)), `martinelli_quota_refusals_total{quota="Entries"} 3`)

		for _, principal := range []string{"ada", "bob"} {
			by := online(t, c, principal)
			require.NoError(t, txn.Atomic(t.Context(), by, func(ctx context.Context) error { return Numbers.On(by).Add(ctx, 1) }))
		}
	})
}

func TestClientsWaitForTheirRate(t *testing.T) {
	config := graintest.Config{Quota: silo.Quota{Rate: 10}, QuotaOf: func(principal string) (q silo.Quota) {
		if principal == "backend" {
			q.Rate = -1
		}
		return q
	}}

	simulate(t, config, 0, func(t *testing.T, c *graintest.Cluster) {
		bob := online(t, c, "bob")
		require.Greater(t, echoes(t, bob, 50, 1), 3900*time.Millisecond)
		require.Less(t, echoes(t, online(t, c, "backend"), 50, 1), 100*time.Millisecond)

		soon, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()

		var err error
		for err == nil {
			_, err = GetDesk(bob, 1).Echo(soon, nil)
		}

		require.LessOrEqual(t, requireOver(t, err, "Rate").Wait, 100*time.Millisecond)
	})
}

func TestAClientThatOnlyListensTakesNoRate(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Rate: 1}}, 0, func(t *testing.T, c *graintest.Cluster) {
		bob := must(hasty(t, c, "bob"))
		for range 3 {
			must(bob.Request(t.Context(), session.ServicePast, session.Control, nil))
		}
	})
}

func TestConnectNamesTheQuotaOfSessions(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{Quota: silo.Quota{Sessions: 1}})
	f.bare("alice", f.urls[0])

	for patience := 100 * time.Millisecond; ; patience *= 2 {
		ctx, cancel := context.WithTimeout(f.ctx, patience)
		_, err := cluster.Connect(ctx, cluster.Config{Silos: f.urls[0], Token: token("alice")})
		cancel()

		if f.ctx.Err() != nil || strings.Contains(fmt.Sprint(err), "quota") { // or else no answer has come yet
			require.ErrorAs(t, err, new(*grains.OverQuota))
			return
		}
	}
}

func TestWritesOfAPrincipalAreBounded(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Written: 1}}, 0, func(t *testing.T, c *graintest.Cluster) {
		bob := online(t, c, "bob")
		write := func() error {
			return txn.Atomic(t.Context(), bob, func(ctx context.Context) error { return Numbers.On(bob).Add(ctx, 1) })
		}
		require.NoError(t, write())
		require.Greater(t, requireOver(t, write(), "Written").Wait, time.Hour)
	})
}

func TestMemoryOfAPrincipalIsBounded(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Memory: 100 << 10}}, time.Second, func(t *testing.T, c *graintest.Cluster) {
		require.GreaterOrEqual(t, echoes(t, online(t, c, "bob"), 3, 80<<10), 3*time.Second)
		require.Less(t, echoes(t, online(t, c, "bob"), 3, 20<<10), 2*time.Second)
	})
}

func TestABlockFitsIntoOneCall(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Calls: 1}}, time.Second, func(t *testing.T, c *graintest.Cluster) {
		bob := online(t, c, "bob")
		require.NoError(t, txn.Atomic(t.Context(), bob, func(ctx context.Context) error { return Numbers.On(bob).Add(ctx, 1) }))
		require.GreaterOrEqual(t, echoes(t, bob, 3, 1), 3*time.Second)
	})
}

func TestAPrincipalLeavesRoomForTheCallsOfOthers(t *testing.T) {
	for name, one := range map[string]struct {
		config      graintest.Config
		calls, size int
	}{
		"calls": {graintest.Config{Calls: 64}, 100, 1},
		"bytes": {graintest.Config{CallBytes: 1 << 20}, 20, 64<<10 - 16},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, one.config, time.Second, func(t *testing.T, c *graintest.Cluster) {
				bob, ada := online(t, c, "bob"), online(t, c, "ada")
				var flood sync.WaitGroup
				defer flood.Wait()

				flood.Go(func() { echoes(t, bob, one.calls, one.size) })
				time.Sleep(500 * time.Millisecond)
				began := time.Now()

				for _, by := range []grains.Caller{ada, c} {
					_, err := GetDesk(by, -1).Echo(t.Context(), make([]byte, 1000))
					assert.NoError(t, err)
				}

				assert.Less(t, time.Since(began), 2100*time.Millisecond)
			})
		})
	}
}

func TestAPrincipalIsPacedOnlyWhileOthersCompete(t *testing.T) {
	simulate(t, graintest.Config{}, 100*time.Millisecond, func(t *testing.T, c *graintest.Cluster) {
		bob, ada := online(t, c, "bob"), online(t, c, "ada")
		paced := func() bool { return !strings.Contains(metrics(c.Silo(0)), "martinelli_quota_paced_seconds_total 0\n") }
		echoes(t, bob, 1000, 1)
		require.False(t, paced())

		var over atomic.Bool
		var rival sync.WaitGroup
		rival.Go(func() {
			for ; !over.Load(); time.Sleep(10 * time.Millisecond) {
				began := time.Now()
				_, err := GetDesk(ada, -1).Sum(t.Context())
				assert.NoError(t, err)
				assert.Less(t, time.Since(began), 50*time.Millisecond)
			}
		})

		time.Sleep(time.Second)
		for range 3 {
			echoes(t, bob, 1000, 1)
		}

		assert.Less(t, echoes(t, bob, 1000, 1), 400*time.Millisecond, "its calls only wait, so it has got more places")
		over.Store(true)
		rival.Wait()
		require.True(t, paced())
	})
}

func TestSessionsOfAPrincipalAreBounded(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Sessions: 2}}, 0, func(t *testing.T, c *graintest.Cluster) {
		first := must(hasty(t, c, "bob"))
		_ = must(hasty(t, c, "bob"))
		_, err := hasty(t, c, "bob")
		wait := requireOver(t, err, "Sessions").Wait
		refused, _ := errors.AsType[*session.Refused](err)
		require.False(t, refused.Lasting(), "all that an earlier release sees")
		must(hasty(t, c, "ada"))

		third := c.Device("bob")
		requireOver(t, third.Status().Offline, "Sessions")
		first.Close(nil)
		time.Sleep(wait - time.Millisecond)
		require.False(t, third.Status().Online())
		time.Sleep(2 * wait)
		require.True(t, third.Status().Online())
	})
}

func TestReadersOfAPrincipalAreBounded(t *testing.T) {
	simulate(t, graintest.Config{Quota: silo.Quota{Readers: 1}}, 0, func(t *testing.T, c *graintest.Cluster) {
		observer := func(s bare, op protocol.Op, key string) error {
			_, err := s.ask(session.ServiceObservers, protocol.Request{Op: op, Observer: 1, Key: key})
			return err
		}

		first := must(hasty(t, c, "bob"))
		second := must(hasty(t, c, "bob"))
		require.NoError(t, observer(first, protocol.Observe, "a"))
		requireOver(t, observer(second, protocol.Observe, "b"), "Readers")
		require.NoError(t, observer(must(hasty(t, c, "ada")), protocol.Observe, "c"))
		require.NoError(t, observer(first, protocol.Forget, "a"))
		require.NoError(t, observer(second, protocol.Observe, "b"))
	})
}

func TestAPrincipalLeavesRoomForTheStreamsOfOthers(t *testing.T) {
	for name, one := range map[string]struct{ desks, most int64 }{"at a grain": {1, 64}, "at a silo": {10, 127}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, graintest.Config{CallBytes: 8 << 20}, 0, func(t *testing.T, c *graintest.Cluster) {
				open := func(by grains.Caller, desk int64) error {
					next, stop := iter.Pull2(GetDesk(by, desk).Count(t.Context(), 1000))
					t.Cleanup(stop)
					_, err, _ := next()
					return err
				}

				bob := online(t, c, "bob")
				for i := range one.most {
					require.NoError(t, open(bob, i%one.desks))
				}

				require.ErrorIs(t, open(bob, 0), grains.ErrOverloaded)
				require.NoError(t, open(online(t, c, "ada"), 0))
				require.NoError(t, open(c.Silo(0), 0))
			})
		})
	}
}

func TestAFullHandlerAdmitsThoseWithFewSessions(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	url := f.serve(f.silos[0].Edges(byToken, silo.EdgeConfig{MaxSessions: 4}))
	for range 8 {
		silent := must(session.Dial(f.ctx, url))
		defer silent.Close()
	}

	ended := make(chan error, 4) // one for each session
	for range 4 {
		life := f.bare("bob", url).Context()
		context.AfterFunc(life, func() { ended <- context.Cause(life) })
	}

	greet := func(principal string) error {
		c := must(session.Dial(f.ctx, url))
		defer c.Close()
		_, err := session.Greet(f.ctx, c, session.Hello{Token: principal})
		return err
	}
	require.ErrorContains(t, greet("bob"), "allows 4 sessions")
	require.NoError(t, greet("ada"))
	require.ErrorContains(t, <-ended, "allows 4 sessions")
	require.Empty(t, ended)
}
