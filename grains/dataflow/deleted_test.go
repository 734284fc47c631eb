package dataflow_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestACrossingOutlastsItsDeletedThreshold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCampaign(t, Budgets)
		require.NoError(t, Budgets.At(c, "ad").Set(t.Context(), 1))
		fail := make(chan error, 1) // one: the result of the first run
		c.results <- func() error { return <-fail }
		c.show(c, 1, "ad")
		c.ran("stop/ad/1")
		require.NoError(t, Budgets.Delete(t.Context(), c.Silo(0), "ad"))

		c.show(c, 1, "ad")
		c.ran()
		fail <- errors.New("the bank is closed")
		c.ran("stop/ad/1")
	})
}

// overtaken is a turn whose variable is deleted while its replicas are synchronized.
type overtaken struct {
	wire.Engine
	wire.Fenced
	deleted bool
}

type writtenObject struct{ wire.Object }

func (writtenObject) Hash() uint64 { return 1 }

func (o *overtaken) Load(context.Context) ([]byte, error) { return nil, nil }
func (o *overtaken) Caller() wire.Engine                  { return o }
func (o *overtaken) IsDeleted(wire.ID) bool               { return o.deleted }

func (o *overtaken) Read(_ context.Context, _ wire.ID, use func(wire.Object)) error {
	use(writtenObject{})
	return nil
}

func (o *overtaken) Align(context.Context, wire.ID) (hash, absent uint64, err error) {
	o.deleted = true
	return 1, 0, nil
}

func TestATriggerDoesNotActAfterADeletion(t *testing.T) {
	t.Parallel()
	rule := dataflow.TriggerEach("top-up", Shown, func(context.Context, grains.Caller, string) error { return errors.New("it has acted") })
	turn := &overtaken{}
	require.NoError(t, rule.Kind().Process().Run(t.Context(), turn, "ad"))
	require.True(t, turn.deleted)
}
