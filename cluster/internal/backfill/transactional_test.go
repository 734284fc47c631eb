package backfill

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAStateThatWasDeletedAfterItsListingIsNotMadeAgain(t *testing.T) {
	t.Parallel()
	source := transactionalSource{version: 2, store: wire.Store{Older: func(record []byte, version uint32) bool { return wire.VersionOf(record) < version }}}
	c := converted{read: commit.Read{Key: commit.StateKey{Grain: wire.NewID("k", "gone"), State: 1}}, outcome: &outcome{}}
	require.False(t, source.convert(t.Context(), Replica{Ledger: commit.NewLedger(commit.Config{})}, &c))
	require.NoError(t, c.outcome.err)
}
