package consensus

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A voter is down while another store gets a vote. Those two are then a majority, although the voter does not know it.
func TestAVoterElectsACandidateWhosePromotionItHasMissed(t *testing.T) {
	t.Parallel()

	for name, knowsStore := range map[string]bool{"a non-voter in its configuration": true, "absent from its configuration": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3, nil)
				leader := c.leader()
				lagging := (leader + 1) % 3
				demoted := (leader + 2) % 3
				promoted := c.spare()

				if !knowsStore {
					c.kill(lagging)
				}
				c.join(promoted)
				if knowsStore {
					eventually(t, func() bool { return len(membersOn(c.groups[lagging]).List) == 4 })
					c.kill(lagging)
				}

				c.promote(promoted)
				c.change(func(ctx context.Context, g *Group, at uint64) error { return g.Demote(ctx, c.servers[demoted].ID, at) })
				c.propose(leader, "before")

				c.kill(leader)
				c.kill(demoted)
				c.start(lagging)

				require.Equal(t, promoted, c.leader())
				c.propose(promoted, "after")
				require.Equal(t, []string{"before", "after"}, c.fsms[promoted].all())
			})
		})
	}
}
