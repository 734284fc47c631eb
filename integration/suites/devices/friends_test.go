package devices

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func withFriends(c *edge.Config, _ *radio) { c.Friends = friends.Enable(friends.Config{}) }

func TestFriendsOverTheNetwork(t *testing.T) {
	t.Parallel()

	var authors sync.Map
	f := start(t, 3, silo.Config{
		Friends: &silo.Friends{}, Secret: "a secret of some length",
		AuthorizeRead: func(_ context.Context, r grains.Reading) error {
			if r.Principal == "carol" && r.Variable.Key() == "us" {
				return errors.New("not for you")
			}
			return nil
		},
		Authorize: func(ctx context.Context, c grains.Call) error {
			added, _, _ := variable.Elements[string](ctx) // a counter has none
			for _, note := range added {
				authors.Store(note, c.Principal)
			}
			return nil
		},
	})

	ctx := f.ctx
	bob := f.phone("bob", withFriends, func(c *edge.Config, _ *radio) { c.Listen, c.Sync = "127.0.0.1:0", f.urls[1] })
	toBob := func(c *edge.Config, _ *radio) { c.Peers = []string{bob.Addr()} }
	alice := f.phone("alice", withFriends, toBob)
	laptop := f.phone("bob", withFriends, toBob)
	carol := f.phone("carol", withFriends, toBob)

	for _, p := range []*phone{alice, bob, laptop} {
		require.NoError(t, p.Share(ctx, Notes.At(p, "us"), Clicks.At(p, "us")))
	}

	require.ErrorIs(t, carol.Share(ctx, Notes.At(carol, "us")), grains.ErrDenied)
	bob.until(func(s edge.Status) bool { return s.Peers == 3 })
	require.Equal(t, []string{"alice", "carol"}, bob.Friends())

	for _, p := range []*phone{alice, bob, laptop, carol} {
		p.leave()
	}

	alice.restart()
	require.NoError(t, errors.Join(Notes.At(alice, "us").Add(ctx, "wine", "ants"),
		Notes.At(alice, "diary").Add(ctx, "secret"), Clicks.At(alice, "us").Add(ctx, 5)))
	f.shows(Notes.At(laptop, "us"), "wine", "ants")
	require.NoError(t, Notes.At(laptop, "us").Change(ctx, []string{"bread"}, []string{"ants"}))
	f.shows(Notes.At(alice, "us"), "wine", "bread")
	f.counts(Clicks.At(bob, "us"), 5)
	require.Zero(t, carol.Status().Pending)

	bob.back()
	f.shows(Notes.At(f.silos[2], "us"), "wine", "bread")
	author, _ := authors.Load("wine")
	require.Equal(t, "alice", author)

	alice.until(func(s edge.Status) bool { return s.Pending == 1 }) // she believes what the silo has signed
	require.Empty(t, f.now(Notes.At(f.silos[1], "diary")))
	alice.back()
	laptop.back()

	for _, at := range []variable.Place{alice, bob, laptop, f.silos[0]} {
		f.counts(Clicks.At(at, "us"), 5)
		f.shows(Notes.At(at, "us"), "wine", "bread")
	}

	require.Empty(t, slices.Concat(alice.Refused(), laptop.Refused()))
}

// club is three silos under simulated time, and three friends who share the notes and the clicks of "us". They begin offline.
type club struct {
	*graintest.Cluster
	t                 *testing.T
	ctx               context.Context
	alice, bob, carol *graintest.Device
}

func inClub(t *testing.T, config graintest.Config, test func(*testing.T, *club)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Silos, config.Grains = 3, Grains()
		if config.Friends == nil {
			config.Friends = &silo.Friends{}
		}

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()

		c := &club{Cluster: graintest.StartWith(t, config), t: t, ctx: ctx}
		c.alice, c.bob, c.carol = c.member("alice"), c.member("bob"), c.member("carol")
		test(t, c)
	})
}

func (c *club) member(name string) *graintest.Device {
	d := c.DeviceWith(name, edge.Config{Grains: append(Shared(), Shout.Kind()), Friends: friends.Enable(friends.Config{})})
	require.NoError(c.t, d.Share(c.ctx, Notes.At(d, "us"), Clicks.At(d, "us")))
	require.NoError(c.t, d.Hold(c.ctx, Shouts.At(d, "us")))
	time.Sleep(time.Second)
	d.Disconnect()

	return d
}

func (c *club) meet(a, b *graintest.Device) {
	part := must(a.Pipe(b.Node))
	time.Sleep(2 * time.Second)
	part()
}

// visit has a device go online, hand all in, and leave.
func (c *club) visit(d *graintest.Device) {
	d.Connect()
	require.NoError(c.t, errors.Join(d.Flush(c.ctx), d.CatchUp(c.ctx)))
	time.Sleep(2 * time.Second)
	d.Disconnect()
}

func (c *club) note(d variable.Place, text string) {
	require.NoError(c.t, Notes.At(d, "us").Add(c.ctx, text))
}

func (c *club) has(at variable.Place, notes ...string) {
	c.t.Helper()
	require.ElementsMatch(c.t, notes, slices.Collect(must(Notes.At(at, "us").All(c.ctx))))
}

func TestAFriendsChangeShowsOnceWhicheverWayItComes(t *testing.T) {
	inClub(t, graintest.Config{Lag: 200 * time.Millisecond}, func(t *testing.T, c *club) {
		c.note(c.alice, "wine")
		require.NoError(t, Clicks.At(c.alice, "us").Add(c.ctx, 1))
		c.meet(c.alice, c.bob)
		require.True(t, must(Shouts.At(c.bob, "us").Contains(c.ctx, "WINE")), "processes follow")
		require.NoError(t, Notes.At(c.bob, "us").Remove(c.ctx, "wine"))
		c.bob.Restart()
		c.note(c, "news")
		c.visit(c.bob)
		c.visit(c.carol)
		c.meet(c.alice, c.carol) // one has only the change, and the other only the state that contains it

		for _, at := range []variable.Place{c.alice, c.bob, c.carol, c} {
			c.has(at, "news")
			require.EqualValues(t, 1, must(Clicks.At(at, "us").Value(c.ctx)))
		}

		require.Empty(t, c.alice.Pending())
	})
}

func TestACarrierGetsNoChangeRefused(t *testing.T) {
	var cluster variable.Place
	authorize := func(ctx context.Context, call grains.Call) error {
		if call.Variable.Kind() != Notes.Name {
			return nil
		}

		added, _, err := variable.Elements[string](ctx)
		switch note := strings.Join(added, ""); {
		case note == "rude":
			return errors.New("be polite")
		case note == "paid" && must(Clicks.At(cluster, call.Principal).Value(variable.WithLevel(ctx, variable.All))) == 0:
			return fmt.Errorf("pay first: %w", grains.ErrNotExecuted)
		case note == "bomb":
			panic(note)
		}

		return err
	}

	inClub(t, graintest.Config{Authorize: authorize}, func(t *testing.T, c *club) {
		cluster = c.Silo(0)
		dave := c.member("dave")
		require.NoError(t, Clicks.At(c.alice, "alice").Add(c.ctx, 1))

		for d, note := range map[*graintest.Device]string{c.alice: "paid", c.carol: "rude", dave: "bomb"} {
			c.note(d, note)
			c.meet(d, c.bob)
		}

		c.note(c.bob, "mine")
		c.has(c.bob, "paid", "rude", "bomb", "mine")
		c.bob.Connect()
		time.Sleep(5 * time.Second)
		c.has(c, "mine")
		c.has(c.bob, "paid", "mine")
		require.Contains(t, c.bob.Status().Waits, `a change of "alice" waits`)

		c.visit(c.bob)
		c.has(c.bob, "mine")
		require.Empty(t, c.bob.Refused())
		require.Empty(t, c.bob.Status().Waits)

		c.meet(c.bob, c.carol)
		require.True(t, must(Notes.At(c.carol, "us").Contains(c.ctx, "rude")), "the ledger has counted no refusal")
		c.visit(c.alice)
		c.visit(c.carol)
		c.has(c.carol, "paid", "mine")
		require.ErrorContains(t, c.carol.Refused()[0], "be polite")
	})
}

func TestFriendsShareARangeAndGroups(t *testing.T) {
	grant := func(_ context.Context, s silo.Sharing) (bool, error) {
		if s.Prefix && s.Variable.Key() != "board/" {
			return false, errors.New("no such board")
		}
		return s.Principal != "carol", nil
	}

	inClub(t, graintest.Config{Friends: &silo.Friends{Grant: grant}}, func(t *testing.T, c *club) {
		board := func(d *graintest.Device) edge.Range[string] { return edge.Prefix(d.Node, Title, "board/") }
		for _, d := range []*graintest.Device{c.alice, c.bob} {
			d.Connect()
			require.NoError(t, d.Share(c.ctx, board(d)))
			require.ErrorIs(t, d.Share(c.ctx, edge.Prefix(d.Node, Title, "other/")), grains.ErrDenied)
			d.Disconnect()
		}

		require.NoError(t, c.alice.Group(c.ctx, func(ctx context.Context) error {
			return errors.Join(Title.At(c.alice, "board/1").Set(ctx, "card"), Notes.At(c.alice, "us").Add(ctx, "1"))
		}))
		c.note(c.carol, "of a reader")
		c.meet(c.alice, c.carol)
		c.has(c.carol, "of a reader") // she may read only a part of the group
		c.meet(c.alice, c.bob)
		c.has(c.bob, "1")
		require.Equal(t, []string{"board/1"}, must(board(c.bob).Keys(c.ctx)))

		c.visit(c.bob)
		c.has(c, "1")

		require.NoError(t, Title.At(c, "board/2").Set(c.ctx, "of the silos"))
		time.Sleep(time.Second)
		c.visit(c.bob)
		c.meet(c.alice, c.bob)
		require.Equal(t, []string{"board/1", "board/2"}, must(board(c.alice).Keys(c.ctx)))
		require.Empty(t, c.alice.Pending())
	})
}

func TestAnAppliedGroupComesWholeFromFriends(t *testing.T) {
	inClub(t, graintest.Config{}, func(t *testing.T, c *club) {
		for _, d := range []*graintest.Device{c.alice, c.bob} {
			d.Connect()
			require.NoError(t, d.Hold(c.ctx, Title.At(d, "unshared")))
			d.Disconnect()
		}

		require.NoError(t, c.alice.Group(c.ctx, func(ctx context.Context) error {
			return errors.Join(Title.At(c.alice, "unshared").Set(ctx, "card"), Notes.At(c.alice, "us").Add(ctx, "1"))
		}))
		c.visit(c.alice)
		c.meet(c.alice, c.carol)
		c.has(c.carol, "1") // that is all that she holds of the group

		defer must(c.alice.Pipe(c.bob.Node))()

		time.Sleep(2 * time.Second)
		c.has(c.bob)
		require.Contains(t, c.bob.Status().Waits, "share all variables of those groups")

		c.visit(c.bob)
		c.has(c.bob, "1")
		require.Empty(t, c.bob.Status().Waits)
	})
}

func TestARevocationReachesFriendsThroughFriends(t *testing.T) {
	inClub(t, graintest.Config{}, func(t *testing.T, c *club) {
		dave := c.member("dave")
		c.note(c.carol, "stolen")
		c.meet(c.carol, dave)
		defer must(c.carol.Pipe(c.bob.Node))()

		c.alice.Connect()
		time.Sleep(time.Second)
		c.has(c.bob, "stolen")
		require.NoError(t, c.Silo(2).Revoke(c.ctx, "carol"))
		time.Sleep(time.Second)
		c.alice.Disconnect()

		c.meet(c.alice, c.bob)
		require.Empty(t, c.bob.Friends())
		c.has(c.bob)
		_, err := c.bob.Pipe(c.carol.Node)
		require.ErrorContains(t, err, "revoked")

		c.visit(dave)
		c.has(c)
	})
}

func TestRecheckEndsTheGrantsOfAVariable(t *testing.T) {
	var out sync.Map
	reads := func(_ context.Context, r grains.Reading) error {
		if _, is := out.Load(r.Principal); is {
			return errors.New("you have left")
		}
		return nil
	}

	inClub(t, graintest.Config{AuthorizeRead: reads}, func(t *testing.T, c *club) {
		c.alice.Connect()
		time.Sleep(time.Second)
		out.Store("carol", nil)
		require.NoError(t, c.Silo(1).Recheck(c.ctx, Notes.At(c, "us").ID()))
		c.visit(c.bob)
		c.alice.Disconnect()
		c.note(c.alice, "later")
		c.meet(c.alice, c.carol)
		c.meet(c.alice, c.bob)
		c.has(c.carol)
		c.has(c.bob, "later")
	})
}

func TestGrantsExpire(t *testing.T) {
	inClub(t, graintest.Config{Friends: &silo.Friends{GrantTime: 20 * time.Second}}, func(t *testing.T, c *club) {
		c.alice.Connect()
		c.bob.Connect()
		defer must(c.alice.Pipe(c.bob.Node))()
		defer must(c.alice.Pipe(c.carol.Node))()

		time.Sleep(21 * time.Second)
		require.Equal(t, []string{"bob"}, c.alice.Friends(), "those who are online renew theirs")
		require.ErrorIs(t, c.carol.Share(c.ctx, Notes.At(c.carol, "us")), edge.ErrOffline)

		c.alice.Disconnect()
		c.bob.Unshare(Notes.At(c.bob, "us"))
		c.note(c.alice, "unshared")
		require.NoError(t, Clicks.At(c.alice, "us").Add(c.ctx, 1))
		time.Sleep(2 * time.Second)
		c.has(c.bob)
		require.EqualValues(t, 1, must(Clicks.At(c, "us").Value(c.ctx)))
	})
}

func TestWhatCannotBeSharedWithFriends(t *testing.T) {
	inClub(t, graintest.Config{}, func(t *testing.T, c *club) {
		c.alice.Connect()
		require.ErrorContains(t, c.alice.Share(c.ctx, edge.Prefix(c.alice.Node, Title, "board/")), "Set Friends.Grant")
		alone := c.Device("dave")
		require.ErrorAs(t, alone.Share(c.ctx, Notes.At(alone, "us")), new(*edge.ConfigError))
		nobody := c.DeviceWith("", edge.Config{Friends: friends.Enable(friends.Config{})})
		require.ErrorIs(t, nobody.Share(c.ctx, Notes.At(nobody, "us")), grains.ErrDenied)

		large := Lonely.At(c.alice, "large")
		require.NoError(t, c.alice.Share(c.ctx, large))
		for _, letter := range []string{"a", "b", "c"} {
			require.Empty(t, c.alice.Status().Waits)
			require.NoError(t, errors.Join(large.Add(c.ctx, strings.Repeat(letter, 400<<10)), c.alice.Flush(c.ctx)))
		}
		require.Contains(t, c.alice.Status().Waits, "Split it")
		require.ErrorContains(t, c.alice.Share(c.ctx, large), "Split it")
		require.Len(t, slices.Collect(must(large.All(c.ctx))), 3, "it is still held")
	})
}

// A silo of an earlier release answers in the same way.
func TestASiloWithoutFriendsServesTheirDevices(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 1, Grains())
		d := c.DeviceWith("alice", edge.Config{Friends: friends.Enable(friends.Config{})})
		require.ErrorContains(t, d.Share(ctx, Notes.At(d, "us")), "Set silo.Config.Friends")
		require.NoError(t, errors.Join(Notes.At(d, "us").Add(ctx, "wine"), d.Flush(ctx)))
		require.Contains(t, d.Status().Waits, "serves no friends")
	})
}

func TestABusyCounterShowsEachIncrementOfAFriendOnce(t *testing.T) {
	inClub(t, graintest.Config{Lag: 20 * time.Millisecond}, func(t *testing.T, c *club) {
		defer must(c.alice.Pipe(c.bob.Node))()

		c.alice.Connect()
		c.bob.Connect()

		for n := range 100 {
			require.NoError(t, Clicks.At(c.alice, "us").Add(c.ctx, 1))
			time.Sleep(15 * time.Millisecond)
			require.EqualValues(t, n+1, must(Clicks.At(c.bob, "us").Value(c.ctx)))
		}
	})
}

// page returns what all silos answer at a path.
func (c *club) page(path string) string {
	out := httptest.NewRecorder()
	for i := range 3 {
		c.Silo(i).Handler().ServeHTTP(out, httptest.NewRequest("GET", path, nil))
	}
	return out.Body.String()
}

func TestSilosReportTheirWorkForFriends(t *testing.T) {
	grant := func(ctx context.Context, s silo.Sharing) (bool, error) {
		switch s.Variable.Key() {
		case "closed":
			return false, errors.New("no")
		case "slow":
			<-ctx.Done()
		}

		return true, ctx.Err()
	}

	inClub(t, graintest.Config{Friends: &silo.Friends{Grant: grant}}, func(t *testing.T, c *club) {
		c.note(c.alice, "wine")
		c.meet(c.alice, c.bob)
		c.visit(c.bob)
		c.bob.Connect()
		require.ErrorIs(t, c.bob.Share(c.ctx, Notes.At(c.bob, "closed")), grains.ErrDenied)
		require.NotContains(t, c.page("/metrics"), `name="friends"`)

		ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
		defer cancel()

		require.Error(t, c.bob.Share(ctx, Notes.At(c.bob, "slow")))
		for _, line := range []string{
			`friend_changes_total{result="ok"} 1`, `friend_grants_total{result="refused"} 1`, `friend_states_total{result="ok"} [1-9]`,
			`friend_bad_signatures_total 0`, `troubles?\w*{.*name="friends"`,
		} {
			require.Regexp(t, line, c.page("/metrics"))
		}
	})
}

func TestALateAdditionDoesNotOutliveItsRemoval(t *testing.T) {
	var putOff atomic.Bool
	authorize := func(ctx context.Context, c grains.Call) error {
		if c.Principal == "alice" && putOff.Load() {
			return fmt.Errorf("her directory is down: %w", grains.ErrNotExecuted)
		}
		if c.Variable.Kind() != Notes.Name {
			return nil
		}

		_, _, err := variable.Elements[string](ctx)
		return err
	}

	inClub(t, graintest.Config{Authorize: authorize}, func(t *testing.T, c *club) {
		require.NoError(t, Notes.At(c.alice, "us").Add(c.ctx, "ants", "wine"))
		c.meet(c.alice, c.bob)
		c.note(c.bob, "ants") // this replaces her addition, so the removal observes only his
		require.NoError(t, Notes.At(c.bob, "us").Remove(c.ctx, "ants"))
		putOff.Store(true)
		c.visit(c.bob)
		c.has(c.bob)
		putOff.Store(false)
		c.visit(c.alice)
		c.visit(c.bob)
		c.has(c.Silo(0), "wine")
		require.Empty(t, c.bob.Refused())
	})
}
