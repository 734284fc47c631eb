package sessions

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// A method's silo makes the calls for which the method uses a client. They get the rights of neither that silo nor the method's caller.
func TestACallThroughAClientHasOnlyTheRightsOfThatClient(t *testing.T) {
	t.Parallel()
	f := start(t, 3, silo.Config{Authorize: func(ctx context.Context, c grains.Call) error {
		if c.Principal == "admin" || len(grains.ClaimsOf(ctx).Roles) > 0 || c.Principal == "clerk" && c.Method == "Add" {
			return nil
		}
		return errors.New("not for you")
	}})

	admin := f.connect("admin", f.serve(f.silos[0].Edges(silo.WithClaims(func(*http.Request) (string, grains.Claims, error) {
		return "admin", grains.Claims{Roles: []string{"admin"}}, nil
	}))))

	f.way = byPort
	clerk := f.connect("clerk")
	stranger := f.connect("stranger")

	// Some desks are on the method's silo, and some on others.
	useClients := func(ctx context.Context) {
		for i := range int64(spread) {
			_, err := GetDesk(clerk, i).Add(ctx, 1)
			assert.NoError(t, err)

			_, err = GetDesk(clerk, i).AddAgain(ctx, 10)
			assert.ErrorIs(t, err, grains.ErrDenied)

			add := func(ctx context.Context) error {
				_, err := GetDesk(stranger, i).Add(ctx, 100)
				return err
			}
			assert.ErrorIs(t, add(ctx), grains.ErrDenied)
			assert.ErrorIs(t, txn.Atomic(ctx, stranger, add), grains.ErrDenied)
		}
	}

	f.probe.Store(new(Probe(func(ctx context.Context, method string) {
		switch method {
		case "Echo":
			assert.NotEmpty(t, grains.ClaimsOf(ctx).Roles)
			useClients(ctx)
		case "Add":
			assert.Equal(t, grains.Origin{Principal: "clerk", Client: true, Direct: true}, grains.OriginOf(ctx))
			assert.Empty(t, grains.ClaimsOf(ctx))
		}
	})))

	_, err := GetDesk(admin, -1).Echo(f.ctx, nil)
	require.NoError(t, err)

	for i := range int64(spread) {
		sum, err := GetDesk(admin, i).Sum(f.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 1, sum)
	}
}
