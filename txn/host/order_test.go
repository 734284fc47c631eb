package host

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// lineup is an Order before a log that notes the sequences of decisions.
type lineup struct {
	order  Order[uint64]
	ledger *commit.Ledger
	groups [][]uint64
	slack  time.Duration
}

func (l *lineup) Queue(seqs []uint64) { l.groups = append(l.groups, append([]uint64(nil), seqs...)) }

// submit submits the decision of a sequence that has read versions of others.
func (l *lineup) submit(seq uint64, read ...uint64) {
	attempt := func(seq uint64) commit.Attempt { return commit.Attempt{ID: commit.ID{Client: 1, Seq: seq}, N: 1} }
	d := commit.Decision{Attempt: attempt(seq), Writes: []commit.Write{{}}}
	for i, r := range read {
		d.Reads = append(d.Reads, commit.Read{Key: commit.StateKey{Grain: wire.NewID("k", "x"), State: uint32(i)}, Version: attempt(r)})
	}

	l.order.Submit(l, l.ledger, []link.Proposed{{Entry: commit.EncodeEntry(d), Locked: true, Slack: l.slack}}, []uint64{seq})
}

// after returns what is queued within d.
func (l *lineup) after(d time.Duration) (groups [][]uint64) {
	time.Sleep(d)
	synctest.Wait()
	l.order.mu.Lock()
	defer l.order.mu.Unlock()

	groups = l.groups
	l.groups = nil
	return groups
}

func inLineup(t *testing.T, f func(t *testing.T, l *lineup)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &lineup{ledger: commit.NewLedger(commit.Config{})}
		f(t, l)
		require.Empty(t, l.after(2*chainWaitFactor*tuning.Get().OrderTime))
		require.Empty(t, l.order.waitersByAttempt)
		require.Empty(t, l.order.held)
	})
}

func TestADecisionWaitsForThoseThatItHasRead(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		l.submit(3, 2, 1)
		l.submit(2, 1)
		l.submit(1)
		l.submit(4, 3)
		require.Equal(t, [][]uint64{{1, 2, 3}, {4}}, l.after(0))

		l.submit(6, 5) // 5 never comes
		l.submit(7, 5)
		require.Empty(t, l.after(tuning.Get().OrderTime-1))
		require.Equal(t, [][]uint64{{6, 7}}, l.after(1))
	})
}

func TestAChainInAnyOrderIsQueuedAtOnce(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		chain := []uint64{1}
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(500) {
			l.submit(uint64(i+2), uint64(i+1))
			chain = append(chain, uint64(len(chain)+1))
		}

		require.Empty(t, l.after(tuning.Get().OrderTime/2))
		l.submit(1)
		require.Equal(t, [][]uint64{chain}, l.after(0))
	})
}

func TestADecisionDoesNotOvertakeOneThatIsHeld(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		l.submit(3, 2)
		require.Empty(t, l.after(tuning.Get().OrderTime*3/4))
		l.submit(2, 1)
		require.Empty(t, l.after(tuning.Get().OrderTime*3/4))

		l.submit(1)
		require.Equal(t, [][]uint64{{1, 2, 3}}, l.after(0))
	})
}

func TestDecisionsThatWaitForEachOtherAreQueued(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		l.submit(1, 2)
		l.submit(2, 1)
		l.submit(3, 3)
		require.Equal(t, [][]uint64{{1, 2, 3}}, l.after(tuning.Get().RingTime))
	})
}

func TestThoseThatWaitForAnAbortedAttemptAreQueuedAtOnce(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		l.submit(2, 1)
		l.submit(3, 2)
		l.order.Forgo(commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1})
		l.submit(4, 1)
		require.Equal(t, [][]uint64{{2, 3}, {4}}, l.after(0))
	})
}

func TestDecisionsWithSlackShareABatch(t *testing.T) {
	inLineup(t, func(t *testing.T, l *lineup) {
		l.slack = 4 * time.Millisecond
		l.submit(1)
		require.Empty(t, l.after(time.Millisecond))

		l.submit(2, 1)
		require.Empty(t, l.after(3*time.Millisecond-1))
		require.Equal(t, [][]uint64{{1, 2}}, l.after(1))

		l.submit(3)
		l.slack = time.Millisecond
		l.submit(4)
		require.Equal(t, [][]uint64{{3, 4}}, l.after(time.Millisecond))

		l.submit(5)
		l.slack = 0
		l.submit(6)
		require.Equal(t, [][]uint64{{5, 6}}, l.after(0))
	})
}
