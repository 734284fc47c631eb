package location_test

import (
	"context"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/location"
	"github.com/martinelli-go/martinelli/integration/suites/location/server"
)

// It runs alone, because the fault applies to the whole process.
func TestTheFaultMakesLocalCallsIgnoreTheSetting(t *testing.T) {
	if !faults.Compiled {
		t.Skip("needs the build tag faults")
	}

	t.Setenv(faults.Variable, faults.Consent)
	require.NoError(t, faults.Set(faults.Location))
	t.Cleanup(func() { require.NoError(t, faults.Set(faults.None)) })

	synctest.Test(t, func(t *testing.T) {
		script := &server.Script{Run: func(ctx context.Context, _ grains.Caller) error {
			err, _ := ctx.Value(plainKey{}).(error)
			return err
		}}
		probe := location.GetProbe(graintest.Start(t, 1, server.Grains(script)).Silo(0), 1)

		original := &fs.PathError{Err: fs.ErrClosed}
		require.Same(t, original, probe.Run(context.WithValue(t.Context(), plainKey{}, original)))
		require.EqualError(t, firstError(probe.Times(t.Context(), time.Now().In(location.Tokyo))), "JST")
		require.NoError(t, errorOf(probe.Download(t.Context(), 2<<20)))
	})
}
