package omissions

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

var long = flag.Bool("long", false, "search with more seeds and larger sets, and beyond the lineages")

// packet is a message of any of the protocols.
type packet struct {
	kind string
	body any
}

var network = sim.Config[packet]{
	Type:   func(p packet) string { return p.kind },
	Format: func(p packet) string { return fmt.Sprintf("%.160s", fmt.Sprintf("%s %+v", p.kind, p.body)) },
	Trace:  80,
}

type (
	run  = omit.Run[packet]
	env  = sim.Env[packet]
	post = func(to machine.NodeID, p packet) // over the simulated network, or over an overlay
)

// depths are the sizes of the sets that a scenario must survive.
type depths struct {
	short, long int // along the lineages
	wide        int // among all that happened before an outcome, in the long form
}

// survives searches a scenario that no set may break.
func survives[M any](t *testing.T, name string, d depths, sc omit.Scenario[M]) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()

		if !*long {
			omit.Check(t, 1, sc, omit.Options{Size: d.short})
			return
		}

		t.Run("lineage", func(t *testing.T) { omit.Check(t, 3, sc, omit.Options{Size: d.long, Runs: 500_000}) })
		t.Run("wide", func(t *testing.T) { omit.Check(t, 3, sc, omit.Options{Size: d.wide, Runs: 500_000, Wide: true}) })
	})
}

// breaks searches a scenario with a planted fault. The set must have messages of just these types, and break it again.
func breaks[M any](t *testing.T, name string, sc omit.Scenario[M], failure string, types ...string) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()

		result, err := omit.Search(sc, 1, omit.Options{Size: len(types)})
		require.NoError(t, err)
		t.Log(result)
		c := result.Counterexample
		require.NotNil(t, c, "the search has missed the fault")
		require.ErrorContains(t, c, failure)

		var lost []string
		for i, m := range c.Set {
			lost = append(lost, m.Type)
			_, fails := omit.Replay(sc, c.Seed, slices.Delete(slices.Clone(c.Set), i, i+1)).(*omit.Counterexample)
			require.False(t, fails, "the set is not minimal: it does not need %v", m)
		}

		require.ElementsMatch(t, types, lost)
		set, err := omit.Parse(c.Set.String())
		require.NoError(t, err)
		require.Equal(t, c, omit.Replay(sc, c.Seed, set))
	})
}

// must ends a run, which then counts as failed.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
