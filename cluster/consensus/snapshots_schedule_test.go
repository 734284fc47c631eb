package consensus

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// ballast is a state of one size, however many entries there are.
type ballast struct {
	size  int
	taken atomic.Int64
}

func (b *ballast) Apply(uint64, []byte) []byte { return nil }

func (b *ballast) Snapshot() (Capture, error) {
	b.taken.Add(1)
	return Bytes(make([]byte, b.size)), nil
}

func (b *ballast) Restore(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// Both the log on the disk and how often the state is written are in proportion to the state, for entries of any size.
func TestSnapshotsAreDueByBytes(t *testing.T) {
	t.Parallel()
	const least = 256 << 10
	for _, c := range []struct{ state, entry, entries int }{
		{state: 1 << 10, entry: 16 << 10, entries: 200}, // few large entries
		{state: 1 << 10, entry: 10, entries: 1000},      // many small ones, of which each costs batchCost
		{state: 1 << 20, entry: 16 << 10, entries: 400}, // a state larger than the least
	} {
		fsm := &ballast{size: c.state}
		trio, _, _ := onDisks(t, 1, func(cfg *Config) {
			cfg.FSM = fsm
			cfg.SnapshotAfter = least
			cfg.TrailingLogs = 1
			cfg.Segment = 64 << 10
		})

		g := trio.groups[trio.leader()]
		due := int64(max(least, c.state))
		cost := int64(c.entry + batchCost)
		for i := range c.entries {
			_, err := g.Propose(t.Context(), make([]byte, c.entry))
			require.NoError(t, err)
			if g.fsmAdapter.schedule.isDue() { // on a busy machine the entries would outrun the snapshot
				require.Eventually(t, func() bool { return !g.fsmAdapter.schedule.isDue() }, patienceOfTests, time.Millisecond, "%+v: entry %d", c, i)
			}

			require.GreaterOrEqual(t, fsm.taken.Load(), int64(i+1)*cost/(due*3/2+cost), "%+v: entry %d", c, i)
		}

		require.LessOrEqual(t, fsm.taken.Load(), int64(c.entries)*(cost+64)/due+1, "%+v: one more than that, before its size is known", c)
		require.EventuallyWithT(t, func(t *assert.CollectT) { // the log is cut after a snapshot is written
			first, err := g.storage.log.FirstIndex()
			require.NoError(t, err)
			last, err := g.storage.log.LastIndex()
			require.NoError(t, err)
			require.Less(t, int64(last-first)*cost, 4*due, "%+v: what is behind the snapshot before the newest goes", c)
		}, patienceOfTests, time.Millisecond)
	}
}

// The size of a snapshot counts after a restart, too.
func TestAfterARestartTheStateIsNotWrittenAtOnce(t *testing.T) {
	t.Parallel()

	fsm := &ballast{size: 1 << 20}
	trio, _, _ := onDisks(t, 1, func(cfg *Config) {
		cfg.FSM = fsm
		cfg.SnapshotAfter = 64 << 10
	})
	require.NoError(t, trio.groups[trio.leader()].Snapshot())

	trio.kill(0)
	trio.start(0)
	g := trio.groups[trio.leader()]
	for range 40 {
		_, err := g.Propose(t.Context(), make([]byte, 16<<10))
		require.NoError(t, err)
	}

	require.EqualValues(t, 1, fsm.taken.Load())
}
