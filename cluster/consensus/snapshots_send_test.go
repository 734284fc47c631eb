package consensus

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

func TestNothingIsKeptForATransferThatStandsStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := openSnapshots(disk.NewMemory(), "log", slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		r := &snapshotReader{of: s, about: &aboutSnapshot{SnapshotMeta: raft.SnapshotMeta{ID: "one", Index: 10}}, opened: time.Now()}
		require.NoError(t, disk.MakeDir(s.on, r.dir()))
		require.NoError(t, s.hold(r))

		for range 3 {
			time.Sleep(stuck - time.Second)
			require.Equal(t, []any{uint64(9), false, true}, []any{s.needed(20), s.condemn("one"), r.renew()})
		}

		time.Sleep(stuck + time.Second)
		require.Equal(t, []any{uint64(20), true, false}, []any{s.needed(20), s.condemn("one"), r.renew()})
	})
}
