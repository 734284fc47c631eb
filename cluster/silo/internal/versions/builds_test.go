package versions

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A client that coordinates a transaction passes only this check.
func TestAGlobalVariableIsChangedOnlyWhileTheLedgerHasItAsSuch(t *testing.T) {
	t.Parallel()

	kinds := map[string]wire.Kind{"total": variable.CounterKind(variable.Counter("total", variable.Global))}
	self := &identity.Self{}
	ledger := commit.NewLedger(commit.Config{})
	self.Views = new(view.Holder)
	self.Views.Set(view.Frozen(1, nil, view.Member{Run: view.Run{ID: "a", Incarnation: 1}, State: view.Active, Versions: OfVariables(kinds)}))
	builds := New(Config{Self: self, Kinds: kinds, Ledger: ledger})
	require.NoError(t, builds.Everywhere("total"))
	require.ErrorIs(t, builds.MayChange("total"), wire.ErrUnsupported)

	ledger.Apply(1, commit.EncodeEntry(commit.SetRegion{Cluster: "c", Families: []string{"total"}}))
	require.NoError(t, builds.MayChange("total"))
	ledger.Apply(2, commit.EncodeEntry(commit.SetRegion{Cluster: "c", Drop: []string{"total"}}))
	require.ErrorIs(t, builds.MayChange("total"), wire.ErrDeleted)
}
