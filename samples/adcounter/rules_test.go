package adcounter_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

func TestWhatPhonesMay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: adcounter.Grains(), Rules: adcounter.Rules(4)})
		ctx := t.Context()
		p := newPhone(c, 4)
		jam := bounded.Contract.Ad
		require.Error(t, adcounter.Book(ctx, c, adcounter.Offer{}, 10))
		require.NoError(t, adcounter.Book(ctx, c, bounded, 10))

		p.synchronise(t)
		require.Equal(t, 4, p.show(t, 5))
		p.synchronise(t)
		require.Empty(t, p.Refused())

		atSilo := variable.WithLevel(ctx, variable.Majority)
		for what, err := range map[string]error{
			"many impressions at once":  adcounter.Counted.At(p.Node, jam).Add(atSilo, 2),
			"an invented advertisement": adcounter.Counted.At(p.Node, "none").Add(atSilo, 1),
			"a larger allowance":        adcounter.Budget.At(p.Node, jam).Take(atSilo, 5),
			"a larger budget":           adcounter.Budget.At(p.Node, jam).Add(atSilo, 1),
			"an offer":                  adcounter.Book(ctx, p.Node, plain, 10),
			"without a name":            adcounter.Counted.At(c.Device(""), jam).Add(atSilo, 1),
		} {
			require.ErrorIs(t, err, grains.ErrDenied, what)
		}
	})
}
