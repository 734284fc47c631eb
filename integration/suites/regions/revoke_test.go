package regions

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// onlyMembers lets those who are among Tags read Comments.
func onlyMembers(c *silo.Config) {
	member := func(ctx context.Context, r rules.Request[string]) (bool, error) {
		return Tags.On(r).Contains(ctx, r.Principal)
	}
	c.Rules = []rules.Rule{rules.Read(Comments, member), rules.Admin(rules.ByPort)}
}

// reader returns a device at a region's last silo that holds the comments on the board.
func (r *region) reader(principal string) *edge.Node {
	n := must(edge.Open(r.w.ctx, edge.Config{
		Grains: Shared(), Store: store.NewMemory(), Sync: "wss://silo/edge", Logger: slog.New(slog.DiscardHandler),
		Dial: func(context.Context, string) (session.Conn, error) {
			return r.silos[len(r.silos)-1].EdgePipe(principal), nil
		},
	}))
	r.w.t.Cleanup(func() { _ = n.Close() })
	require.NoError(r.w.t, n.Hold(r.w.ctx, Comments.At(n, "board")))

	return n
}

// bareSession returns a session that does not connect again.
func (r *region) bareSession(principal string) *session.Session {
	conn := r.silos[0].EdgePipe(principal)
	must(session.Greet(r.w.ctx, conn, session.Hello{}))
	s := session.New(conn, session.Config{})
	s.Start()
	r.w.t.Cleanup(func() { s.Close(nil) })

	return s
}

func (w *world) awaitEnd(s *session.Session) {
	w.t.Helper()
	w.eventually("the session has ended", func() bool { return s.Context().Err() != nil })
}

func (w *world) reads(n *edge.Node, comment string) bool {
	has, _ := Comments.At(n, "board").Contains(w.ctx, comment) // a refused device has no copy
	return has
}

// In all but the first case the removal, the revocation and the later write arrive together.
func TestAnExpelledMemberGetsNoLaterWriteInAnotherRegion(t *testing.T) {
	calls := map[string]func(context.Context, *silo.Silo) error{
		"Revoke":  func(ctx context.Context, s *silo.Silo) error { return grains.Revoke(ctx, s, "bob") },
		"Recheck": func(ctx context.Context, s *silo.Silo) error { return s.Recheck(ctx, Comments.At(s, "board").ID()) },
	}

	for name, call := range calls {
		for _, way := range []string{"at once", "after a cut", "through a third region", "by states"} {
			t.Run(name+" "+way, func(t *testing.T) {
				simulated(t, "eu us asia", func(t *testing.T, w *world) {
					eu := w.start("eu", 1, onlyMembers, shortLog)
					us := w.start("us", 3, onlyMembers)
					w.start("asia", 1, onlyMembers, shortLog)
					at := eu.silos[0]
					require.NoError(t, Tags.On(at).Add(w.ctx, "ada", "bob"))
					time.Sleep(10 * time.Second)
					ada, bob := us.reader("ada"), us.reader("bob")

					if way != "at once" {
						w.cut("eu", "us")
					}

					if way == "after a cut" || way == "by states" {
						w.cut("asia", "us")
						time.Sleep(2 * time.Minute)
					}

					require.NoError(t, Tags.On(at).Remove(w.ctx, "bob"))
					require.NoError(t, call(w.ctx, at))
					require.NoError(t, Comments.At(at, "board").Add(w.ctx, "why bob had to go"))

					for i := 0; way == "by states" && i < 100; i++ {
						require.NoError(t, Comments.At(at, fmt.Sprint(i)).Add(w.ctx, "fills the log"))
					}

					if way != "through a third region" {
						w.heal()
					}

					w.eventually("ada has the comment", func() bool {
						require.False(t, w.reads(bob, "why bob had to go"))
						return w.reads(ada, "why bob had to go")
					})

					time.Sleep(10 * time.Second)
					require.False(t, w.reads(bob, "why bob had to go"))
				})
			})
		}
	}
}

// The region has no majority for more than half of the call's time, so the revocation is first stored for later.
func TestNoWriteOvertakesARevocationThatWasDelayed(t *testing.T) {
	for _, outage := range []time.Duration{11 * time.Second, 11300 * time.Millisecond, 11600 * time.Millisecond} {
		t.Run(outage.String(), func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 3, onlyMembers)
				us := w.start("us", 1, onlyMembers)
				at := eu.silos[0]
				require.NoError(t, Tags.On(at).Add(w.ctx, "ada", "bob"))
				time.Sleep(10 * time.Second)
				ada, bob := us.reader("ada"), us.reader("bob")
				require.NoError(t, Tags.On(at).Remove(w.ctx, "bob"))

				for i, s := range eu.silos {
					a, b := s.Addr(), eu.silos[(i+1)%3].Addr()
					eu.network.Cut(a, b)
					time.AfterFunc(outage, func() { eu.network.Heal(a, b) })
				}

				ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
				defer cancel()

				require.NoError(t, at.Recheck(ctx, Comments.At(at, "board").ID()))
				require.NoError(t, Comments.At(at, "board").Add(w.ctx, "why bob had to go"))
				w.eventually("ada has the comment", func() bool {
					require.False(t, w.reads(bob, "why bob had to go"))
					return w.reads(ada, "why bob had to go")
				})
			})
		})
	}
}

func TestARevocationEndsTheTicketsInAnotherRegionAndSparesOthers(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		ticket := func(s *session.Session) *peering.Ticket {
			return must(peering.DecodeTicket(must(s.Request(w.ctx, session.ServiceTicket, session.Control, nil))))
		}
		ada, bob := us.bareSession("ada"), us.bareSession("bob")
		adas, first := ticket(ada), ticket(bob)
		require.NoError(t, eu.silos[0].Revoke(w.ctx, "bob"))
		w.awaitEnd(bob)
		time.Sleep(5 * time.Second)
		bob = us.bareSession("bob")
		second := ticket(bob)
		require.NotEqual(t, first, second)

		require.NoError(t, eu.silos[0].Revoke(w.ctx, "carl"))
		time.Sleep(5 * time.Second)
		require.Equal(t, []*peering.Ticket{adas, second}, []*peering.Ticket{ticket(ada), ticket(bob)})
	})
}

func TestAllTicketsEndIfARevocationWasPushedOut(t *testing.T) {
	for _, met := range []bool{true, false} { // The revocations wait in the variable, or else in the record.
		t.Run(fmt.Sprint(met), func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				if !met {
					w.cut("eu", "us")
				}

				eu, us := w.start("eu", 1), w.start("us", 1)
				time.Sleep(10 * time.Second)
				ticket := func() []byte {
					return must(us.bareSession("bob").Request(w.ctx, session.ServiceTicket, session.Control, nil))
				}
				first := ticket()
				w.cut("eu", "us")
				require.NoError(t, eu.silos[0].Revoke(w.ctx, "bob"))

				time.Sleep(time.Second) // so that it is the oldest
				for i := range 1030 {
					require.NoError(t, eu.silos[0].Revoke(w.ctx, fmt.Sprint(i)))
				}

				w.heal()
				time.Sleep(30 * time.Second)
				second := ticket()
				require.NotEqual(t, first, second)

				require.NoError(t, eu.silos[0].Revoke(w.ctx, "carl"))
				time.Sleep(5 * time.Second)
				require.Equal(t, second, ticket())
			})
		})
	}
}

func TestRevocationsBeforeTheFirstContactArriveLater(t *testing.T) {
	for _, more := range []int{0, 1030} { // The second pushes bob's out.
		t.Run(fmt.Sprint(more), func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				w.cut("eu", "us")
				eu, us := w.start("eu", 1), w.start("us", 1)
				ada, bob := us.bareSession("ada"), us.bareSession("bob")
				began := time.Now()
				require.NoError(t, eu.silos[0].Revoke(w.ctx, "bob"))
				require.Less(t, time.Since(began), time.Second, "simulated time")

				for i := range more {
					require.NoError(t, eu.silos[0].Revoke(w.ctx, fmt.Sprint(i)))
				}

				eu.awaitWarning("revocations are not exchanged")
				w.heal()
				w.awaitEnd(bob)
				eu.awaitHealth()
				require.Equal(t, more > 0, ada.Context().Err() != nil)
			})
		})
	}
}

func TestARegionThatHasNeverAnsweredDoesNotStopRevocations(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		bob := us.bareSession("bob")
		require.NoError(t, eu.silos[0].Revoke(w.ctx, "bob"))
		w.awaitEnd(bob)
	})
}

func TestStoredRevocationsHaveNoNames(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, inDirectory(t))
		us := w.start("us", 1, inDirectory(t))
		time.Sleep(10 * time.Second)
		bob := us.bareSession(erasedKey)
		require.NoError(t, eu.silos[0].Recheck(w.ctx, Comments.At(eu, erasedKey).ID()))
		require.NoError(t, eu.silos[0].Revoke(w.ctx, erasedKey))

		w.awaitEnd(bob)
		require.Empty(t, append(eu.filesWith(erasedKey), us.filesWith(erasedKey)...))
	})
}

func TestOnlyTheLatestRevocationsAreKept(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		time.Sleep(10 * time.Second)

		for i := range 1100 {
			require.NoError(t, eu.silos[0].Revoke(w.ctx, fmt.Sprint(i)))
		}

		time.Sleep(10 * time.Second)
		require.Equal(t, 1024, must(builtIn("martinelli.revocations").At(us.silos[0], "").Len(w.ctx)))
	})
}
