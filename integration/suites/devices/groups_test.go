package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	allow "github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// onSilos runs a test on silos under simulated time.
func onSilos(t *testing.T, config graintest.Config, test func(*testing.T, context.Context, *graintest.Cluster)) {
	simulated(t, func(t *testing.T) {
		config.Grains = append(config.Grains, Shared()...)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		test(t, ctx, graintest.StartWith(t, config))
	})
}

// notesOf returns the notes of some keys, with a bar between two keys.
func notesOf(ctx context.Context, p variable.Place, keys ...string) string {
	var all []string
	for _, key := range keys {
		all = append(all, strings.Join(slices.Sorted(must(Notes.At(p, key).All(ctx))), " "))
	}
	return strings.Join(all, "|")
}

// move moves a note from one key to another, and counts that.
func move(ctx context.Context, n *edge.Node, note, from, to string) error {
	return n.Group(ctx, func(ctx context.Context) error {
		return errors.Join(Notes.At(n, from).Remove(ctx, note), Clicks.At(n, "moves").Add(ctx, 1), Notes.At(n, to).Add(ctx, note))
	})
}

// deliver has a device push its changes, and lets them reach all replicas and devices.
func deliver(ctx context.Context, t *testing.T, d *graintest.Device) {
	t.Helper()
	d.Connect()
	require.NoError(t, d.Flush(ctx))
	time.Sleep(time.Second)
}

func TestAGroupIsAppliedOrRefusedAsOne(t *testing.T) {
	var open atomic.Bool
	authorize := func(_ context.Context, c grains.Call) error {
		if c.Variable.Key() == "done" && !open.Load() {
			return errors.New("it is not reviewed")
		}
		return nil
	}
	onSilos(t, graintest.Config{Silos: 3, Ledgers: 2, Authorize: authorize}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.Device("ada")
		lists := []string{"todo", "doing", "done"}
		require.NoError(t, d.Hold(ctx, Notes.At(d, "todo"), Notes.At(d, "doing"), Notes.At(d, "done")))
		d.Disconnect()
		require.NoError(t, Notes.At(d, "todo").Add(ctx, "a", "b"))
		require.NoError(t, errors.Join(move(ctx, d.Node, "a", "todo", "doing"), move(ctx, d.Node, "a", "doing", "done")))
		require.NoError(t, errors.Join(Notes.At(d, "done").Add(ctx, "single"), move(ctx, d.Node, "b", "todo", "doing")))
		d.Restart()
		require.Equal(t, "|b|a single", notesOf(ctx, d, lists...))

		deliver(ctx, t, d)
		require.Equal(t, "|a b|", notesOf(ctx, d, lists...))
		require.Equal(t, "|a b|", notesOf(ctx, c, lists...))
		requireClicks(t, c, "moves", 2)
		refused := d.Refused()
		require.Len(t, refused, 4)
		require.Equal(t, "it is not reviewed", refused[3].Reason)
		for _, r := range refused[:3] {
			require.ErrorIs(t, r, grains.ErrDenied)
			require.Equal(t, "it is not reviewed", r.Reason)
			require.Equal(t, r.Reason, grains.DenialReason(r))
			require.ErrorContains(t, r, r.Reason)
			require.Equal(t, 1, strings.Count(r.Error(), "notes/done"), r.Error())
			require.True(t, r.Group != 0 && r.Group == refused[0].Group && refused[3].Group == 0)
		}

		open.Store(true)
		d.Release(Notes.At(d, "doing")) // Redo fetches it
		require.NoError(t, d.Redo(ctx, refused[1], refused[2]))
		require.Len(t, d.Refused(), 1)
		d.LoseAnswers()
		time.Sleep(time.Second)
		deliver(ctx, t, d)
		require.Equal(t, "|b|a", notesOf(ctx, c, lists...))
		requireClicks(t, c, "moves", 3)

		// A replica refuses the amount.
		require.NoError(t, d.Group(ctx, func(ctx context.Context) error {
			return errors.Join(Notes.At(d, "todo").Add(ctx, "rich"), Clicks.At(d, "moves").Add(ctx, 1<<60))
		}))
		deliver(ctx, t, d)
		require.Empty(t, notesOf(ctx, c, "todo"))
		require.Len(t, d.Refused(), 3)
		d.Dismiss(d.Refused()[2])
		require.Len(t, d.Refused(), 1)
	})
}

func TestAGroupKeepsItsPlaceAmongChangesThatWait(t *testing.T) {
	var down atomic.Value
	authorize := func(_ context.Context, c grains.Call) error {
		if c.Variable.Key() == down.Load() {
			return fmt.Errorf("the directory is down: %w", grains.ErrNotExecuted)
		}
		return nil
	}

	onSilos(t, graintest.Config{Silos: 2, Authorize: authorize}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.Device("ada")
		add := func(ctx context.Context, key string) error { return Notes.At(d, key).Add(ctx, key) }
		down.Store("a")
		require.NoError(t, errors.Join(add(ctx, "a"), add(ctx, "b")))
		require.NoError(t, d.Group(ctx, func(ctx context.Context) error { return errors.Join(add(ctx, "c"), add(ctx, "d")) }))
		require.NoError(t, add(ctx, "e"))

		for _, step := range [][2]string{{"a", "|b|||"}, {"d", "a|b|||"}, {"e", "a|b|c|d|"}, {"", "a|b|c|d|e"}} {
			down.Store(step[0])
			time.Sleep(3 * time.Second)
			require.Equal(t, step[1], notesOf(ctx, c, "a", "b", "c", "d", "e"))

			for _, p := range d.Pending() {
				require.Contains(t, p.Waits, "the directory is down")
			}
		}
	})
}

// The Title of a board is its owner, who alone reads and changes its notes.
func TestRulesSeeTheEarlierChangesOfAGroup(t *testing.T) {
	owner := func(ctx context.Context, r allow.Request[string]) (bool, error) {
		board, _, _ := strings.Cut(r.Key, "/")
		name, _, err := Title.At(r, board).Value(ctx)
		return name == r.Principal, err
	}

	polite := func(_ context.Context, _ allow.Request[string], note string) (bool, error) {
		return note != "rude", nil
	}
	book := []allow.Rule{
		allow.Write(Title, allow.SignedIn), allow.Admin(allow.ByPort),
		allow.Read(Notes, owner), allow.Prefix(Notes, owner), allow.Add(Notes, owner, polite), allow.Remove(Notes, owner),
	}

	onSilos(t, graintest.Config{Silos: 4, Rules: book}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.Device("ada")
		found := func(board, key, last string) {
			notes := Notes.At(d, key)
			require.NoError(t, d.Group(ctx, func(ctx context.Context) error {
				return errors.Join(Title.At(d, board).Set(ctx, "ada"), notes.Add(ctx, "draft", "old"), notes.Remove(ctx, "draft"), notes.Add(ctx, last))
			}))
			require.NoError(t, errors.Join(notes.Remove(ctx, "old"), notes.Add(ctx, "after")))
			require.Equal(t, "after "+last, notesOf(ctx, d, key))
		}

		require.NoError(t, d.Create(ctx, Notes.At(d, "online")))
		require.NoError(t, d.CatchUp(ctx), "the silo has refused to send it")
		found("online", "online", "first")

		d.Disconnect()
		cards := edge.Prefix(d.Node, Notes, "board/")
		require.NoError(t, d.Create(ctx, cards, Notes.At(d, "bad")))
		found("board", "board/1", "first")
		found("bad", "bad", "rude")
		deliver(ctx, t, d)
		require.Equal(t, "after first|after first|", notesOf(ctx, c, "online", "board/1", "bad"))
		require.Len(t, d.Refused(), 6)

		_, err := Notes.At(d, "bad").All(ctx)
		require.ErrorIs(t, err, grains.ErrDenied)

		require.NoError(t, errors.Join(Notes.At(c, "online").Add(ctx, "news"), Notes.At(c, "board/2").Add(ctx, "news")))
		time.Sleep(time.Second)
		d.Disconnect()
		require.Equal(t, "after first news|after first|news", notesOf(ctx, d, "online", "board/1", "board/2"))
	})
}

func TestAGroupThatFailsChangesNothing(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 1}, func(t *testing.T, outside context.Context, c *graintest.Cluster) {
		d := c.Device("ada")
		own := errors.New("the user has cancelled")
		notes := Notes.At(d, "ada")
		online := must(d.Online(outside))
		nothing := func(context.Context) error { return nil }

		clicks := func(ctx context.Context, n int) (err error) {
			for range n {
				err = Clicks.At(d, "ada").Add(ctx, 1)
			}
			return err
		}

		var inside context.Context
		for i, failure := range []struct {
			is error
			do func() error
		}{
			{own, func() error { return own }},
			{own, func() error {
				_ = d.Group(inside, func(context.Context) error { return own })
				return nil
			}},
			{grains.ErrTooLarge, func() error {
				_ = clicks(inside, 256)
				return nil
			}},
			{grains.ErrTooLarge, func() error { return notes.Add(inside, strings.Repeat("x", 256<<10)) }},
			{txn.ErrUnsupported, func() error { return Stock.On(d).Take(inside, 1) }},
			{txn.ErrUnsupported, func() error { return notes.Add(variable.WithLevel(inside, variable.All), "sure") }},
			{txn.ErrUnsupported, func() error { return txn.Atomic(inside, online, nothing) }},
		} {
			err := d.Group(outside, func(ctx context.Context) error {
				require.NoError(t, notes.Add(ctx, "first"))
				require.Equal(t, [2]string{"first", ""}, [2]string{notesOf(ctx, d, "ada"), notesOf(outside, d, "ada")})
				inside = ctx
				return failure.do()
			})
			require.ErrorIs(t, err, failure.is, i)
		}

		require.ErrorIs(t, notes.Add(inside, "late"), grains.ErrNotExecuted)
		require.ErrorIs(t, txn.Atomic(outside, online, func(ctx context.Context) error { return d.Group(ctx, nothing) }), txn.ErrUnsupported)

		d.Disconnect()
		for range 3 { // more than fit in one push
			require.NoError(t, d.Group(outside, func(ctx context.Context) error { return clicks(ctx, 256) }))
		}

		deliver(outside, t, d)
		require.Empty(t, notesOf(outside, c, "ada"))
		requireClicks(t, c, "ada", 3*256)
	})
}

func TestAGroupOverTheQuotaWaits(t *testing.T) {
	withQuota(t, 1, silo.Quota{Stored: 500}, func(t *testing.T, c *graintest.Cluster, q *silo.Quota) { // one receipt fits
		d := c.Device("bob")
		ctx := t.Context()
		require.NoError(t, d.Group(ctx, func(ctx context.Context) error {
			return errors.Join(Clicks.At(d, "a").Add(ctx, 1), Clicks.At(d, "b").Add(ctx, 1))
		}))
		requireClicks(t, c, "a", 0)
		require.Contains(t, d.Status().Waits, "quota (Stored)")

		q.Stored = 0
		d.Restart()
		deliver(ctx, t, d)
		requireClicks(t, c, "a", 1)
	})
}

func TestAGroupEndsWithOneOfItsVariables(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 1}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		newer := append(Shared(), cardsKind())
		d := c.DeviceWith("ada", edge.Config{Grains: newer})
		require.NoError(t, d.Group(ctx, func(ctx context.Context) error {
			return errors.Join(Clicks.At(d, "a").Add(ctx, 1), cards.At(d, card{"b", 1}).Add(ctx, "x"))
		}))
		requireClicks(t, c, "a", 0)
		require.Contains(t, d.Status().Waits, "does not have variable cards")

		d.Upgrade(Shared())
		deliver(ctx, t, d)
		requireClicks(t, c, "a", 0)
		require.Len(t, d.Refused(), 2)
		require.ErrorIs(t, d.Refused()[0], edge.ErrDropped)
	})
}

func TestAPeerShowsAndHandsInAGroupWithANewKey(t *testing.T) {
	t.Parallel()

	f := start(t, 2, silo.Config{})
	laptop := f.phone("ada", func(c *edge.Config, _ *radio) { c.Listen = "127.0.0.1:0" })
	tablet := f.phone("ada", func(c *edge.Config, _ *radio) {
		c.Peers = []string{laptop.Addr()}
		c.Sync = f.urls[1]
	})

	for _, p := range []*phone{laptop, tablet} {
		require.NoError(t, p.Hold(f.ctx, edge.Prefix(p.Node, Notes, "b/")))
		p.until(func(s edge.Status) bool { return s.Peers == 1 })
		p.leave()
	}

	awaitKeys := func(p *phone, want ...string) {
		for keys, err := range edge.Prefix(p.Node, Notes, "b/").Watch(f.ctx) {
			require.NoError(t, err)
			require.NotEqual(t, []string{"b/done", "b/todo"}, keys)
			if slices.Equal(keys, want) {
				return
			}
		}
	}

	require.NoError(t, errors.Join(Notes.At(laptop, "b/todo").Add(f.ctx, "a"), move(f.ctx, laptop.Node, "a", "b/todo", "b/done")))
	awaitKeys(tablet, "b/done")
	tablet.back()
	f.shows(Notes.At(f.silos[0], "b/done"), "a")
	require.NoError(t, Notes.At(f.silos[0], "b/new").Add(f.ctx, "passed on"))
	awaitKeys(laptop, "b/done", "b/new")
	laptop.back()
	f.counts(Clicks.At(laptop, "moves"), 1)
}
