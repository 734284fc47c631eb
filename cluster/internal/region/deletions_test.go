package region

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// The directory of logins relies on this: a region that has a deletion knows whether it lacks the writes before it.
func TestDeletionsFromATransferArePassedOnWithItsVector(t *testing.T) {
	w := calmWorld(t, 30_000)
	w.sender = Sender{}
	w.readEvery = 0
	eu, us, asia := w.three()
	w.requireRest()

	const sets = 1000
	w.Cut(eu.node, us.node)
	w.Cut(eu.node, asia.node)
	for i := range sets {
		eu.do(commit.Erase{Grain: setID(strconv.Itoa(i)), Variable: true})
	}
	eu.do(commit.Tidy{}) // It trims the log.
	w.RunFor(10 * time.Second)

	sender := eu.leader.Region()
	require.NotEmpty(t, sender.Trimmed())
	deletions := commit.Serial{Origin: sender.ID.Origin(), Number: sender.Has().Of(sender.ID.Origin())}

	w.onImport = func(c *cluster, batch commit.Import) {
		if c == asia && len(batch.Entries) > 0 {
			require.GreaterOrEqual(t, batch.Has.Of(deletions.Origin), deletions.Number)
		}
	}

	w.Heal()
	w.Cut(eu.node, asia.node)
	w.RunFor(time.Minute)

	require.Len(t, asia.deleted, sets)
}
