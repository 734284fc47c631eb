package merging

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// latePuts lets everybody read and finish tasks, and put them once that is allowed.
func latePuts(allowed *atomic.Bool, readers rules.Who[string]) graintest.Config {
	return graintest.Config{Friends: &silo.Friends{}, Rules: []rules.Rule{
		rules.Read(Tasks, readers),
		rules.Update(Tasks, rules.SignedIn, []string{"Done"}),
		rules.Put(Tasks, func(context.Context, rules.Request[string]) (bool, error) { return allowed.Load(), nil }),
	}}
}

func TestARedoneSetKeepsItsAcceptedUpdates(t *testing.T) {
	for name, device := range map[string]struct {
		ahead    time.Duration
		releases bool
	}{"held": {}, "released": {releases: true}, "with a clock that is ahead": {ahead: 24 * time.Hour}} {
		t.Run(name, func(t *testing.T) {
			var allowed atomic.Bool
			inTeam(t, latePuts(&allowed, rules.SignedIn), func(t *testing.T, c *team) {
				var off time.Duration
				ada := c.offline("ada", edge.Config{Now: func() time.Time { return time.Now().Add(off) }})
				synctest.Wait()
				off = device.ahead
				ada.Restart()
				require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada", Title: "new"}))

				c.update(ada, finish)
				c.push(ada)
				c.shows(first, ada)
				require.Len(t, ada.Refused(), 1)

				if device.releases {
					ada.Release(board(ada))
					c.push()
				}

				allowed.Store(true)
				require.NoError(t, ada.Redo(c.ctx, ada.Refused()...))
				c.push(ada)
				c.shows(Task{Owner: "ada", Title: "new", Done: true}, ada)
			})
		})
	}
}

func TestASetIsRedoneWithoutTheRightToRead(t *testing.T) {
	var allowed atomic.Bool
	inTeam(t, latePuts(&allowed, is("bob")), func(t *testing.T, c *team) {
		ada := c.Device("ada")
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada"}))
		c.push(ada)
		allowed.Store(true)
		require.Len(t, ada.Refused(), 1)
		require.NoError(t, ada.Redo(c.ctx, ada.Refused()...))

		c.push(ada)
		c.shows(Task{Owner: "ada"})
	})
}

func TestARedoneSetLeavesOutWhatNoRuleHasAllowedAFriend(t *testing.T) {
	var allowed atomic.Bool
	inTeam(t, latePuts(&allowed, rules.SignedIn), func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{Friends: friends.Enable(friends.Config{})})
		bob := c.offline("bob", edge.Config{Friends: friends.Enable(friends.Config{})})
		part := must(ada.Pipe(bob.Node))
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada", Title: "new"}))
		c.Advance(5 * time.Second)
		part()
		c.update(bob, func(t *Task) { t.Owner = "bob" })
		require.NoError(t, board(bob).Set(c.ctx, "u", first))

		c.push(ada)
		ada.Disconnect()
		part = must(ada.Pipe(bob.Node))
		c.Advance(5 * time.Second)
		require.Contains(t, maps.Collect(must(board(ada).All(c.ctx))), "u", "Bob's changes have arrived")

		part()
		allowed.Store(true)
		require.NoError(t, ada.Redo(c.ctx, ada.Refused()...))
		c.push(ada)
		c.shows(Task{Owner: "ada", Title: "new"})
	})
}

func TestAnUpdateIsRedoneWithoutItsRefusedRecord(t *testing.T) {
	var allowed atomic.Bool
	config := graintest.Config{Rules: []rules.Rule{
		rules.Read(Tasks, rules.SignedIn),
		rules.Write(Tasks, func(context.Context, rules.Request[string]) (bool, error) { return allowed.Load(), nil }),
	}}

	inTeam(t, config, func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada", Title: "new"}))
		c.update(ada, finish)
		c.push(ada)
		allowed.Store(true)
		ada.Dismiss(ada.Refused()[0])
		require.NoError(t, ada.Redo(c.ctx, ada.Refused()...))

		c.push(ada)
		c.shows(Task{Owner: "ada", Title: "first", Done: true}, ada)
	})
}

func TestARefusalShowsTheUpdatedRecord(t *testing.T) {
	inTeam(t, boardRules(), func(t *testing.T, c *team) {
		require.NoError(t, board(c.Silo(0)).Set(c.ctx, "u", first))
		bob := c.offline("bob", edge.Config{})
		c.update(bob, func(t *Task) {
			t.Title = ""
			t.Done = true
		})
		c.push(bob)
		wrote := func() map[string]Task { return maps.Collect(must(board(bob.Refused()[0]).All(c.ctx))) }
		require.Equal(t, map[string]Task{"t": {Owner: "ada", Done: true}}, wrote())
		c.shows(first, bob)

		require.NoError(t, board(c.Silo(0)).Remove(c.ctx, "t"))
		c.push()
		require.Equal(t, map[string]Task{"t": {Done: true}}, wrote())
	})
}
