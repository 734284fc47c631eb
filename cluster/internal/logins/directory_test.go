package logins

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type keeping struct {
	Region
	has, caughtUp bool
}

func (k keeping) Has(string) bool  { return k.has }
func (k keeping) IsCaughtUp() bool { return k.caughtUp }

func TestDroppingTheFamilyErasesNobody(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{true, false} {
		d := &Directory{Region: keeping{has: kept}, IsDeleted: func(wire.ID) bool { return true }}
		require.Equal(t, kept, d.IsErased("user:ada"))
	}
}

// lagging is a silo whose variables show one element of the ledger only to reads that catch up.
type lagging struct {
	wire.Engine
	variable wire.ID
	element  string
}

func (lagging) Hosted(string) (wire.Kind, bool) { return builtin.Kinds()[1], true }

func (l lagging) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	state := builtin.Kinds()[1].Variable().Lattice.New()
	if id == l.variable && wire.ConsistencyOf(ctx).Level != wire.One {
		verbatim := crdt.Codec[string]{Append: func(b []byte, v string) []byte { return append(b, v...) }}
		if _, err := state.Join(crdt.NewSet[string]().Add(&crdt.Minter{Actor: 1}, l.element).Append(nil, verbatim)); err != nil {
			return err
		}
	}

	use(state)
	return nil
}

func TestAnOfferHasTheTimeOfAnErasureThatHasJustArrived(t *testing.T) {
	t.Parallel()
	s := Shared{Directory: &Directory{Region: keeping{has: true}}, key: "key"}
	erased := s.nextDerived("ada")
	s.IsDeleted = func(id wire.ID) bool { return id == idOf(erased) }
	s.Place = wire.NewPlace(lagging{wire.Of(wire.AtPlace{}), idOf(s.nextDerived(erased)), previousErasurePrefix + "17"})
	principal, at, err := s.Offer(t.Context(), "ada")
	require.NoError(t, err)
	require.Equal(t, s.nextDerived(erased), principal)
	require.EqualValues(t, 17, at)

	s.Place = wire.NewPlace(lagging{Engine: wire.Of(wire.AtPlace{})}) // Only the deletion has arrived.
	_, _, err = s.Offer(t.Context(), "ada")
	require.ErrorIs(t, err, wire.ErrNotExecuted)

	s.Region = keeping{has: true, caughtUp: true} // The ledger has the time, and its variable does not show it yet.
	s.IsCurrent = func(context.Context, wire.ID) bool { return false }
	_, _, err = s.Offer(t.Context(), "ada")
	require.ErrorIs(t, err, wire.ErrNotExecuted)
}
