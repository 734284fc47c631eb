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
		r := &snapshotReader{store: s, meta: &snapshotMeta{SnapshotMeta: raft.SnapshotMeta{ID: "one", Index: 10}}, opened: time.Now()}
		require.NoError(t, disk.MakeDir(s.fsys, r.dir()))
		require.NoError(t, s.pin(r))

		for range 3 {
			time.Sleep(stallTimeout - time.Second)
			require.Equal(t, []any{uint64(9), false, true}, []any{s.limitForTransfers(20), s.beginRemoval("one"), r.renew()})
		}

		time.Sleep(stallTimeout + time.Second)
		require.Equal(t, []any{uint64(20), true, false}, []any{s.limitForTransfers(20), s.beginRemoval("one"), r.renew()})
	})
}
