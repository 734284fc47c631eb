package silo_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// Three hot purses are on one silo, which does not lead. They move to different silos while others pay, but only once all silos
// allow it.
func TestSlotsMoveByLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		spared := errors.New("spared")
		spare := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
			if c.Method == "PayApart" { // makes load that costs little
				return spared
			}
			return next(ctx)
		}

		f := newFleet(t, 3, silo.Config{BalanceEvery: time.Second, Incoming: []grains.Interceptor{spare}})
		client, err := f.config.Network.Connect(t.Context(), cluster.Config{Silos: f.config.Join, Grains: f.config.Grains, Logger: f.config.Logger})
		require.NoError(t, err)
		defer client.Close()

		fill(t, client)
		siloOf := func(key int64) (i int) {
			m, _ := client.View().Owner(purse.GetPurse(client, key).GrainID())
			_, err := fmt.Sscanf(m.Addr, "silo-%d:1", &i)
			require.NoError(t, err)
			return i
		}

		// heat calls them until they are on different silos, for eight rounds at most, and returns on how many silos they are.
		heat := func() int {
			time.Sleep(6 * time.Second)
			var hot []int64
			for key, leader := int64(0), f.report().Leader; len(hot) < 3; key++ {
				if fleetAddr(siloOf(key)) != leader && (hot == nil || siloOf(key) == siloOf(hot[0])) {
					hot = append(hot, key)
				}
			}

			audit := pay(t, client)
			silos := map[int]bool{}
			defer audit()

			for round := 0; round < 8 && len(silos) < 2; round++ {
				for _, key := range hot {
					p := purse.GetPurse(f.up[siloOf(key)], key)
					for range 1700 {
						require.ErrorContains(t, p.PayApart(t.Context(), 0, 0), "spared")
					}
				}

				time.Sleep(time.Second)
				for _, key := range hot {
					silos[siloOf(key)] = true
				}
			}

			return len(silos)
		}

		f.config.BalanceEvery = 0
		f.start(3)
		require.Equal(t, 1, heat())
		require.Contains(t, fmt.Sprint(f.report().Warnings), "silo "+f.up[3].Addr()+" lacks the setting")

		require.NoError(t, f.up[3].Stop(t.Context()))
		delete(f.up, 3)
		require.Equal(t, 3, heat())

		r := f.report()
		require.Empty(t, r.Troubles)
		require.True(t, slices.ContainsFunc(r.Silos, func(s cluster.SiloReport) bool { return s.CallRate > 0 }))

		metrics := httptest.NewRecorder()
		for _, s := range f.up {
			s.Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		}

		require.Regexp(t, `\nmartinelli_balance_moved_slots_total [1-9]`, metrics.Body.String())

		f.config.Network.Advance(24 * time.Hour)
		require.True(t, f.report().Healthy())
		requireCapital(t, client)
	})
}

func TestBalanceEveryIsChecked(t *testing.T) {
	t.Parallel()
	for _, every := range []time.Duration{-time.Second, 10} {
		_, err := silo.Start(t.Context(), silo.Config{BalanceEvery: every})
		require.ErrorContains(t, err, "BalanceEvery")
	}
}
