package operations

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

func TestNoVariableIsDeletedDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	h := &hosts.Hosts{Blocks: &txnhost.Coordinator{}}
	h.Kinds, h.Blocks.Format = map[string]wire.Kind{record.Name: record.Kind()}, func() int { return commit.DeleteFormat - 1 }
	require.ErrorContains(t, h.DeleteVariable(t.Context(), wire.NewID(record.Name, "ada")), "Finish the upgrade")
}
