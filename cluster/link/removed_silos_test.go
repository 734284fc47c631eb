package link

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// What waits for an answer of a silo that has died ends when the membership says so. A silo that may have left in a
// version that this node has not seen answers what it was asked before.
func TestRequestsToSilosThatAreGone(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		was     view.State
		takes   time.Duration // until it answers
		number  uint64        // of the version after 1 in which it is dead
		answers bool
		within  time.Duration
	}{
		{view.Active, time.Second, 2, false, 0},
		{view.Active, time.Second, 3, true, time.Second},
		{view.Active, time.Minute, 3, false, leaveGracePeriod},
		{view.Leaving, time.Second, 2, true, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := &actor.Network{}
			self := node(t, network, "self")
			other := node(t, network, "other")
			other.Handle(ServiceReport, func(ctx context.Context, _ actor.Peer, _ []byte) ([]byte, error) {
				backoff.Sleep(ctx, c.takes)
				return []byte("late"), nil
			})

			member := view.Member{Run: view.Run{ID: "store", Incarnation: 1}, Addr: "other", State: c.was}
			old := view.Frozen(1, nil, member)
			member.State = view.Dead
			views := new(view.Holder)
			views.Set(view.Frozen(c.number, nil, member))
			began := time.Now()
			time.AfterFunc(time.Millisecond, func() { FailRemoved(self, views, old, views.Current(), "self") })
			answer, err := self.Request(t.Context(), "other", ServiceReport, nil)
			require.Equal(t, c.answers, err == nil, err)
			require.Equal(t, c.answers, string(answer) == "late")
			require.Equal(t, c.within, time.Since(began).Truncate(time.Second))
		})
	}
}

// A silo leaves and is started again at once. Another silo sends a client there before the client has heard of the new incarnation.
func TestAClientSparesTheNextRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &actor.Network{}
		self := node(t, network, "self")
		other := node(t, network, "other")
		other.Handle(ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			time.Sleep(2 * leaveGracePeriod)
			return nil, nil
		})

		earlier := make(chan error, 1)
		go func() {
			_, err := self.Request(t.Context(), "other", ServiceReport, nil)
			earlier <- err
		}()

		synctest.Wait()
		member := view.Member{Run: view.Run{ID: "store", Incarnation: 1}, Addr: "other", State: view.Active}
		old := view.Frozen(1, nil, member)
		member.State = view.Dead
		views := new(view.Holder)
		views.Set(view.Frozen(3, nil, member))
		FailRemoved(self, views, old, views.Current(), "")
		time.Sleep(leaveGracePeriod - time.Millisecond)
		_, err := self.Request(t.Context(), "other", ServiceReport, nil)
		require.NoError(t, err)
		require.ErrorIs(t, <-earlier, actor.ErrUnknown)
	})
}
