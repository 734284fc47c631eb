package ledgers

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// offered counts the entries that the log gives to an FSM.
type offered struct {
	*FSM
	entries int
}

func (o *offered) Apply(pos uint64, entry []byte) []byte {
	o.entries++
	return o.FSM.Apply(pos, entry)
}

// A halted ledger is outdated. An epoch that began at its position would tell every later start that the entries after it are
// lost.
func TestAHaltedLedgerNeitherAnswersNorBeginsAnEra(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &offered{FSM: newFSM(t, taken)}
		self := consensus.Server{ID: "a", Addr: "a:1"}
		f.halt = func(error) {}
		group, err := consensus.Open(t.Context(), consensus.Config{
			Self: self, Founders: []consensus.Server{self}, ClusterID: "c", Network: &consensus.Network{}, FSM: f, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, group.Close()) }()
		_, err = group.AwaitLeader(t.Context())
		require.NoError(t, err)
		_, err = group.Propose(t.Context(), txEntry(1, 1))
		require.NoError(t, err)

		const laterFormat = 0xfe
		_, proposed := group.Propose(t.Context(), []byte{laterFormat})
		history := epochs.New(epochs.Config{Ledger: f.ledger, Self: &identity.Self{}})
		require.Error(t, history.Begin(t.Context(), group))
		synctest.Wait()
		require.Equal(t, 2, f.entries, "an epoch was appended")

		require.ErrorIs(t, proposed, consensus.ErrInDoubt, "other replicas may apply the entry")
		require.ErrorAs(t, group.Barrier(t.Context()), new(*commit.Unknown))
		require.ErrorAs(t, group.WaitApplied(t.Context(), 2), new(*commit.Unknown))
		require.EqualValues(t, 1, group.AppliedIndex())
	})
}
