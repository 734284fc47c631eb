package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAWriterThatMayNotReadLearnsNoHash(t *testing.T) {
	t.Parallel()
	h := newWorld(t, 1, 1).startAll()[0]
	for _, blind := range []bool{false, true} {
		h.cfg.BlindWriters = blind
		answer, err := h.serve(t.Context(), "", request{op: opMutate, kind: bag.Name, body: add("x"), guarantees: guarantees{session: true}})
		require.NoError(t, err)
		require.Equal(t, blind, answer.stamps[0].Hash == 0)
	}
}
