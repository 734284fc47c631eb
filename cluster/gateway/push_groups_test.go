package gateway

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo of an earlier release would halt at the entry. The device session has no Propose, so an entry would end the test.
func TestNoGroupReachesALedgerThatDoesNotKnowThem(t *testing.T) {
	t.Parallel()
	d := &deviceSession{holds: &Holds{config: HoldsConfig{MayGroup: func() error { return errors.New("upgrade") }}}, node: &Guest{}}
	for _, group := range []commit.Group{{ID: 1, Size: 1}, {ID: 1, Size: 2}, {Index: 1}} {
		h := commit.HandIn{Changes: []commit.Change{{Variable: wire.NewID("notes", "ada"), Group: group}}}
		require.True(t, h.HasGroup())
		handed, err := d.proposeInOrder(t.Context(), h)
		require.NoError(t, err)
		require.Equal(t, []commit.Answered{{Sequence: h.Changes[0].Sequence(), Stop: commit.CauseLater, Reason: "upgrade"}}, handed.Sequences)
	}
}
