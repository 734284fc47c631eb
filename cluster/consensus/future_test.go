package consensus

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// stalled is a state machine that waits before it applies what is not empty.
type stalled struct {
	journal
	goOn chan struct{}
}

func (s *stalled) Apply(position uint64, entry []byte) []byte {
	<-s.goOn
	return s.journal.Apply(position, entry)
}

// What raft has committed, and not handed to the state machine when it is shut down, it never answers.
func TestClosedGroupAnswersWhatRaftForgets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fsm := &stalled{goOn: make(chan struct{})}
		c := newTrio(t, 1, func(cfg *Config) { cfg.FSM = fsm })
		g := c.groups[c.leader()]
		const entries = 32 // raft answers each or forgets it, by chance
		answers := make(chan error, entries)
		for range entries {
			end := g.raft.LastIndex()
			future := g.apply(appendEntry([]byte{batchVersion}, []byte("x")), enqueueTimeout)
			go func() { answers <- future.Error() }()
			eventually(t, func() bool { return g.raft.CommitIndex() > end })
		}

		closed := make(chan error, 1)
		go func() { closed <- g.Close() }()
		eventually(t, func() bool { return g.raft.State() == raft.Shutdown })
		close(fsm.goOn)
		waitFor := within(t, patienceOfTests)
		forgotten := 0
		for range entries {
			select {
			case err := <-answers:
				if errors.Is(err, raft.ErrRaftShutdown) {
					forgotten++
				}
			case <-waitFor.Done():
				require.FailNow(t, "an answer never comes")
			}
		}

		require.Positive(t, forgotten)
		require.NoError(t, <-closed)
	})
}
