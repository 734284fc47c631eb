package devices

import (
	"context"
	"fmt"
	"iter"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

func TestOfflineAndBack(t *testing.T) {
	t.Parallel()
	f := start(t, 3, silo.Config{})
	ctx := f.ctx
	s := f.silos[1]
	require.NoError(t, Notes.At(s, "ada").Add(ctx, "old", "stale"))
	p := f.phone("ada")
	require.NoError(t, p.Hold(ctx, Notes.At(p, "ada"), Clicks.At(p, "ada")))
	f.shows(Notes.At(p, "ada"), "old", "stale")

	p.leave()
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "new", "brief"))
	require.NoError(t, Notes.At(p, "ada").Remove(ctx, "stale"))
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 5))
	require.NoError(t, Notes.At(s, "ada").Add(ctx, "meanwhile"))
	p.restart()
	require.NoError(t, Notes.At(p, "ada").Remove(ctx, "brief"), "what an earlier opening has added")
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, -2))
	require.Equal(t, []string{"new", "old"}, f.now(Notes.At(p, "ada")))
	require.EqualValues(t, 3, must(Clicks.At(p, "ada").Value(ctx)))
	require.Equal(t, []edge.Pending{{Variable: Clicks.At(p, "ada").ID(), Own: 2}, {Variable: Notes.At(p, "ada").ID(), Own: 3}}, p.Pending())

	p.back()
	require.Empty(t, p.Pending())
	require.Empty(t, p.Refused())
	for _, at := range []variable.Place{p, f.silos[0], f.silos[1], f.silos[2]} {
		f.shows(Notes.At(at, "ada"), "new", "old", "meanwhile")
		f.counts(Clicks.At(at, "ada"), 3)
	}
}

func TestLostAnswersAndCopiedDirectories(t *testing.T) {
	t.Parallel()
	f := start(t, 3, silo.Config{})
	ctx := f.ctx
	p := f.phone("ada", offline)
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1), "a counter need not be held for that")
	require.NoError(t, p.Close())
	backup := t.TempDir()
	require.NoError(t, os.CopyFS(backup, os.DirFS(p.config.Dir)))

	p.deaf.Store(true)
	p.off.Store(false)
	p.open()
	f.counts(Clicks.At(f.silos[2], "ada"), 1)
	require.Eventually(t, func() bool { return p.lost.Load() > 0 }, patience, tick)
	require.Equal(t, 1, p.Status().Pending, "its answer was lost")
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 10))
	p.back()

	restored := f.phone("ada", offline, func(c *edge.Config, _ *radio) { c.Dir, c.Sync = backup, f.urls[1] })
	require.NoError(t, Clicks.At(restored, "ada").Add(ctx, 100))
	restored.back()
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1000))
	for _, at := range []variable.Place{p, restored, f.silos[0]} {
		f.counts(Clicks.At(at, "ada"), 1111)
	}
	require.Empty(t, slices.Concat(p.Refused(), restored.Refused()))
}

// With more silos than replicas, a device's silo passes on what a replica tells it, also when that is replaced.
func TestASiloThatIsNoReplica(t *testing.T) {
	t.Parallel()

	f := start(t, 5, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	var keys []string
	for i := range 20 {
		keys = append(keys, fmt.Sprint(i))
		require.NoError(t, Lonely.At(f.silos[i%5], keys[i]).Add(ctx, "first"))
		require.NoError(t, p.Hold(ctx, Lonely.At(p, keys[i]), Notes.At(p, keys[i])))
	}

	large := make([]string, 30_000)
	for i := range large {
		large[i] = fmt.Sprintf("an element with the number %d", i)
	}

	for part := range slices.Chunk(large, 10_000) {
		for _, key := range []string{"large", "larger", "largest"} {
			require.NoError(t, Lonely.At(f.silos[1], key).Add(ctx, part...))
		}
	}

	for _, key := range []string{"large", "larger", "largest"} {
		require.Equal(t, len(large), must(Lonely.At(p, key).Len(ctx)))
	}

	for _, key := range keys {
		require.NoError(t, Lonely.At(f.silos[3], key).Add(ctx, "second"))
		require.NoError(t, Lonely.At(p, key).Remove(ctx, "first"))
	}

	for _, key := range keys {
		f.shows(Lonely.At(p, key), "second")
		f.shows(Lonely.At(f.silos[2], key), "second")
	}

	f.network.Kill(address(4))
	for _, key := range keys {
		require.Eventually(t, func() bool { return Notes.At(f.silos[1], key).Add(ctx, "after") == nil }, patience, tick)
	}

	for _, key := range keys {
		f.shows(Notes.At(p, key), "after")
	}
}

// Without a majority, changes wait on the device, which still hears of what others write.
func TestWithoutAMajority(t *testing.T) {
	t.Parallel()

	f := start(t, 3, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	require.NoError(t, p.Hold(ctx, Clicks.At(p, "ada"), Notes.At(p, "ada")))
	f.network.Cut(address(0), address(1))
	f.network.Cut(address(0), address(2))
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1))
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "heard"))

	f.shows(Notes.At(p, "ada"), "heard")
	require.Eventually(t, func() bool { return p.Pending()[0].Waits != "" }, patience, tick)
	f.network.Heal(address(0), address(1))
	f.network.Heal(address(0), address(2))
	require.NoError(t, p.Flush(ctx))
	f.counts(Clicks.At(f.silos[1], "ada"), 1)
	f.counts(Clicks.At(p, "ada"), 1)
}

func TestAClockThatIsAheadDoesNotWinTheFuture(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	ctx := f.ctx
	ahead := f.phone("ada", offline, func(c *edge.Config, _ *radio) { c.Now = func() time.Time { return time.Now().AddDate(30, 0, 0) } })
	require.NoError(t, Title.At(ahead, "ada").Set(ctx, "z first"))
	require.NoError(t, Title.At(ahead, "ada").Set(ctx, "a second"))
	ahead.back()

	require.NoError(t, Title.At(ahead, "ada").Read(ctx, func(r *crdt.Register[string]) {
		title, _ := r.Get()
		assert.Equal(t, "a second", title)
		assert.WithinRange(t, time.Unix(0, r.Timestamp()), time.Now().Add(-patience), time.Now().Add(time.Second))
	}))

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.NoError(t, Title.At(f.silos[0], "ada").Set(ctx, "a later one"))
		title, _, err := Title.At(ahead, "ada").Value(ctx)
		require.NoError(t, err)
		require.Equal(t, "a later one", title)
	}, patience, 100*time.Millisecond)

	require.NoError(t, Title.At(ahead, "bob").Set(ctx, "with the silo's time"))
	require.NoError(t, ahead.Flush(ctx))
	require.NoError(t, Title.At(ahead, "bob").Read(ctx, func(r *crdt.Register[string]) {
		assert.WithinRange(t, time.Unix(0, r.Timestamp()), time.Now().Add(-patience), time.Now())
	}))
}

// A watcher sees each change once, whatever name it has, and sees a refused one leave.
func TestWatch(t *testing.T) {
	t.Parallel()

	var rules rules
	f := start(t, 1, silo.Config{Authorize: rules.write})
	ctx, p := f.ctx, f.phone("ada")
	next, stop := iter.Pull2(Notes.At(p, "ada").Watch(ctx, nil))
	defer stop()

	sees := func(added, removed []string) {
		t.Helper()
		c, err, _ := next()
		require.NoError(t, err)
		require.ElementsMatch(t, added, c.Added)
		require.ElementsMatch(t, removed, c.Removed)
	}

	sees(nil, nil)
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "one"))
	require.NoError(t, p.Flush(ctx))
	sees([]string{"one"}, nil)
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "two"))
	sees([]string{"two"}, nil)
	p.leave()
	rules.set(grains.ErrDenied)
	require.NoError(t, Notes.At(p, "ada").Change(ctx, []string{"three"}, []string{"one"}))

	sees([]string{"three"}, []string{"one"})
	p.back()
	sees([]string{"one"}, []string{"three"})
	rules.set(nil)

	counted, stopCounting := iter.Pull2(Clicks.At(p, "ada").Watch(ctx, nil))
	defer stopCounting()

	for want := range int64(4) {
		n, err, _ := counted()
		require.NoError(t, err)
		require.Equal(t, want, n)
		require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1))
		require.NoError(t, p.Flush(ctx))
	}

	ended := make(chan error)
	go func() {
		_, err, _ := next()
		ended <- err
	}()

	require.NoError(t, p.Close())
	require.ErrorIs(t, <-ended, edge.ErrClosed)
}

func TestViewsAndProcesses(t *testing.T) {
	t.Parallel()
	f := start(t, 3, silo.Config{})
	ctx := f.ctx
	s := f.silos[1]
	require.NoError(t, Prices.On(s).Add(ctx, 5, 50))
	require.NoError(t, Notes.At(s, "ada").Add(ctx, "tea"))
	require.NoError(t, Notes.At(s, "bob").Add(ctx, "tea"))
	require.NoError(t, Shouts.At(s, "ada").Add(ctx, "not the process's"))
	p := f.phone("ada", func(c *edge.Config, _ *radio) { c.Grains = append(c.Grains, Shout.Kind()) })
	require.NoError(t, p.Hold(ctx, Prices.On(p), Notes.At(p, "ada"), Shouts.At(p, "ada"), dataflow.On(p, Popular)))
	f.shows(Shouts.At(p, "ada"), "TEA", "not the process's")
	tea := func(n int64) func() bool {
		return func() bool {
			return must(dataflow.On(p, Popular).Contains(ctx, flow.Entry[string, int64]{Key: "tea", Value: n}))
		}
	}
	require.Eventually(t, tea(2), patience, tick)
	require.Eventually(t, func() bool { return len(p.Held()) == 4 }, patience, tick, "the process's record comes too")

	p.leave()
	p.restart()
	require.NoError(t, Prices.On(p).Add(ctx, 7))
	require.Equal(t, []int64{5, 7}, slices.Sorted(must(dataflow.On(p, Cheap).All(ctx))), "it is computed here")
	require.NoError(t, Notes.At(p, "ada").Change(ctx, []string{"milk"}, []string{"tea"}))
	f.shows(Shouts.At(p, "ada"), "MILK", "not the process's")
	require.True(t, tea(2)(), "the last copy")
	require.Equal(t, 2, p.Status().Pending, "what the process writes stays here")
	require.NoError(t, Shouts.At(p, "ada").Remove(ctx, "MILK"), "it observes what the process has written here")

	p.back()
	require.Empty(t, p.Refused())
	require.Eventually(t, tea(1), patience, tick)
	f.shows(Shouts.At(s, "ada"), "MILK", "not the process's")
	f.shows(Shouts.At(p, "ada"), "MILK", "not the process's")
}

func TestGrainsAndBlocksRequireASession(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	_, isCaller := any(p.Node).(grains.Caller)
	require.False(t, isCaller, "a call on a node must not compile")

	c, err := p.Online(ctx)
	require.NoError(t, err)
	require.NoError(t, GetClerk(c, "ada").Note(ctx, "called"))
	require.NoError(t, Notes.At(c, "ada").Add(ctx, "pending"))

	require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
		if err := Notes.At(c, "ada").Remove(ctx, "pending"); err != nil {
			return err
		}
		return GetClerk(c, "ada").Note(ctx, "in a block")
	}))

	f.shows(Notes.At(p, "ada"), "called", "in a block")
	require.Equal(t, []string{"ada"}, keys(t, Notes.Keys(ctx, p)))

	p.leave()
	_, err = p.Online(ctx)
	require.ErrorIs(t, err, edge.ErrOffline)
	require.ErrorIs(t, GetClerk(c, "ada").Note(ctx, "lost"), edge.ErrOffline)

	p.back()
	require.NoError(t, GetClerk(c, "ada").Note(ctx, "again"))
}

func keys(t *testing.T, all iter.Seq2[string, error]) (keys []string) {
	for k, err := range all {
		require.NoError(t, err)
		keys = append(keys, k)
	}
	return keys
}

func TestChangesThatRequireTheSilos(t *testing.T) {
	t.Parallel()
	f := start(t, 1, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	visit := func(c *crdt.ResetCounter, as *crdt.Minter) (*crdt.ResetCounter, error) {
		return c.Add(as.Actor, 3), nil
	}
	reset := func(c *crdt.ResetCounter, _ *crdt.Minter) (*crdt.ResetCounter, error) { return c.Reset(), nil }
	require.NoError(t, Stock.On(f.silos[0]).Add(ctx, 2))
	require.NoError(t, p.Hold(ctx, Stock.On(p), Visits.At(p, "ada")))

	p.leave()
	require.NoError(t, Stock.On(p).Add(ctx, 5))
	require.NoError(t, Visits.At(p, "ada").Mutate(ctx, visit))
	require.ErrorIs(t, Stock.On(p).Take(ctx, 1), edge.ErrOffline)
	require.ErrorIs(t, Visits.At(p, "ada").Mutate(ctx, reset), edge.ErrOffline)
	require.ErrorIs(t, Clicks.At(p, "ada").Add(variable.WithLevel(ctx, variable.Majority), 1), edge.ErrOffline)

	p.off.Store(false)
	require.NoError(t, Visits.At(p, "ada").Mutate(ctx, reset), "it has observed a change that was still on its way")
	require.Zero(t, must(Visits.At(p, "ada").Value(ctx)).Value())
	require.NoError(t, Stock.On(p).Take(ctx, 2), "the replica's rights")
	require.NoError(t, Stock.On(p).Take(ctx, 4), "the rights that the device has added")
	require.ErrorAs(t, Stock.On(p).Take(ctx, 2), new(*crdt.NoRights))
	require.EqualValues(t, 1, must(Stock.On(p).Count(ctx)))
}

func TestAReadWithALevelShowsTheDevicesWrites(t *testing.T) {
	t.Parallel()

	f := start(t, 3, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	for i := range int64(20) {
		require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1))
		require.Equal(t, i+1, must(Clicks.At(p, "ada").Value(variable.WithLevel(ctx, variable.Majority))))
		require.Equal(t, i+1, must(Clicks.At(f.silos[0], "ada").Value(ctx)))
	}
}

func TestManyWritersAtOnce(t *testing.T) {
	t.Parallel()

	f := start(t, 3, silo.Config{})
	ctx := f.ctx
	phones := []*phone{f.phone("ada"), f.phone("bob", func(c *edge.Config, _ *radio) { c.Sync = f.urls[2] })}
	var writers sync.WaitGroup
	for w := range 8 {
		p := phones[w%2]
		writers.Go(func() {
			for i, last := 0, int64(0); i < 100; i++ {
				assert.NoError(t, Notes.At(p, "all").Change(ctx, []string{fmt.Sprint(w, " ", i)}, []string{fmt.Sprint(w, " ", i-1)}))
				assert.NoError(t, Clicks.At(p, "all").Add(ctx, 1))
				n := must(Clicks.At(p, "all").Value(ctx))
				assert.True(t, n > last && n <= 800, "%d after %d", n, last)

				last = n
				if w < 2 && i%20 == 10 {
					p.cut()
					p.off.Store(false)
				}
			}
		})
	}

	writers.Wait()
	for _, at := range []variable.Place{phones[0], phones[1], f.silos[1]} {
		f.counts(Clicks.At(at, "all"), 800)
		f.shows(Notes.At(at, "all"), "0 99", "1 99", "2 99", "3 99", "4 99", "5 99", "6 99", "7 99")
	}
}

// Whichever device of a user is online first pushes the changes of all of them.
func TestPeers(t *testing.T) {
	t.Parallel()
	f := start(t, 1, silo.Config{})
	ctx := f.ctx
	laptop := f.phone("ada", func(c *edge.Config, _ *radio) { c.Listen = "127.0.0.1:0" })
	dials := func(c *edge.Config, _ *radio) { c.Peers = []string{laptop.Addr()} }
	tablet := f.phone("ada", dials)
	stranger := f.phone("bob", dials)
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "old"))
	require.NoError(t, laptop.Hold(ctx, Notes.At(laptop, "ada"), Clicks.At(laptop, "ada")))
	require.NoError(t, stranger.Hold(ctx, Notes.At(stranger, "ada")))
	tablet.until(func(s edge.Status) bool { return s.Peers == 1 })
	for _, p := range []*phone{laptop, tablet, stranger} {
		p.leave()
	}
	tablet.restart() // with its ticket
	tablet.until(func(s edge.Status) bool { return s.Peers == 1 })

	require.NoError(t, Notes.At(laptop, "ada").Add(ctx, "a", "b"))
	require.NoError(t, Clicks.At(laptop, "ada").Add(ctx, 1))
	f.shows(Notes.At(tablet, "ada"), "old", "a", "b") // it has never had that from a silo
	require.NoError(t, Notes.At(tablet, "ada").Remove(ctx, "a", "old"))
	f.counts(Clicks.At(tablet, "ada"), 1)
	require.NoError(t, Clicks.At(tablet, "ada").Add(ctx, 2))
	f.shows(Notes.At(laptop, "ada"), "b")
	f.counts(Clicks.At(laptop, "ada"), 3)

	tablet.back()
	f.shows(Notes.At(f.silos[0], "ada"), "b")
	f.counts(Clicks.At(f.silos[0], "ada"), 3)
	laptop.until(func(s edge.Status) bool { return s.Pending == 0 })
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "passed on"))
	f.shows(Notes.At(laptop, "ada"), "b", "passed on")
	f.counts(Clicks.At(laptop, "ada"), 3)
	require.Equal(t, []string{"old"}, f.now(Notes.At(stranger, "ada")))
	require.Zero(t, stranger.Status().Peers)
}

// Four peers make trees while they are offline. The trees carry on when one of them has gone.
func TestFourPeersWithoutASilo(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	var all []*phone
	var addrs []string
	for range 4 {
		p := f.phone("ada", func(c *edge.Config, _ *radio) {
			c.Listen = "127.0.0.1:0"
			c.Peers = addrs
		})
		require.NoError(t, p.Hold(f.ctx, Clicks.At(p, "ada")))
		all, addrs = append(all, p), append(addrs, p.Addr())
	}

	for _, p := range all {
		p.until(func(s edge.Status) bool { return s.Peers == 3 })
		p.leave()
	}

	var clicks int64
	click := func() {
		for _, p := range all {
			require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))
			clicks++
		}

		for _, p := range all {
			f.counts(Clicks.At(p, "ada"), clicks)
		}
	}

	for begun := time.Now(); time.Since(begun) < time.Second; {
		click()
	}

	require.NoError(t, all[3].Close())
	all = all[:3]
	click()
	all[0].back()
	f.counts(Clicks.At(f.silos[0], "ada"), clicks)
}
