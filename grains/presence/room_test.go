package presence

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func as(principal any) context.Context {
	return wire.WithOrigin(context.Background(), wire.Origin{Principal: fmt.Sprint(principal), Session: true})
}

func TestSeatsAreBoundedAndFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := &sharedState{reencode: func(b []byte) ([]byte, error) { return b, nil }}
		fill := func(r *room, principal any) (n int) {
			for n <= maxEntries && r.show(as(principal), showRequest{Member: fmt.Sprint(n), Value: make([]byte, maxValue)}) == nil {
				n++
			}
			return n
		}
		r := all.newRoom(nil)
		require.Equal(t, maxEntries/2, fill(r, "greedy"))
		for i := range maxEntries / 2 / fairShare {
			require.Equal(t, fairShare, fill(r, i))
		}
		require.Zero(t, fill(r, "late"))
		n, err := r.watch(as("late"), watchRequest{})
		require.NoError(t, err)
		require.Len(t, n.Peers, maxEntries)
		require.Less(t, len(watchReplyCodec.Append(nil, n)), 1<<20)

		held := maxEntries / 2
		for range 40 {
			held += fill(all.newRoom(nil), "greedy")
		}
		require.Equal(t, maxEntriesPerPrincipal, held)

		time.Sleep(2*valueLifetime + time.Second)
		synctest.Wait()
		require.Empty(t, r.entries)
		require.Empty(t, r.entryCount.byPrincipal)
		require.Empty(t, all.entriesInAllRooms.byPrincipal)
	})
}

func TestWatchersAreBoundedAndFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := new(sharedState).newRoom(nil)
		try := func(principal string, after uint64) error {
			_, err := r.watch(as(principal), watchRequest{After: after})
			return err
		}

		for range maxWatchers / 2 {
			go try("greedy", r.version)
		}

		synctest.Wait()
		require.ErrorIs(t, try("greedy", 0), errTooManyWatchers)
		require.NoError(t, try("modest", 0))
		time.Sleep(renewInterval + time.Second)
		require.NoError(t, try("greedy", 0))
	})
}
