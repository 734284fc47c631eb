package consensus

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// slowLog asks a function before it stores entries.
type slowLog struct {
	raft.LogStore
	before func([]*raft.Log) error
}

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	if err := l.before(entries); err != nil {
		return err
	}
	return l.LogStore.StoreLogs(entries)
}

// One follower is dead, so the leader's disk is a part of the majority.
func TestNothingFollowsFromAnEntryBeforeTheLeaderHasSyncedIt(t *testing.T) {
	t.Parallel()
	for _, syncErr := range []error{nil, errDisk} {
		t.Run(fmt.Sprint(syncErr), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var leader atomic.Value
				synced := make(chan error)
				c, _, _ := onDisks(t, 3, func(cfg *Config) {
					self := cfg.Self
					cfg.wrapLog = func(log raft.LogStore) raft.LogStore {
						return slowLog{log, func(entries []*raft.Log) error {
							if leader.Load() == self && holds(entries, "slow") {
								return <-synced
							}
							return nil
						}}
					}
				})
				defer close(synced)

				l := c.leader()
				follower := (l + 1) % 3
				c.kill((l + 2) % 3)
				c.propose(l, "a")
				time.Sleep(100 * time.Millisecond)
				leader.Store(c.servers[l])
				end := c.groups[follower].Stats().LogIndex
				p, err := c.groups[l].Submit([]byte("slow"))
				require.NoError(t, err)

				time.Sleep(time.Second)
				require.Equal(t, end+1, c.groups[follower].Stats().LogIndex, "it is sent meanwhile")
				require.Equal(t, []string{"a"}, c.fsms[l].all())
				require.Equal(t, []string{"a"}, c.fsms[follower].all())

				synced <- syncErr
				_, err = p.Wait(within(t, patienceOfTests))
				time.Sleep(time.Second)
				want := []string{"a", "slow"}
				require.ErrorIs(t, err, syncErr)

				if syncErr != nil {
					require.ErrorIs(t, err, ErrInDoubt)
					want = want[:1]
				}

				require.Equal(t, want, c.fsms[l].all())
				require.Equal(t, want, c.fsms[follower].all())
			})
		})
	}
}

// A follower acknowledges an entry that it finds in its log.
func TestAFormerLeaderFindsNoEntryThatItHasNotSynced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &asyncLog{LogStore: raft.NewInmemStore()}
		w := &pendingWrite{entries: []*raft.Log{{Index: 7}}, done: make(chan struct{})}
		l.pending.Store(w)
		time.AfterFunc(time.Second, func() {
			w.err = errDisk
			close(w.done)
		})

		require.ErrorIs(t, l.GetLog(7, new(raft.Log)), errDisk)
	})
}
