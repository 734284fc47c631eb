package location_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/location"
	"github.com/martinelli-go/martinelli/integration/suites/location/regenerated"
	"github.com/martinelli-go/martinelli/integration/suites/location/server"
	"github.com/martinelli-go/martinelli/integration/suites/location/testdata/released"
)

// fixture is a cluster of three silos with all grains of this folder.
type fixture struct {
	*graintest.Cluster
	*server.Script
}

// withCluster runs a test on a new cluster, under simulated time.
func withCluster(t *testing.T, config graintest.Config, test func(t *testing.T, f fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		script := new(server.Script)
		config.Silos = 3
		config.Grains = slices.Concat(location.Grains(), server.Grains(script), regenerated.Grains(), released.Grains())
		test(t, fixture{graintest.StartWith(t, config), script})
	})
}

// everywhere calls test with each silo, and with the client. So one caller is local to any grain, and three are remote.
func (f fixture) everywhere(t *testing.T, test func(caller grains.Caller)) {
	t.Helper()
	callers := map[string]grains.Caller{"silo 0": f.Silo(0), "silo 1": f.Silo(1), "silo 2": f.Silo(2), "the client": f.Client}
	for _, name := range slices.Sorted(maps.Keys(callers)) {
		t.Log("calling from", name)
		test(callers[name])
	}
}

// session returns an untrusted session. Each one connects to the next silo.
func (f fixture) session(t *testing.T) grains.Caller {
	t.Helper()
	session, err := f.Device("ada").Online(t.Context())
	require.NoError(t, err)
	return session
}
