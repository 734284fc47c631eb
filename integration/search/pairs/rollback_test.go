package pairs_test

import (
	"bytes"
	"context"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/simulatedtime"
)

// firstExpiry is a provider that stores each value with the time of expiry of its first save. Release 811117a does that to
// a struct that keeps unknown fields.
type firstExpiry struct {
	state.Memory
	ends sync.Map // by grain
}

func (p *firstExpiry) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if value, end := wire.CutExpiry(r.Value); !end.IsZero() {
		first, _ := p.ends.LoadOrStore(by.Grain, end)
		r.Value = wire.AppendExpiry(bytes.Clone(value), first.(time.Time))
	}
	return p.Memory.Save(ctx, by, f, r)
}

func TestAValueWithAnOldTimeOfExpiryOutlastsARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := newSite(t, 1, silo.Config{Grains: simulatedtime.Grains(), States: &firstExpiry{}})
		s.start(0)
		const beforeBackup, afterBackup, newAfterBackup = "renewed before the backup", "renewed after it", "created after it"

		save := func(keys ...string) {
			for _, key := range keys {
				require.NoError(t, simulatedtime.GetDraft(s.silos[0], key).Save(ctx, key))
			}
		}

		save(beforeBackup, afterBackup)
		time.Sleep(3 * time.Minute)
		save(beforeBackup)

		config := s.clientConfig()
		config.Listen = "operator:1"
		operator, err := cluster.Operate(ctx, config, "")
		require.NoError(t, err)
		backup := filepath.Join(t.TempDir(), "backup")
		_, err = operator.Backup(ctx, backup, cluster.BackupOptions{})
		require.NoError(t, err)
		require.NoError(t, operator.Close())

		save(newAfterBackup)
		time.Sleep(5 * time.Minute)
		save(afterBackup, newAfterBackup)

		s.stop(0)
		s.dir = t.TempDir()
		_, err = cluster.RestoreBackup(backup, s.dataDir(0))
		require.NoError(t, err)
		s.start(0)

		texts := func() (all []string) {
			for _, key := range []string{beforeBackup, afterBackup, newAfterBackup} {
				text, err := simulatedtime.GetDraft(s.silos[0], key).Text(ctx)
				require.NoError(t, err)
				all = append(all, text)
			}

			return all
		}

		time.Sleep(9 * time.Minute)
		require.Equal(t, []string{beforeBackup, afterBackup, newAfterBackup}, texts())
		time.Sleep(2 * time.Minute)
		require.Equal(t, []string{"", "", ""}, texts())
	})
}
