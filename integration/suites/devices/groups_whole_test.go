package devices

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// Each of these has one replica, so they are on different silos.
var shelves = []string{"a", "b", "c", "d", "e"}

// shelve counts a card by itself. Then one group puts it on all shelves, and gives it a new key.
func shelve(ctx context.Context, d *graintest.Device, card string) error {
	return errors.Join(Seats.At(d, "cards").Add(ctx, 1), d.Group(ctx, func(ctx context.Context) (err error) {
		for _, key := range append(slices.Clone(shelves), "card/"+card) {
			err = errors.Join(err, Lonely.At(d, key).Add(ctx, card))
		}
		return err
	}))
}

// shelved returns how many of those groups a device shows, and fails if one is not whole.
func shelved(ctx context.Context, t *testing.T, d *graintest.Device) int {
	t.Helper()

	synctest.Wait()
	cards := len(must(edge.Prefix(d.Node, Lonely, "card/").Keys(ctx)))
	for _, key := range shelves {
		require.Equal(t, cards, must(Lonely.At(d, key).Len(ctx)), "shelf %s", key)
	}

	require.GreaterOrEqual(t, int(must(Seats.At(d, "cards").Value(ctx)).Value()), cards, "a group shows before what its maker had seen")
	return cards
}

func TestOtherDevicesShowAnAppliedGroupWhole(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 3}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		steady := c.Device("bob")
		flaky := c.Device("carol")
		maker := c.Device("ada")

		for _, d := range []*graintest.Device{steady, flaky} {
			require.NoError(t, d.Hold(ctx, edge.Prefix(d.Node, Lonely, "card/"), Seats.At(d, "cards")))
			for _, key := range shelves {
				require.NoError(t, d.Hold(ctx, Lonely.At(d, key)))
			}
		}

		for from := range 3 {
			c.Delay(from, (from+1)%3, time.Duration(from+1)*10*time.Millisecond)
		}

		const cards = 12
		for card := range cards {
			require.NoError(t, shelve(ctx, maker, fmt.Sprint(card)))
			for moment := range 40 {
				time.Sleep(10 * time.Millisecond)
				shelved(ctx, t, steady)
				shelved(ctx, t, flaky)

				if moment == card { // each time a little later
					flaky.Disconnect()
					require.NoError(t, Clicks.At(flaky, "carol").Add(ctx, 1)) // makes all before it durable
					flaky.Restart()
					shelved(ctx, t, flaky)
					flaky.Connect()
				}
			}
		}

		deliver(ctx, t, maker)
		require.Equal(t, []int{cards, cards}, []int{shelved(ctx, t, steady), shelved(ctx, t, flaky)})

		require.NoError(t, Lonely.At(c, "a").Add(ctx, "of no group"))
		time.Sleep(time.Second)
		require.True(t, must(Lonely.At(steady, "a").Contains(ctx, "of no group")))
	})
}

func TestAGroupIsNotShownWhileAVariableCannotBeFetched(t *testing.T) {
	var down atomic.Bool
	authorize := func(_ context.Context, r grains.Reading) error {
		if r.Variable.Key() == "done" && down.Load() {
			return fmt.Errorf("the directory is down: %w", grains.ErrNotExecuted)
		}
		return nil
	}
	onSilos(t, graintest.Config{Silos: 2, AuthorizeRead: authorize}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		maker, d := c.Device("ada"), c.Device("bob")
		require.NoError(t, Notes.At(maker, "todo").Add(ctx, "a"))
		deliver(ctx, t, maker)
		require.NoError(t, d.Hold(ctx, Notes.At(d, "todo"), Notes.At(d, "done"), Lonely.At(d, "other")))
		d.Disconnect()
		require.NoError(t, errors.Join(move(ctx, maker.Node, "a", "todo", "done"), Lonely.At(maker, "other").Add(ctx, "news")))
		deliver(ctx, t, maker)

		down.Store(true)
		deliver(ctx, t, d)
		require.Equal(t, "a|", notesOf(ctx, d, "todo", "done"))
		require.Contains(t, d.Status().Waits, "the directory is down")
		require.ErrorContains(t, d.Hold(ctx, Clicks.At(d, "moves")), "a group of changes makes it wait for variable notes/done")
		require.True(t, must(Lonely.At(d, "other").Contains(ctx, "news")), "no group changes that family")

		require.NoError(t, Notes.At(d, "todo").Add(ctx, "b"))
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorContains(t, d.Flush(brief), "the directory is down")

		down.Store(false)
		require.NoError(t, errors.Join(d.CatchUp(ctx), d.Flush(ctx)))
		require.Equal(t, "b|a", notesOf(ctx, d, "todo", "done"))
	})
}

// Other silos replace a dead silo as replicas, and start with empty states.
func TestAGroupIsNotShownWhileTheOnlyReplicaOfAVariableIsDown(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 6}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		const cards = 30
		maker, d := c.Device("ada"), c.Device("bob")
		require.NoError(t, d.Hold(ctx, edge.Prefix(d.Node, Lonely, "card/"), Seats.At(d, "cards")))
		for _, key := range shelves {
			require.NoError(t, d.Hold(ctx, Lonely.At(d, key)))
		}

		d.Disconnect()
		for card := range cards {
			require.NoError(t, shelve(ctx, maker, fmt.Sprint(card)))
		}
		deliver(ctx, t, maker)
		time.Sleep(5 * time.Second)

		c.Kill(5)
		time.Sleep(time.Minute)
		d.Connect()
		for range 20 {
			time.Sleep(time.Second)
			require.Zero(t, shelved(ctx, t, d))
		}
		require.Contains(t, d.Status().Waits, "start the silos that are down")

		c.Restart(5)
		time.Sleep(time.Minute)
		require.Equal(t, cards, shelved(ctx, t, d))
	})
}

// No group changes the family of the variables that have one replica.
func TestAGroupIsNotShownWhileTheOnlyReplicaOfAnEarlierChangeIsDown(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 6}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		const keys = 30
		maker, d := c.Device("ada"), c.Device("bob")
		require.NoError(t, Notes.At(maker, "todo").Add(ctx, "a"))
		deliver(ctx, t, maker)
		require.NoError(t, d.Hold(ctx, Notes.At(d, "todo"), Notes.At(d, "done")))
		for key := range keys {
			require.NoError(t, d.Hold(ctx, Lonely.At(d, fmt.Sprint(key))))
		}

		d.Disconnect()
		for key := range keys {
			require.NoError(t, Lonely.At(maker, fmt.Sprint(key)).Add(ctx, "before the group"))
		}
		require.NoError(t, move(ctx, maker.Node, "a", "todo", "done"))
		deliver(ctx, t, maker)
		time.Sleep(5 * time.Second)

		c.Kill(5)
		time.Sleep(time.Minute)
		d.Connect()
		time.Sleep(20 * time.Second)
		require.Equal(t, "a|", notesOf(ctx, d, "todo", "done"))

		c.Restart(5)
		time.Sleep(time.Minute)
		require.Equal(t, "|a", notesOf(ctx, d, "todo", "done"))
		for key := range keys {
			require.Equal(t, 1, must(Lonely.At(d, fmt.Sprint(key)).Len(ctx)))
		}
	})
}

func TestOnlyWhatGroupsChangeWaitsForAMajority(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 3}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d, maker := c.Device("bob"), c.Device("ada")
		require.NoError(t, d.Hold(ctx, edge.Prefix(d.Node, Notes, "list/"), Shouts.At(d, "all")))
		require.NoError(t, errors.Join(Notes.At(maker, "list/todo").Add(ctx, "a", "b"), move(ctx, maker.Node, "a", "list/todo", "list/done")))
		deliver(ctx, t, maker)
		lists := func() string { return notesOf(ctx, d, "list/todo", "list/done") }

		c.Partition(0)
		c.Partition(1)
		time.Sleep(5 * time.Second)
		require.NoError(t, errors.Join(Notes.At(c.Silo(0), "list/todo").Add(ctx, "c"), Shouts.At(c.Silo(0), "all").Add(ctx, "news")))
		require.NoError(t, move(ctx, maker.Node, "b", "list/todo", "list/later"))
		time.Sleep(10 * time.Second)
		require.Equal(t, "b|a", lists())
		require.Contains(t, d.Status().Waits, "requires a majority")
		require.True(t, must(Shouts.At(d, "all").Contains(ctx, "news")))
		require.NoError(t, d.Hold(ctx, Shouts.At(d, "more")))

		c.Heal()
		c.Settle()
		deliver(ctx, t, maker)
		require.NoError(t, d.CatchUp(ctx))
		require.Equal(t, "c|a", lists())
		require.Equal(t, []string{"list/done", "list/later", "list/todo"}, must(edge.Prefix(d.Node, Notes, "list/").Keys(ctx)))
		require.Empty(t, d.Status().Waits)
	})
}

// The restored ledger begins with a snapshot, at an earlier cut than that of one device.
func TestGroupsArriveAfterARestore(t *testing.T) {
	t.Parallel()

	s := newSite(t)
	s.run("data", 1)
	ctx, maker, away := s.ctx, s.device(), s.device()
	finish := func(note string) {
		maker.note(note)
		require.NoError(t, errors.Join(move(ctx, maker.Node, note, "ada", "done"), maker.Flush(ctx)))
	}

	finish("a")
	require.NoError(t, errors.Join(away.Hold(ctx, Notes.At(away, "done")), away.Close()))
	finish("b")
	dir := filepath.Join(s.root, "backup")
	operator := must(cluster.Operate(ctx, cluster.Config{Silos: address(0), Listen: "operator:1", Network: s.network.Messages, Logger: quiet}, ""))
	must(operator.Backup(ctx, dir, cluster.BackupOptions{}))
	require.NoError(t, operator.Close())

	finish("c")
	require.NoError(t, maker.Close())
	s.stop()
	must(cluster.RestoreBackup(dir, s.dir("restored", 0)))
	s.run("restored", 1)

	away.requireEarlier()
	require.NoError(t, errors.Join(away.HandBack(ctx), away.CatchUp(ctx)))
	require.Equal(t, "|a b", notesOf(ctx, away, "ada", "done"))

	maker.requireEarlier()
	require.NoError(t, errors.Join(maker.HandBack(ctx), maker.Flush(ctx), maker.CatchUp(ctx)))
	finish("d")
	s.shows(Notes.At(away, "done"), "a", "b", "c", "d")
	require.Equal(t, "|a b c d", notesOf(ctx, away, "ada", "done"))
}
