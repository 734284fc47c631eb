//go:build inside

package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The client knows 100 living and 128 dead members, and its source names 100 more addresses. All of them are silent.
func TestManySilentAddressesCostLittleMoreThanOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)

		var members []view.Member
		seeds := "moved:1\n"
		for i := range 328 {
			addr := fmt.Sprintf("silent-%03d:1", i)
			w.network.Cut("client", addr)

			member := view.Member{Run: view.Run{ID: view.SiloID(fmt.Sprintf("%03d", i)), Incarnation: 1}, Addr: addr, State: view.Active}
			switch {
			case i < 100:
				members = append(members, member)
			case i < 228:
				member.State = view.Dead
				members = append(members, member)
			default:
				seeds += addr + "\n"
			}
		}
		w.write(seeds)
		w.client.membership.Set(view.Frozen(1, nil, members...))
		w.silo("moved:1", 2, "000", view.Active)

		began := time.Now()
		require.Equal(t, []string{"moved:1"}, w.client.refreshMembership(link.ViewIfLeased).answered)
		require.EqualValues(t, 2, w.client.membership.Current().Number)
		require.Less(t, time.Since(began), 2*time.Second)
	})
}

// A silo of release 0.5 ignores link.ViewWait, and answers at once.
func TestASiloThatHoldsNoRequestIsPolledWithBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		member := view.Member{Run: view.Run{ID: "a", Incarnation: 1}, Addr: "a:1", State: view.Active}
		w.client.membership.Set(view.Frozen(1, nil, member))

		changes := time.Now().Add(3 * time.Second)
		var requests atomic.Int64
		w.node("a:1").Handle(link.ServiceView, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			requests.Add(1)
			if time.Now().Before(changes) {
				return nil, nil
			}
			return view.Frozen(2, nil, member).Append(nil), nil
		})

		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() {
				for w.client.membership.Current().Number < 2 {
					w.client.awaitMembership(t.Context(), 2)
				}
			})
		}
		calls.Wait()

		require.LessOrEqual(t, time.Since(changes), maxPollDelay)
		require.Less(t, requests.Load(), int64(25))
	})
}
