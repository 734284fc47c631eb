package main

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

func TestTurnsThatWereNotKept(t *testing.T) {
	t.Parallel()
	require.Empty(t, earlyTurns([]*operation{reg(1, raise, 0, 1, 0), reg(2, register.Read, 0, 1, 7)}))
	bad := earlyTurns([]*operation{reg(1, raise, 0, 1, 0), reg(2, raise, 0, 1, 1)})
	require.Len(t, bad, 1)
	require.Equal(t, checkTurns, bad[0].Check)
}

func TestCollisionsReadTheHottestListBeforeTheyAppend(t *testing.T) {
	t.Parallel()

	w := &walks{ledgers: 6}
	r := rand.New(rand.NewPCG(1, 2))
	for range fullList - 1 { // no list is replaced
		o := w.drawCollision(r)
		a, b := o.Steps[0].Key, o.Steps[2].Key
		require.Equal(t, []lists.Step{{Key: a}, {Key: a, Append: 1}, {Key: b}, {Key: b, Append: 1}}, o.Steps)
		require.Contains(t, []lists.Key{a, b}, w.key(hottest, 0))
		require.Equal(t, 1, w.span(o))
	}
}
