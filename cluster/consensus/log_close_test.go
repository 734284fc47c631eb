package consensus

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/require"
)

// An erasure may still purge the log while its silo stops.
func TestTheLogMayBeClosedWhileItIsUsed(t *testing.T) {
	t.Parallel()

	calls := []func(*raftLog) error{
		func(l *raftLog) error { return l.DeleteRange(1<<40, 1<<41) },
		func(l *raftLog) error { return l.GetLog(1, new(raft.Log)) },
		func(l *raftLog) error { _, err := l.FirstIndex(); return err },
		func(l *raftLog) error { _, err := l.LastIndex(); return err },
	}

	// Appends keep the lock of raft-wal busy, so that other calls wait for it, and Close can overtake them.
	var last atomic.Uint64
	appendNext := func(l *raftLog) error { return l.StoreLog(entryAt(last.Add(1), 10)) }
	calls = append(slices.Repeat(calls, 4), appendNext)

	for range 20 {
		l, err := openLog(vfs.NewMem(), "log", tornSegment, hclog.NewNullLogger())
		require.NoError(t, err)

		last.Store(0)
		require.NoError(t, appendNext(l))

		errs := make([]error, len(calls))
		var started, users sync.WaitGroup
		started.Add(len(calls))
		for i, call := range calls {
			users.Go(func() {
				started.Done()
				for errs[i] == nil {
					errs[i] = call(l)
					runtime.Gosched()
				}
			})
		}

		started.Wait()
		time.Sleep(time.Millisecond)
		require.NoError(t, l.Close())
		users.Wait()

		for _, err := range errs {
			require.ErrorIs(t, err, wal.ErrClosed)
		}
	}
}
