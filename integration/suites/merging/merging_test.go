package merging

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// team is a cluster whose board has the task "t".
type team struct {
	*graintest.Cluster
	t   *testing.T
	ctx context.Context
}

var first = Task{Owner: "ada", Title: "first"}

func board(p variable.Place) *variable.MapHandle[string, Task] { return Tasks.At(p, "board") }

func inTeam(t *testing.T, config graintest.Config, test func(*testing.T, *team)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Silos, config.Grains = max(config.Silos, 1), Grains()
		c := &team{graintest.StartWith(t, config), t, t.Context()}
		require.NoError(t, board(c.Silo(0)).Set(variable.WithLevel(c.ctx, variable.All), "t", first))
		test(t, c)
	})
}

// offline returns a device that holds the board, and has no connection.
func (c *team) offline(principal string, config edge.Config) *graintest.Device {
	d := c.DeviceWith(principal, config)
	require.NoError(c.t, d.Hold(c.ctx, board(d)))
	if config.Friends != nil {
		require.NoError(c.t, d.Share(c.ctx, board(d)))
	}

	d.Disconnect()
	return d
}

// push connects the devices one after the other, and lets their changes spread.
func (c *team) push(devices ...*graintest.Device) {
	for _, d := range devices {
		d.Connect()
		_ = d.Flush(c.ctx) // tests look at Refused
	}
	c.Advance(2 * time.Second)
}

func (c *team) update(p variable.Place, change func(*Task)) {
	c.t.Helper()
	require.NoError(c.t, board(p).Update(c.ctx, "t", change))
}

// shows checks the task "t" at a silo, and at other places. The zero Task stands for none.
func (c *team) shows(want Task, places ...variable.Place) {
	c.t.Helper()
	for _, p := range append(places, c.Silo(0)) {
		got, held, err := board(p).Get(c.ctx, "t")
		require.NoError(c.t, err)
		require.Equal(c.t, want, got)
		require.Equal(c.t, want.Owner != "", held)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func retitle(title string) func(*Task) { return func(t *Task) { t.Title = title } }

func finish(t *Task) { t.Done = true }

func TestOfflineEditsOfDifferentFieldsSurvive(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 4}, func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		bob := c.offline("bob", edge.Config{})
		due := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
		c.update(ada, retitle("Ada's"))
		c.update(bob, func(t *Task) {
			t.Due = due.In(time.FixedZone("east", 3600))
			t.Hours = 1
		})

		c.Advance(time.Second)
		c.update(ada, func(t *Task) { t.Hours = 2 })
		c.update(c, finish) // the client has no replica
		ada.Restart()
		c.push(ada, bob)
		want := Task{Owner: "ada", Title: "Ada's", Due: due, Hours: 2, Done: true}
		c.shows(want, ada, bob, c, c.Silo(1), c.Silo(2), c.Silo(3))

		require.Equal(t, []string{"ada: Ada's"}, slices.Collect(must(dataflow.On(c, Lines).All(c.ctx))))
		for _, p := range []variable.Place{c, bob} {
			require.Equal(t, []entry{{Key: "t", Value: want}}, must(query.At(p, Tasks, "board").Page(c.ctx, query.Where(Title.Eq("Ada's")))).Items)
		}

		for i := range 4 {
			c.Kill(i)
		}

		c.UpgradeWith(graintest.Config{Grains: Grains()}, 0, 1, 2, 3)
		c.shows(want)
	})
}

func TestAWatcherSeesWholeRecords(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		for change, err := range board(c).Watch(c.ctx, nil) {
			require.NoError(t, err)
			if len(change.Removed) == 0 {
				c.update(c, finish)
				continue
			}

			require.Equal(t, []entry{{Key: "t", Value: first}}, change.Removed)
			require.Equal(t, []entry{{Key: "t", Value: Task{Owner: "ada", Title: "first", Done: true}}}, change.Added)
			break
		}
	})
}

func TestZeroAndNilAreWrittenLikeOtherValues(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		full := Task{Owner: "ada", Title: "x", Done: true, Due: time.Unix(5, 0).UTC(), Points: new(int64(3)), Tags: []string{"b", "a"},
			Place: Place{"Rome", "Via Appia"}, Hours: 1.5, Labels: map[string]string{"a": "1", "b": "2", "c": "3"}}
		require.NoError(t, board(c).Set(c.ctx, "t", full))

		c.update(c, func(t *Task) {
			*t.Points = 0
			t.Tags[0] = "c"
			t.Place.Street = ""
		})

		full.Points = new(int64(0))
		full.Tags = []string{"c", "a"}
		full.Place = Place{City: "Rome"}
		ada := c.offline("ada", edge.Config{})
		bob := c.offline("bob", edge.Config{})
		c.shows(full, ada)

		c.update(ada, func(t *Task) { *t = Task{Owner: "ada"} })
		c.update(bob, func(t *Task) { *t = full })
		require.Zero(t, bob.Status().Pending, "nothing differs")

		c.push(ada, bob)
		c.shows(Task{Owner: "ada"}, ada, bob, c.offline("carol", edge.Config{}))
	})
}

func TestAnUpdateDoesNotReviveOrReachAnotherRecord(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		bob := c.offline("bob", edge.Config{})
		require.NoError(t, board(c).Remove(c.ctx, "t"))
		require.ErrorIs(t, board(c).Update(c.ctx, "t", finish), variable.ErrNoRecord)
		c.Advance(time.Second)
		c.update(ada, finish)
		c.push(ada)
		c.shows(Task{}, ada)
		require.ErrorIs(t, board(ada).Update(c.ctx, "t", finish), variable.ErrNoRecord)

		require.NoError(t, board(ada).Set(c.ctx, "t", first)) // the same value, and yet another record
		c.Advance(time.Second)
		c.update(bob, finish)
		c.push(bob)
		c.shows(first, ada, bob)
	})
}

func TestUpdateRefusesPlainMapsAndNaN(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		require.ErrorIs(t, Old.On(c).Update(c.ctx, "t", finish), wire.ErrUnsupported)
		require.ErrorIs(t, board(c).Update(c.ctx, "t", func(t *Task) { t.Hours /= t.Hours }), wire.ErrNaN)
		c.shows(first)
		stale := variable.MapKindBy(Tasks, codecString, codecTask)
		require.ErrorContains(t, stale.Variable().Problem, "run grainc")
	})
}

func TestUpdatesOfADeviceWithAWrongClock(t *testing.T) {
	for name, by := range map[string]time.Duration{"ahead": 24 * time.Hour, "behind": -24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
				var off time.Duration
				ada := c.offline("ada", edge.Config{Now: func() time.Time { return time.Now().Add(off) }})
				synctest.Wait()
				off = by
				ada.Restart()
				require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada"}))

				c.update(ada, retitle("one"))
				require.NoError(t, ada.Group(c.ctx, func(ctx context.Context) error {
					return errors.Join(board(ada).Set(ctx, "u", first), board(ada).Update(ctx, "u", finish), board(ada).Update(ctx, "t", retitle("two")))
				}))
				c.push(ada)
				c.shows(Task{Owner: "ada", Title: "two"}, ada)
				require.True(t, maps.Collect(must(board(c).All(c.ctx)))["u"].Done)

				c.update(c, retitle("three"))
				c.push()
				c.shows(Task{Owner: "ada", Title: "three"}, ada)
			})
		})
	}
}

func TestUpdatesInTransactions(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 3}, func(t *testing.T, c *team) {
		abort := errors.New("abort")
		require.ErrorIs(t, txn.Atomic(c.ctx, c, func(ctx context.Context) error {
			return errors.Join(board(c).Update(ctx, "t", finish), abort)
		}), abort)

		c.shows(first)

		// Each transaction adds to what the one before has written, and the first creates the record that it updates.
		add := func(t *Task) { t.Hours++ }
		require.NoError(t, txn.Atomic(c.ctx, c, func(ctx context.Context) error {
			return errors.Join(board(c).Remove(ctx, "t"), board(c).Set(ctx, "t", Task{Owner: "bob"}),
				board(c).Update(ctx, "t", add), board(c).Update(ctx, "t", add))
		}))

		done := make(chan error)
		for i := range 6 {
			go func() {
				s := c.Silo(i % 3)
				done <- txn.Atomic(c.ctx, s, func(ctx context.Context) error { return board(s).Update(txn.Validate(ctx), "t", add) })
			}()
		}

		for range 6 {
			require.NoError(t, <-done)
		}

		c.push()
		c.shows(Task{Owner: "bob", Hours: 8}, c.Silo(1), c.Silo(2))
	})
}

func TestATransactionUpdatesTheRecordOfItsCommit(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		updateAround := func(between func(context.Context) error) {
			require.NoError(t, txn.Atomic(c.ctx, c, func(ctx context.Context) error {
				return errors.Join(board(c).Update(ctx, "t", finish), txn.Atomic(c.ctx, c, between))
			}))
			c.push()
		}

		updateAround(func(ctx context.Context) error { return board(c).Set(ctx, "t", Task{Owner: "bob"}) })
		c.shows(Task{Owner: "bob", Done: true})
		require.NoError(t, board(c).Set(c.ctx, "t", first))
		updateAround(func(ctx context.Context) error { return board(c).Remove(ctx, "t") })
		c.shows(Task{})
	})
}

func TestAFriendsUpdateWaitsForItsRecord(t *testing.T) {
	allowed := []rules.Rule{rules.Read(Tasks, rules.SignedIn), rules.Put(Tasks, is("ada")), rules.Update(Tasks, rules.SignedIn, []string{"Title", "Done"})}
	inTeam(t, graintest.Config{Friends: &silo.Friends{}, Rules: allowed}, func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{Friends: friends.Enable(friends.Config{})})
		bob := c.offline("bob", edge.Config{Friends: friends.Enable(friends.Config{})})
		part := must(ada.Pipe(bob.Node))
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada", Title: "new"}))
		c.Advance(5 * time.Second)
		c.update(bob, finish)
		c.update(ada, retitle("newer"))
		c.Advance(5 * time.Second)

		want := Task{Owner: "ada", Title: "newer", Done: true}
		for _, d := range []*graintest.Device{ada, bob} {
			require.Equal(t, map[string]Task{"t": want}, maps.Collect(must(board(d).All(c.ctx))))
		}

		part()
		c.push(bob, ada)
		c.shows(want, ada, bob)
	})
}

func TestRegionsMergeByField(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := graintest.StartRegions(t, graintest.Config{Grains: Grains()}, "eu", "us")
		ctx := t.Context()
		eu, us := r.Region("eu"), r.Region("us")
		require.NoError(t, errors.Join(Global.On(eu).Set(ctx, "t", first), Global.On(eu).Set(ctx, "gone", first)))
		eu.Advance(5 * time.Second)
		r.Cut("eu")
		require.NoError(t, errors.Join(Global.On(eu).Update(ctx, "t", retitle("eu")), Global.On(eu).Remove(ctx, "gone")))

		eu.Advance(time.Second)
		require.NoError(t, errors.Join(Global.On(us).Update(ctx, "t", finish), Global.On(us).Update(ctx, "gone", finish)))
		r.Heal()
		eu.Advance(10 * time.Second)

		for _, c := range []*graintest.Cluster{eu, us} {
			require.Equal(t, map[string]Task{"t": {Owner: "ada", Title: "eu", Done: true}}, maps.Collect(must(Global.On(c).All(ctx))))
		}
	})
}

func TestAPlainMapIsMovedToOneThatMerges(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		require.NoError(t, Old.On(c).Set(c.ctx, "t", first))
		c.Advance(5 * time.Second)
		require.NoError(t, Moved.On(c).Update(c.ctx, "t", finish))
		c.Upgrade(0, Grains())
		c.Advance(5 * time.Second)
		require.Equal(t, map[string]Task{"t": {Owner: "ada", Title: "first", Done: true}}, maps.Collect(must(Moved.On(c).All(c.ctx))))
	})
}

func TestARecordMayOutgrowAMessage(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 3}, func(t *testing.T, c *team) {
		large := strings.Repeat("x", 700<<10)
		require.ErrorIs(t, board(c).Update(c.ctx, "t", retitle(large+large)), grains.ErrTooLarge)
		ada := c.offline("ada", edge.Config{})
		c.Kill(2)
		c.Settle()
		c.update(c.Silo(0), retitle(large))
		c.update(c.Silo(0), func(t *Task) { t.Tags = []string{large} })
		c.update(c.Silo(0), func(t *Task) { t.Place.City = large })
		c.Restart(2)
		c.Settle()
		c.push(ada)
		require.ErrorIs(t, board(c).Update(c.ctx, "t", finish), grains.ErrTooLarge, "only a replica or a device can read it")

		c.update(ada, finish)
		c.Advance(time.Minute)

		for _, p := range []variable.Place{ada, c.offline("bob", edge.Config{}), c.Silo(2)} {
			got, _, err := board(p).Get(c.ctx, "t")
			require.NoError(t, err)
			require.True(t, got.Done && got.Title == large && got.Place.City == large && len(got.Tags) == 1)
		}
	})
}
