package host

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// After a restart of all silos, the others vote before they are admitted again.
func TestAProcessWaitsWhileMostSilosAreStarting(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		setOthers := func(state view.State) {
			v := w.views.Current()
			silos := slices.Clone(v.Members)
			for i := range silos {
				silos[i].Voter = true
			}
			silos[1].State = state
			silos[2].State = state
			w.views.Set(view.Frozen(v.Number+1, nil, silos...))
			time.Sleep(time.Second)
		}
		read := func(catchUp wire.Level) error {
			ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) {
				c.Process = &wire.ProcessAccess{Kind: "process", Token: 1, CatchUp: catchUp}
			})

			return w.host(0).Read(ctx, theBag, func(wire.Object) {})
		}

		setOthers(view.Dead)
		require.ErrorContains(t, read(wire.All), "most silos are still starting")
		require.NoError(t, read(wire.Majority), "a process does not wait for ever")

		setOthers(view.Active)
		require.NoError(t, read(wire.All))
	})
}
