package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo whose ledger is far behind does not know who owns a number. It does not deny access, because the transaction may have
// committed.
func TestASiloThatLagsDeniesNothing(t *testing.T) {
	t.Parallel()
	s := New(Config{Self: &identity.Self{Config: identity.Config{Addr: "a:1"}}, Ledger: commit.NewLedger(commit.Config{})})
	err := s.MayUse(t.Context(), "alice", 2*maxOwnerLag)
	require.ErrorIs(t, err, wire.ErrNotExecuted)
	require.NotErrorIs(t, err, wire.ErrDenied)
}
