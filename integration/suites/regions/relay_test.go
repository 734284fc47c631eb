package regions

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

func (r *region) leaderAndFollower() (leader, follower *silo.Silo) {
	i := r.leader()
	return r.silos[i], r.silos[(i+1)%len(r.silos)]
}

func (w *world) deviceAt(s *silo.Silo, principal string) *edge.Node {
	n := must(edge.Open(w.ctx, edge.Config{
		Grains: Shared(), Sync: "wss://silo/edge", Logger: slog.New(slog.DiscardHandler),
		Dial: func(context.Context, string) (session.Conn, error) { return s.EdgePipe(principal), nil },
	}))
	w.t.Cleanup(func() { _ = n.Close() })

	return n
}

// The silo of the session gets no entries of the ledger, but still gets changes from the replicas on the other followers.
func TestARevocationReachesASiloThatIsCutOffFromTheLeader(t *testing.T) {
	const boards = 20
	for _, call := range []string{"Revoke", "Recheck"} {
		t.Run(call, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 1, onlyMembers)
				us := w.start("us", 5, onlyMembers)
				at := eu.silos[0]
				require.NoError(t, Tags.On(at).Add(w.ctx, "bob"))
				time.Sleep(10 * time.Second)
				leader, behind := us.leaderAndFollower()
				bob := w.deviceAt(behind, "bob")
				for i := range boards {
					require.NoError(t, bob.Hold(w.ctx, Comments.At(bob, fmt.Sprint(i))))
				}

				// write adds a comment to each board, and returns on how many bob then reads it.
				write := func(comment string) (read int) {
					for i := range boards {
						require.NoError(t, Comments.At(at, fmt.Sprint(i)).Add(w.ctx, comment))
					}

					time.Sleep(500 * time.Millisecond)
					for i := range boards {
						if has, _ := Comments.At(bob, fmt.Sprint(i)).Contains(w.ctx, comment); has { // a refused device has no copy
							read++
						}
					}

					return read
				}

				us.network.Cut(leader.Addr(), behind.Addr())
				require.Positive(t, write("for members"))
				require.NoError(t, Tags.On(at).Remove(w.ctx, "bob"))

				for i := 0; call == "Recheck" && i < boards; i++ {
					require.NoError(t, at.Recheck(w.ctx, Comments.At(at, fmt.Sprint(i)).ID()))
				}

				if call == "Revoke" {
					require.NoError(t, at.Revoke(w.ctx, "bob"))
				}

				time.Sleep(200 * time.Millisecond)
				for i := range 20 {
					require.Zero(t, write(fmt.Sprint("why bob had to go, part ", i)))
				}
			})
		})
	}
}

// The hook allows everything, as one does that reads an outdated replica.
func TestASiloThatIsBehindARevocationAsksNoHookAboutThatPrincipal(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		allowAll := func(c *silo.Config) { c.AuthorizeRead = func(context.Context, grains.Reading) error { return nil } }
		eu, us := w.start("eu", 1), w.start("us", 5, allowAll)
		time.Sleep(10 * time.Second)
		leader, behind := us.leaderAndFollower()
		ada := w.deviceAt(behind, "ada")
		bob := w.deviceAt(behind, "bob")
		hold := func(n *edge.Node) error {
			ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
			defer cancel()
			return n.Hold(ctx, Tags.On(n))
		}
		time.Sleep(time.Second)

		us.network.Cut(leader.Addr(), behind.Addr())
		require.NoError(t, eu.silos[0].Revoke(w.ctx, "bob"))
		time.Sleep(200 * time.Millisecond)
		require.NoError(t, hold(ada))
		require.Error(t, hold(bob))

		us.network.Heal(leader.Addr(), behind.Addr())
		w.eventually("bob holds the tags", func() bool { return hold(bob) == nil })
	})
}

// The silo is no member any more, so it would not be told of a revocation. Its process is still running.
func TestADrainedSiloEndsItsSessions(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		_, us := w.start("eu", 1), w.start("us", 3)
		open := us.bareSession("bob")
		require.NoError(t, us.operator.Drain(w.ctx, us.silos[0].Addr(), nil))
		w.awaitEnd(open)
	})
}
