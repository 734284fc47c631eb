package merging

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

var (
	ownerField  = variable.FieldOf(func(t *Task) *string { return &t.Owner })
	titleField  = variable.FieldOf(func(t *Task) *string { return &t.Title })
	doneField   = variable.FieldOf(func(t *Task) *bool { return &t.Done })
	pointsField = variable.FieldOf(func(t *Task) **int64 { return &t.Points })
	tagsField   = variable.FieldOf(func(t *Task) *[]string { return &t.Tags })
	placeField  = variable.FieldOf(func(t *Task) *Place { return &t.Place })
	hoursField  = variable.FieldOf(func(t *Task) *float64 { return &t.Hours })
)

// betweenAllPlaces calls test with a new key for each pair of places: the silos, the client and a device's session.
func (c *team) betweenAllPlaces(test func(key string, earlier, later grains.Caller)) {
	places := []grains.Caller{c.Silo(0), c.Silo(1), c.Silo(2), c.Silo(3), c.Cluster, must(c.Device("ada").Online(c.ctx))}
	for i, earlier := range places {
		for j, later := range places {
			test(fmt.Sprintf("at %d, then at %d", i, j), earlier, later)
		}
	}
}

// settled returns a task once all replicas have it.
func (c *team) settled(key string) Task {
	c.Advance(3 * time.Second)
	task, _, err := board(c).Get(c.ctx, key)
	require.NoError(c.t, err)
	return task
}

// post makes a write by HTTP at a silo, which must succeed.
func (c *team) post(at int, body string) {
	c.t.Helper()
	api := c.Silo(at).API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"tasks"}})
	w := httptest.NewRecorder()
	api.ServeHTTP(w, httptest.NewRequestWithContext(c.ctx, "POST", "/variables/tasks/board", strings.NewReader(body)))
	require.Equal(c.t, http.StatusNoContent, w.Code, w.Body.String())
}

func TestATransactionUpdatesWhatEarlierCommitsHaveLeft(t *testing.T) {
	for _, lag := range []time.Duration{50 * time.Millisecond, time.Second} {
		t.Run(lag.String(), func(t *testing.T) {
			inTeam(t, graintest.Config{Silos: 4, Lag: lag}, func(t *testing.T, c *team) {
				c.betweenAllPlaces(func(key string, earlier, later grains.Caller) {
					update := func(at grains.Caller, change func(*Task)) error {
						return txn.Atomic(c.ctx, at, func(ctx context.Context) error { return board(at).Update(ctx, key, change) })
					}

					require.NoError(t, txn.Atomic(c.ctx, earlier, func(ctx context.Context) error { return board(earlier).Set(ctx, key, first) }))
					require.NoError(t, update(later, retitle("second")), key)
					c.Advance(3 * time.Second)

					require.NoError(t, update(earlier, func(t *Task) {
						t.Done = true
						t.Hours++
					}))
					require.NoError(t, update(later, func(t *Task) {
						t.Done = false
						t.Hours++
					}))
					require.Equal(t, Task{Owner: "ada", Title: "second", Hours: 2}, c.settled(key), key)

					require.NoError(t, txn.Atomic(c.ctx, earlier, func(ctx context.Context) error { return board(earlier).Remove(ctx, key) }))
					require.ErrorIs(t, update(later, finish), variable.ErrNoRecord, key)
				})
			})
		})
	}
}

func TestTheLaterPatchWins(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 4, Lag: 50 * time.Millisecond}, func(t *testing.T, c *team) {
		c.betweenAllPlaces(func(key string, earlier, later grains.Caller) {
			require.NoError(t, board(c).Set(c.ctx, key, first))
			c.Advance(time.Second)

			require.NoError(t, board(earlier).Patch(c.ctx, key, doneField.To(true), titleField.To("second")))
			time.Sleep(time.Millisecond)
			require.NoError(t, board(later).Patch(c.ctx, key, doneField.To(false)))
			require.Equal(t, Task{Owner: "ada", Title: "second"}, c.settled(key), key)

			for i, at := range []grains.Caller{earlier, later} {
				require.NoError(t, txn.Atomic(c.ctx, at, func(ctx context.Context) error { return board(at).Patch(ctx, key, doneField.To(i == 0)) }))
			}
			require.False(t, c.settled(key).Done, key)
		})
	})
}

func TestTheLaterUpdateByHTTPWins(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 3, Lag: 50 * time.Millisecond}, func(t *testing.T, c *team) {
		for i := range 9 {
			c.post(i%3, `{"update": [{"key": "t", "value": {"done": true}}]}`)
			time.Sleep(time.Millisecond)
			c.post(i/3, `{"update": [{"key": "t", "value": {"done": false}}]}`)
			require.Equal(t, first, c.settled("t"))
		}
	})
}

func TestAPatchWritesExactlyItsFields(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		tasks := board(c)
		require.NoError(t, tasks.Patch(c.ctx, "t"))
		require.NoError(t, tasks.Patch(c.ctx, "t", tagsField.To([]string{"a"}), pointsField.To(new(int64(0))), placeField.To(Place{"Rome", "Corso"})))
		c.shows(Task{Owner: "ada", Title: "first", Tags: []string{"a"}, Points: new(int64(0)), Place: Place{"Rome", "Corso"}})

		require.NoError(t, tasks.Patch(c.ctx, "t", titleField.To("x"), tagsField.To(nil), pointsField.To(nil), placeField.To(Place{}), titleField.To("")))
		c.shows(Task{Owner: "ada"})

		unknown := variable.FieldOf(func(t *Task) *grains.Unknown { return &t.Unknown })
		require.ErrorContains(t, tasks.Patch(c.ctx, "t", doneField.To(true), unknown.To(grains.Unknown{})), `no field "Unknown"`)
		require.ErrorContains(t, tasks.Patch(c.ctx, "t", variable.Assignment[Task]{}), "variable.FieldOf")
		require.ErrorIs(t, tasks.Patch(c.ctx, "t", hoursField.To(math.NaN())), wire.ErrNaN)
		require.ErrorIs(t, tasks.Patch(c.ctx, "none", doneField.To(true)), variable.ErrNoRecord)
		require.ErrorIs(t, Old.On(c).Patch(c.ctx, "t", doneField.To(true)), wire.ErrUnsupported)
		require.Panics(t, func() { variable.FieldOf(func(t *Task) *string { return &t.Place.City }) })
		c.shows(Task{Owner: "ada"})
	})
}

func TestEachPatchedFieldNeedsARule(t *testing.T) {
	inTeam(t, boardRules(), func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		require.NoError(t, board(ada).Patch(c.ctx, "t", ownerField.To(first.Owner)))
		require.Contains(t, c.refusal(ada).Reason, "field Owner")

		require.NoError(t, board(ada).Patch(c.ctx, "t", titleField.To("second"), doneField.To(true)))
		c.push(ada)
		c.shows(Task{Owner: "ada", Title: "second", Done: true}, ada)
	})
}

func TestTheLaterPatchWinsBetweenRegions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := graintest.StartRegions(t, graintest.Config{Grains: Grains()}, "eu", "us")
		eu := r.Region("eu")
		us := r.Region("us")
		require.NoError(t, Global.On(eu).Set(t.Context(), "t", first))
		eu.Advance(5 * time.Second)

		r.Cut("eu")
		require.NoError(t, Global.On(eu).Patch(t.Context(), "t", doneField.To(true), titleField.To("eu")))
		eu.Advance(time.Second)
		require.NoError(t, txn.Atomic(t.Context(), us, func(ctx context.Context) error { return Global.On(us).Patch(ctx, "t", doneField.To(false)) }))
		r.Heal()
		eu.Advance(10 * time.Second)

		for _, c := range []*graintest.Cluster{eu, us} {
			task, _, err := Global.On(c).Get(t.Context(), "t")
			require.NoError(t, err)
			require.Equal(t, Task{Owner: "ada", Title: "eu"}, task)
		}
	})
}

func TestARecordThatHasOutgrownAMessageCanBeShortened(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 4}, func(t *testing.T, c *team) {
		large := strings.Repeat("x", 700<<10)
		for _, field := range []variable.Assignment[Task]{titleField.To(large), tagsField.To([]string{large}), placeField.To(Place{City: large})} {
			require.NoError(t, board(c).Patch(c.ctx, "t", field))
		}

		for at := range 4 {
			c.Advance(time.Second)
			c.post(at, `{"update": [{"key": "t", "value": {"done": true}}]}`)
		}
		c.post(0, `{"update": [{"key": "t", "value": {"place": {}}}]}`)
		require.NoError(t, txn.Atomic(c.ctx, c, func(ctx context.Context) error { return board(c).Patch(ctx, "t", tagsField.To(nil)) }))
		require.NoError(t, board(c).Patch(c.ctx, "t", titleField.To("short")))

		require.Equal(t, Task{Owner: "ada", Title: "short", Done: true}, c.settled("t"))
	})
}

func TestUpdatesOfRefusedSetsDoNotCountAgainstARecord(t *testing.T) {
	allowed := []rules.Rule{rules.Read(Tasks, rules.Anybody), rules.Update(Tasks, rules.Anybody, []string{"Title", "Done", "Hours"})}
	inTeam(t, graintest.Config{Rules: allowed}, func(t *testing.T, c *team) {
		bob := c.offline("bob", edge.Config{})
		for range 3 {
			time.Sleep(time.Second)
			require.NoError(t, board(bob).Set(c.ctx, "t", Task{Owner: "bob"}))
			c.update(bob, retitle(strings.Repeat("x", 600_000)))
		}
		c.push(bob)

		c.post(0, `{"update": [{"key": "t", "value": {"done": true}}]}`)
		c.update(c, func(t *Task) { t.Hours++ })
		c.shows(Task{Owner: "ada", Title: "first", Done: true, Hours: 1})
	})
}
