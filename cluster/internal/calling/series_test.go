package calling

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type known struct {
	Registrar
	as Identity
}

func (k known) Identity() Identity { return k.as }

func TestIDsAreAnsweredInOrder(t *testing.T) {
	t.Parallel()
	n := known{as: Identity{Cluster: "c", Principal: "alice"}}
	s := Series{of: n.Identity(), number: 7, beyond: map[uint64]struct{}{}}
	first, second := s.take(n), s.take(n)
	s.Answer(second)
	require.Zero(t, s.Answered(first), "the ledger would forget an id that may be asked about")
	s.Answer(first)
	require.EqualValues(t, 2, s.Answered(first))
	require.Zero(t, s.take(known{as: Identity{Cluster: "c", Principal: "bob"}}))
	require.Zero(t, s.take(known{as: Identity{Cluster: "d", Principal: "alice"}}))
	for range window {
		require.NotZero(t, s.take(n))
	}
	require.Zero(t, s.take(n), "a crowded series goes on")
}
