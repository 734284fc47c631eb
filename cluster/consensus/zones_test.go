package consensus

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestABuildWithoutZonesIsNotElectedWhileZonesCount(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ zoned, knowsZones, leads bool }{
		"an old build":               {zoned: true},
		"a new build":                {zoned: true, knowsZones: true, leads: true},
		"an old build without zones": {leads: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3, func(*Config) {})
				lead := c.leader()
				candidate := (lead + 1) % 3
				for _, other := range []int{lead, (lead + 2) % 3} {
					require.NoError(t, c.ids[other].SetZoned(tc.zoned))
					require.NoError(t, c.ids[other].Meet(Run{Store: c.founders[candidate].ID, Number: 1, KnowsZones: tc.knowsZones}))
				}
				c.propose(lead, "before")
				err := c.groups[lead].HandTo(c.founders[candidate])
				require.Equal(t, tc.leads, c.leader() == candidate, "handing over: %v", err)
				require.Equal(t, "2", c.propose(c.leader(), "after"))
			})
		})
	}
}
