package consensus

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// A log that follows on a snapshot begins with the entry after it.
func TestALogBeginsBehindItsSnapshot(t *testing.T) {
	t.Parallel()

	l, err := openLog(disk.OS, t.TempDir(), osSegmentSize, hclog.NewNullLogger())
	require.NoError(t, err)
	defer l.Close()

	for i := uint64(2); i < 20; i++ {
		require.NoError(t, l.StoreLog(&raft.Log{Index: i, Term: 2, Data: []byte("x")}))
		for j := uint64(2); j <= i; j++ {
			require.NoError(t, l.GetLog(j, &raft.Log{}), "entry %d of %d", j, i)
		}
	}

	require.ErrorIs(t, l.GetLog(1, &raft.Log{}), raft.ErrLogNotFound)
}
