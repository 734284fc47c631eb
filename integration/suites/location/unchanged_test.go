package location_test

import (
	"context"
	"io/fs"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/location"
	"github.com/martinelli-go/martinelli/integration/suites/location/regenerated"
	"github.com/martinelli-go/martinelli/integration/suites/location/server"
	"github.com/martinelli-go/martinelli/integration/suites/location/testdata/released"
)

// oldShop is what the packages released and regenerated have in common.
type oldShop interface {
	Describe(ctx context.Context, at time.Time) (string, error)
	Echo(ctx context.Context, data []byte) ([]byte, error)
	Open(ctx context.Context) error
}

func TestAProgramForOneSiloWorksUnchanged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, slices.Concat(released.Grains(), regenerated.Grains()))
		ctx := context.WithValue(t.Context(), released.UserKey{}, "ada")
		ctx = context.WithValue(ctx, regenerated.UserKey{}, "ada")

		for _, shop := range []oldShop{released.GetShop(c.Silo(0), 1), regenerated.GetShop(c.Silo(0), 1)} {
			description, err := shop.Describe(ctx, time.Now().In(location.Tokyo))
			require.NoError(t, err)
			require.Equal(t, "JST ada", description)

			data, err := shop.Echo(ctx, make([]byte, 2<<20))
			require.NoError(t, err)
			require.Len(t, data, 2<<20)

			require.IsType(t, new(fs.PathError), shop.Open(ctx))
		}

		require.Equal(t, &grains.RemoteError{Text: "open till: file already closed"}, regenerated.GetShop(c.Client, 1).Open(ctx))
	})
}

// typicalCalls returns calls of a number, a string and a struct, for packages without the setting and with it.
func typicalCalls(ctx context.Context, caller grains.Caller) map[string][2]func() error {
	shop := regenerated.GetShop(caller, 1)
	probe := location.GetProbe(caller, 1)
	booking := location.Booking{Guest: "ada", From: time.Now(), Nights: []int{1, 2}}

	return map[string][2]func() error{
		"number": {
			func() error { return errorOf(shop.Add(ctx, 1)) },
			func() error { return errorOf(probe.Add(ctx, 1)) },
		},
		"string": {
			func() error { return errorOf(shop.Greet(ctx, "ada")) },
			func() error { return errorOf(probe.Greet(ctx, "ada")) },
		},
		"struct": {
			func() error { return errorOf(shop.Book(ctx, regenerated.Booking(booking))) },
			func() error { return errorOf(probe.Book(ctx, booking)) },
		},
	}
}

func errorOf[T any](_ T, err error) error { return err }

// It runs alone, because it counts the allocations of the whole process.
func TestTheSettingAddsNoAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, slices.Concat(regenerated.Grains(), server.Grains(new(server.Script))))
		fewest := func(call func() error) float64 {
			least := math.Inf(1)
			for range 100 {
				var err error
				least = min(least, testing.AllocsPerRun(1, func() { err = call() }))
				require.NoError(t, err)
			}
			return least
		}

		// A local call allocates its invocation and its turn. The struct's slice is cloned in both directions.
		local := map[string]float64{"number": 2, "string": 2, "struct": 4}
		for name, calls := range typicalCalls(t.Context(), c.Silo(0)) {
			require.LessOrEqual(t, fewest(calls[0]), local[name], "%s, without the setting", name)
			require.LessOrEqual(t, fewest(calls[1]), local[name], "%s, with the setting", name)
		}

		for name, calls := range typicalCalls(t.Context(), c.Client) {
			require.LessOrEqual(t, fewest(calls[1]), fewest(calls[0]), "%s, from a client", name)
		}
	})
}

func BenchmarkLocalCalls(b *testing.B) {
	c := graintest.Start(b, 1, slices.Concat(regenerated.Grains(), server.Grains(new(server.Script))))
	for name, calls := range typicalCalls(b.Context(), c.Silo(0)) {
		for i, setting := range []string{"without", "with"} {
			b.Run(name+"/"+setting, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if err := calls[i](); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
