package consensus

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// An initial member and a store that joined later are removed and added again, twice. Each resumes from its log, replays its own
// removal in it, and votes again.
func TestARecalledStoreGoesOnFromItsLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(c *Config) { c.Returns = true })
		recall := func(i int) {
			c.change(func(ctx context.Context, g *Group, at uint64) error { return g.Add(ctx, c.servers[i], at) })
			require.NoError(t, c.ids[i].Recall("test", membersOn(c.groups[c.leader()]).Version))
			c.start(i)
			c.promote(i)
			eventually(t, func() bool { return c.status(i) == Voter })
		}

		late := c.spare()
		recall(late)

		for round, i := range []int{0, late, 0, late} {
			c.kill(i)
			c.remove(i)
			c.start(i)
			eventually(t, func() bool { return c.status(i) == Removed })
			c.kill(i)
			require.ErrorIs(t, c.open(i), ErrRemoved)

			for n := range 3 * maxAppendEntries { // more than come with the removal
				c.propose(c.leader(), fmt.Sprint(round, n))
			}

			recall(i)
			require.Equal(t, c.fsms[c.leader()].all(), c.fsms[i].all())
		}
	})
}

func TestAKeptPartThatIsLostIsNoticed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, lost := range []bool{false, true, true} {
		s, err := OpenStore(dir)
		require.NoError(t, err)
		_, err = s.KeptPart("ledger-1")
		if lost {
			require.ErrorAs(t, err, new(*Damaged))
		} else {
			require.NoError(t, err)
		}

		require.NoError(t, s.Close())
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "ledger-1")))
	}
}

func TestSettingsAreFixedByAPromise(t *testing.T) {
	t.Parallel()

	s := memoryIdentity("a")
	require.NoError(t, s.Settle("one"))
	require.Equal(t, settingsFormat, s.Form(), "older builds must refuse it")
	require.NoError(t, s.Settle("two"))
	require.NoError(t, s.savePromise([]Server{{ID: "a", Addr: "a:1"}}))
	require.NoError(t, s.Settle("two"))
	require.ErrorAs(t, s.Settle(""), new(*OtherSettings))
}

// A build that knows no settings sends none, and does not look at those of the answer.
func TestAStoreWithOtherSettingsIsNotAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, nil)
		require.NoError(t, c.ids[0].update(func(st *storeState) { st.Settings = "several" }))
		g := c.groups[c.leader()]
		_, err := g.Admit(t.Context(), Application{Server: Server{ID: "old", Addr: "old:1"}, ClusterID: "test"})
		require.NoError(t, err)
		require.Len(t, membersOn(g).List, 1)
	})
}
