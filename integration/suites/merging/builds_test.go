package merging

import (
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/merging/later"
	"github.com/martinelli-go/martinelli/integration/suites/merging/whole"
)

func TestBuildsUpdateOnlyTheFieldsThatTheyKnow(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		c.update(c, func(t *Task) { t.Hours = 2 })
		bob := c.DeviceWith("bob", edge.Config{Grains: later.Shared()})
		tasks := later.Tasks.At(bob, "board")
		require.NoError(t, bob.Hold(c.ctx, tasks))
		require.NoError(t, tasks.Update(c.ctx, "t", func(t *later.Task) { *t = later.Task{Owner: "ada", Name: "renamed", Notes: "added"} }))
		c.push(bob)

		c.update(c, func(task *Task) {
			require.Equal(t, "renamed", task.Title)
			require.NotZero(t, task.Unknown.Len())
			*task = Task{Owner: "ada", Title: task.Title, Hours: task.Hours + 1, Done: true} // this drops the Unknown
		})

		c.push()
		got, _, err := tasks.Get(c.ctx, "t")
		require.NoError(t, err)
		require.Equal(t, later.Task{Owner: "ada", Name: "renamed", Notes: "added", Done: true}, got)

		old, _, err := board(c).Get(c.ctx, "t")
		require.NoError(t, err)
		require.EqualValues(t, 3, old.Hours)
	})
}

func TestAnUpdateReachesAKeyOfAnotherBuild(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		bob := c.DeviceWith("bob", edge.Config{Grains: later.Shared()})
		slot := later.Slot{Day: "Monday", Hour: 9}
		require.NoError(t, bob.Hold(c.ctx, later.Slots.On(bob)))
		require.NoError(t, later.Slots.On(bob).Set(c.ctx, slot, later.Task{Owner: "bob"}))
		c.push(bob)
		require.NoError(t, Slots.On(c).Update(c.ctx, Slot{Day: "Monday"}, finish))

		c.push()
		require.Equal(t, map[later.Slot]later.Task{slot: {Owner: "bob", Done: true}}, maps.Collect(must(later.Slots.On(bob).All(c.ctx))))
	})
}

func TestADeviceWithoutTheOptionReadsNothing(t *testing.T) {
	inTeam(t, graintest.Config{}, func(t *testing.T, c *team) {
		bob := c.DeviceWith("bob", edge.Config{Grains: whole.Shared()})
		_, _, err := whole.Tasks.At(bob, "board").Get(c.ctx, "t")
		require.ErrorContains(t, err, "of another type than this build's")
	})
}

func TestASiloRefusesAMapThatGainsOrLosesTheOption(t *testing.T) {
	t.Parallel()
	for _, builds := range [][2][]grains.Kind{{Grains(), whole.Grains()}, {whole.Grains(), Grains()}} {
		synctest.Test(t, func(t *testing.T) {
			config := silo.Config{Grains: builds[0], DataDir: t.TempDir(), Network: silo.NewNetwork(), Advertise: "a:1", Logger: slog.New(slog.DiscardHandler)}
			s, err := silo.Start(t.Context(), config)
			require.NoError(t, err)
			require.NoError(t, s.Stop(t.Context()))
			config.Grains = builds[1]
			_, err = silo.Start(t.Context(), config)
			require.ErrorContains(t, err, "the value of variable tasks is stored as crdt.M")
		})
	}
}
