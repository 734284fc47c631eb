package ledgers

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A follower reads small pages while two states change together. Whenever nothing more follows, it has what the feed has.
func TestAFeedOfALedgerIsReadInPages(t *testing.T) {
	t.Parallel()

	f := &feed{id: 1, newest: map[string]uint64{}}
	want := map[string]string{}
	got := map[string]string{}

	write := func(n int) {
		var writes []commit.Write
		for _, key := range []string{fmt.Sprint(n % 20), fmt.Sprint((n + 7) % 20)} {
			want[key] = fmt.Sprint(n)
			writes = append(writes, commit.Write{Key: commit.StateKey{Grain: wire.NewID("k", key)}, Value: []byte(want[key])})
		}

		f.onWrites(writes, func(commit.Write) bool { return true })
	}

	for n := range 100 {
		write(n)
	}

	require.LessOrEqual(t, len(f.log), 40, "old values are dropped")
	at, ends := link.Cursor{Feed: 2, Seq: 1000}, 0 // of another leader
	for n := 100; n < 150; n++ {
		write(n)
		page, _ := f.page(at, 3*(changeOverhead+5))
		reply, err := link.DecodeLeaderReply(page.Append(nil))
		require.NoError(t, err)
		require.LessOrEqual(t, len(reply.Changes), 3)

		for _, c := range reply.Changes {
			got[c.Key] = string(c.Value)
		}

		at = reply.Next
		if !reply.More {
			require.Equal(t, want, got)
			ends++
		}
	}

	require.True(t, 0 < ends && ends < 50, "%d of 50 pages were the last", ends)
	_, changed := f.page(at, 100)
	f.onWrites(nil, nil)
	<-changed
	page, _ := f.page(at, 100)
	require.Equal(t, link.LeaderRefused, page.Status, "the ledger was restored")
}

// An index begins when all ledgers have answered, and is shown pages only together with those that complete them.
func TestAnIndexWaitsForAllLedgers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pages := [3]chan *link.LeaderReply{1: make(chan *link.LeaderReply), 2: make(chan *link.LeaderReply)}
		x := &wire.Index{Grain: "k"}

		g := &remoteIndexes{ledgers: 2, copies: map[*wire.Index]*indexCopy{},
			ask: func(ctx context.Context, ledger int, _ *link.LeaderRequest) (*link.LeaderReply, error) {
				select {
				case page := <-pages[ledger]:
					return page, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}}

		send := func(ledger int, key, value string, more bool) {
			pages[ledger] <- &link.LeaderReply{Changes: []link.Change{{Key: key, Value: []byte(value)}}, More: more}
			synctest.Wait()
		}

		var shown []string
		defer g.Watch(x, func(all iter.Seq2[string, []byte]) { shown = append(shown, fmt.Sprintf("%s", maps.Collect(all))) })()

		send(1, "a", "1", false)
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		require.Error(t, g.Await(short, x))
		send(2, "b", "1", false)
		require.NoError(t, g.Await(t.Context(), x))
		first := map[string]string{}
		require.NoError(t, g.Snapshot(t.Context(), x, func(key string, state []byte) { first[key] = string(state) }))
		require.Equal(t, map[string]string{"a": "1", "b": "1"}, first)

		send(1, "a", "2", true)
		send(2, "b", "1", false) // a new leader repeats it
		require.Empty(t, shown)

		send(1, "c", "2", false)
		require.Equal(t, []string{"map[a:2 c:2]"}, shown)
	})
}

func TestAnIndexDropsWhatWasDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &feed{id: 1, newest: map[string]uint64{}}
		leaders := make(chan *feed)
		write := func(key string, deletes bool) {
			f.onWrites([]commit.Write{{Key: commit.StateKey{Grain: wire.NewID("k", key)}, Delete: deletes}}, func(commit.Write) bool { return true })
		}

		g := &remoteIndexes{ledgers: 1, copies: map[*wire.Index]*indexCopy{},
			ask: func(ctx context.Context, _ int, r *link.LeaderRequest) (*link.LeaderReply, error) {
				select {
				case f := <-leaders:
					page, _ := f.page(r.Follow, 1)
					return link.DecodeLeaderReply(page.Append(nil))
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}}

		shown := map[string][]byte{}
		defer g.Watch(&wire.Index{Grain: "k"}, func(all iter.Seq2[string, []byte]) { maps.Insert(shown, all) })()

		follow := func() map[string][]byte {
			clear(shown)
			for range 5 {
				leaders <- f
			}

			synctest.Wait()
			return shown
		}

		for _, key := range []string{"a", "b", "c", "d"} {
			write(key, false)
		}

		follow()
		write("a", true)
		require.Equal(t, map[string][]byte{"a": nil}, follow())

		write("b", true)
		for range 2 {
			time.Sleep(tuning.Get().DeletionTime)
			write("d", false)
		}

		require.Len(t, f.newest, 2)
		require.Len(t, f.log, 2)
		require.Equal(t, map[string][]byte{"b": nil}, follow(), "the feed has forgotten it")

		f = &feed{id: 3, newest: map[string]uint64{}}
		write("d", false)
		require.Equal(t, map[string][]byte{"c": nil}, follow(), "a new leader has never had it")
	})
}

func TestAListEndsOnlyAFeedThatNobodyFollows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &Leaders{LeadersConfig: LeadersConfig{MaxMessage: 1000}}
		r := &Replica{Ledger: commit.NewLedger(commit.Config{})}
		for _, pause := range []time.Duration{feedIdleTimeout - 1, feedIdleTimeout - 1, feedIdleTimeout} {
			f := r.feeds.get(r.Ledger, field{"k", 1})
			time.Sleep(pause)
			require.Equal(t, link.LeaderOK, s.list(r, (&commit.ListQuery{Kind: "k", State: 1}).Append(nil)).Status)
			require.Equal(t, pause == feedIdleTimeout, f.isStale())
		}
	})
}
