package devices

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// piped opens a device that stays at one silo, and counts its sessions.
func (f *fixture) piped(principal string, at int) (*edge.Node, *atomic.Int32) {
	sessions := new(atomic.Int32)
	n := must(edge.Open(f.ctx, edge.Config{
		Grains: Shared(), Store: store.NewMemory(), Sync: "wss://silo/edge", Logger: quiet,
		Dial: func(context.Context, string) (session.Conn, error) {
			sessions.Add(1)
			return f.silos[at].EdgePipe(principal), nil
		},
	}))
	f.t.Cleanup(func() { require.NoError(f.t, n.Close()) })

	return n, sessions
}

// The replicas of a silo that was cut off hear of groups before its ledger does, which then skips them by a snapshot.
func TestGroupsStayWholeWhileASiloInstallsASnapshot(t *testing.T) {
	simulated(t, func(t *testing.T) { catchUpWithGroups(t, true) })
}

// The others remove the silo, so they do not wait until it knows that groups change these families.
func TestARemovedSiloPassesOnNoPartOfTheFirstGroup(t *testing.T) {
	simulated(t, func(t *testing.T) { catchUpWithGroups(t, false) })
}

func catchUpWithGroups(t *testing.T, snapshot bool) {
	var fetches atomic.Int32 // of a variable that never changes
	f := startSilos(t, 3, silo.Config{Grains: Shared(), AuthorizeRead: func(_ context.Context, r grains.Reading) error {
		if r.Variable.Key() == "still" {
			fetches.Add(1)
		}
		return nil
	}})

	ctx := f.ctx
	cards := 0
	maker, _ := f.piped("ada", 0)
	d, sessions := f.piped("bob", 2)
	board := edge.Prefix(d, Lonely, "card/")
	require.NoError(t, d.Hold(ctx, board, Clicks.At(d, "cards"), Shouts.At(d, "still")))

	for _, key := range shelves {
		require.NoError(t, d.Hold(ctx, Lonely.At(d, key)))
	}

	addCard := func() {
		cards++
		card := fmt.Sprint("card/", cards)
		require.NoError(t, maker.Group(ctx, func(ctx context.Context) error {
			err := Clicks.At(maker, "cards").Add(ctx, 1)
			for _, key := range append([]string{card}, shelves...) {
				err = errors.Join(err, Lonely.At(maker, key).Add(ctx, card))
			}
			return err
		}))
	}

	watch := func(span time.Duration) (shown int) {
		for range span / (10 * time.Millisecond) {
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
			shown = int(must(Clicks.At(d, "cards").Value(ctx)))
			for _, key := range shelves {
				require.Equal(t, shown, must(Lonely.At(d, key).Len(ctx)), "shelf %s", key)
			}

			require.Len(t, must(board.Keys(ctx)), shown)
		}

		return shown
	}

	links := func(change func(a, b string)) {
		change(address(0), address(2))
		change(address(1), address(2))
	}

	away := 10 * time.Second
	if snapshot {
		away = 0 // it keeps its lease, and so its sessions
		addCard()
	}

	require.Equal(t, cards, watch(3*time.Second))
	f.network.Messages.Delay(address(1), address(2), 30*time.Millisecond)

	links(f.network.Cut)
	watch(away)
	links(f.network.Messages.Heal)
	addCard()
	require.NoError(t, maker.Flush(ctx))
	if snapshot {
		fillLog(ctx, t, f.silos[0])
	}

	watch(away + time.Second/2)
	fetched := fetches.Load()
	links(f.network.Heal)

	for range 10 {
		addCard()
		watch(time.Second / 2)
	}

	require.Equal(t, cards, watch(20*time.Second))
	require.Empty(t, d.Status().Waits)
	if snapshot {
		require.Greater(t, fetches.Load(), fetched, "the silo has skipped no entry")
		require.EqualValues(t, 1, sessions.Load())
	}
}

// fillLog appends more than the 24 MiB after which each silo has taken a snapshot, in more entries than stay behind that.
func fillLog(ctx context.Context, t *testing.T, s *silo.Silo) {
	ballast := strings.Repeat("x", 200<<10)
	for range 130 {
		require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return Title.At(s, "ballast").Set(ctx, ballast) }))
	}
}
