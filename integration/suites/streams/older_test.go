package streams

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
)

// database writes to its storage, and to a copy until the backup is taken.
type database struct {
	now, copy atomic.Pointer[state.Memory]
}

func (*database) Ping(context.Context) error { return nil }

func (d *database) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	return d.now.Load().Load(ctx, by, fields)
}

func (d *database) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if c := d.copy.Load(); c != nil {
		if _, err := c.Save(ctx, by, f, r); err != nil {
			return "", err
		}
	}

	return d.now.Load().Save(ctx, by, f, r)
}

func TestAStoreThatIsOlderThanTheClusterIsNoticed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &database{}
		backup := &state.Memory{}
		d.now.Store(&state.Memory{})
		d.copy.Store(backup)

		c := graintest.StartWith(t, graintest.Config{Silos: 2, Grains: saved.Grains(), States: d})
		warnings := func() string {
			time.Sleep(25 * time.Second)
			r, err := c.Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return strings.Join(r.Warnings, "\n")
		}
		require.Empty(t, warnings())

		d.copy.Store(nil)
		require.Empty(t, warnings())
		d.now.Store(backup)
		require.Contains(t, warnings(), "the storage of states is older than the cluster expects")

		for i := range 2 {
			require.NoError(t, c.Stop(t.Context(), i))
			c.Restart(i)
		}

		require.Contains(t, warnings(), "is as it was about")
		c.Advance(time.Hour)
		require.Empty(t, warnings())

		d.now.Store(&state.Memory{})
		require.Contains(t, warnings(), "is empty or another one")
	})
}
