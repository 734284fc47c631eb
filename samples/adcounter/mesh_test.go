package adcounter_test

import (
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

var nodes = flag.Int("nodes", 16, "the size of the mesh on which a query spreads; the bar is 256")

func TestTheServerSelectsAdvertisementsByAQuery(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	s := sim.New(1, overlaytest.SimConfig())
	m := meshtest.New(s, mesh.Config{Name: "ads", Grains: adcounter.Grains(), Period: time.Second})
	defer m.Close()

	interested := func(id machine.NodeID) bool { return id%4 != 0 }
	m.Configure = func(id machine.NodeID, c *mesh.Config) {
		if !interested(id) {
			c.Interest = []mesh.Interest{mesh.Family(adcounter.Counted)}
		}
	}

	m.Grow(*nodes)
	s.RunFor(20 * time.Second)
	server := m.Node(1)
	publish := func(ad adcounter.AdID, banner string) {
		require.NoError(t, adcounter.Publish(ctx, server, adcounter.Offer{Contract: adcounter.Contract{Ad: ad}, Banner: banner}, 1e6))
	}

	// eachPhone lets the writes spread, and then gives check what each interested node shows.
	eachPhone := func(check func(shown []adcounter.AdID, err error)) {
		s.RunFor(20 * time.Second)
		for id := machine.NodeID(1); int(id) <= *nodes; id++ {
			page, err := adcounter.Show(ctx, m.Node(id))
			if !interested(id) {
				require.ErrorIs(t, err, mesh.ErrNoInterest)
				continue
			}

			var shown []adcounter.AdID
			for _, o := range page {
				shown = append(shown, o.Contract.Ad)
			}

			check(shown, err)
		}
	}

	allShow := func(want ...adcounter.AdID) {
		eachPhone(func(shown []adcounter.AdID, err error) {
			require.NoError(t, err)
			require.Equal(t, want, shown)
		})
	}

	publish("a", "Rosé wine")
	publish("b", "Green tea")
	publish("c", "Red wine")
	allShow("a", "b", "c")

	require.NoError(t, adcounter.Select(ctx, server, query.Where(query.Words("WINE", adcounter.Banner)).OrderBy(adcounter.Banner.Asc())))
	allShow("c", "a")

	publish("d", "Rose tea")
	second := query.Where(query.Or(query.Words("rose", adcounter.Banner), adcounter.Ad.Eq("b"))).OrderBy(adcounter.Ad.Desc()).Size(2)
	require.NoError(t, adcounter.Select(ctx, server, second))
	allShow("d", "b")

	const ofALaterBuild = `{"where":{"field":"Region","eq":"north"}}`
	require.ErrorIs(t, adcounter.Select(ctx, server, ofALaterBuild), query.ErrInvalid)
	require.NoError(t, adcounter.Selection.On(server).Set(ctx, ofALaterBuild))

	eachPhone(func(shown []adcounter.AdID, err error) {
		require.Empty(t, shown)
		require.ErrorIs(t, err, query.ErrInvalid)
		require.ErrorContains(t, err, `Offer has no field "Region" in this build`)
	})
}
