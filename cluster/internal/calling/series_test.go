package calling

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type known struct {
	Registrar
	as Identity
}

func (k known) Identity() Identity { return k.as }

func TestIDsAreAnsweredInOrder(t *testing.T) {
	t.Parallel()

	n := known{as: Identity{Cluster: "c", Principal: "alice"}}
	s := Series{owner: n.Identity(), number: 7, ackedAbove: map[uint64]struct{}{}}
	first, second := s.nextID(n), s.nextID(n)
	s.Answer(second)
	require.Zero(t, s.Answered(first), "the ledger would forget an id that may be asked about")

	s.Answer(first)
	require.EqualValues(t, 2, s.Answered(first))
	require.Zero(t, s.nextID(known{as: Identity{Cluster: "c", Principal: "bob"}}))
	require.Zero(t, s.nextID(known{as: Identity{Cluster: "d", Principal: "alice"}}))

	for range window {
		require.NotZero(t, s.nextID(n))
	}

	require.Zero(t, s.nextID(n), "a crowded series goes on")
}

type silentLedger struct{ known }

func (silentLedger) Context() context.Context { return context.Background() }

func (silentLedger) Register(ctx context.Context) (wire.BlockID, error) {
	<-ctx.Done()
	return wire.BlockID{}, ctx.Err()
}

func TestCallsWithShortDeadlinesGoOnWithoutALedger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewSeries()
		var inTime []bool
		for range 6 {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			require.Zero(t, s.OfCall(ctx, silentLedger{}))
			inTime = append(inTime, ctx.Err() == nil)
			cancel()
		}

		require.Equal(t, []bool{false, false, false, false, true, true}, inTime)
	})
}
