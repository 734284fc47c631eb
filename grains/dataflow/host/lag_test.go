package host

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// willing is a sink that takes everything.
type willing struct{ sink }

func (willing) change(*change) error { return nil }

// Heartbeats keep the lag small. Once a change is missing, the lag grows, whatever else arrives.
func TestLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &messenger{views: &view.Holder{}}
		sub := &subscription{messenger: p, node: "likes", sink: willing{}, wakeup: make(chan struct{}, 1), log: slog.New(slog.DiscardHandler)}
		sub.rx.markSynced(7, 5, nil)
		f := &Follower{messenger: p, subscriptions: map[uint64]*subscription{1: sub}}
		tell := func(from, to uint64) {
			time.Sleep(400 * time.Millisecond)
			sub.handleNotification(&message{Type: notifyChange, Incarnation: 7, From: from, To: to, Last: true})
		}

		for range 10 {
			tell(5, 5)
			require.Equal(t, map[string]time.Duration{"likes": 0}, f.Lags())
		}

		for i := range uint64(10) {
			tell(6+i, 7+i) // that from 5 to 6 is lost
		}

		require.Equal(t, map[string]time.Duration{"likes": 4 * time.Second}, f.Lags())
	})
}
