package silo_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func fullBuild() []grains.Kind { return slices.Concat(firstBuild(), saved.Grains()) }

// bareBuild has dropped variables that transactions have changed, other variables, and grains with each sort of state.
func bareBuild() []grains.Kind {
	return lacking(fullBuild(), "motto", "receipts", "clicks", "ever", "theatre.Purse", "saved.Profile", "saved.Tenant")
}

const seats = 40

// longLine is shorter with -short: under the race detector, pebble takes minutes over large values.
func longLine() string {
	if testing.Short() {
		return strings.Repeat("x", 7<<10)
	}
	return strings.Repeat("x", 700<<10)
}

func (e *upgradeCluster) writeAll(i int) {
	t, ctx, s := e.t, e.t.Context(), e.up[i]
	require.NoError(t, theatre.Motto.On(s).Set(ctx, "play on"))
	require.NoError(t, theatre.GetPurse(s, "ada").Fill(ctx, theatre.Payment{Coins: 507}))
	require.NoError(t, theatre.GetPurse(s, "ada").Pay(ctx, "bob", 7, "first"))

	for seat := range int64(seats) { // each has one replica
		require.NoError(t, theatre.Clicks.At(s, theatre.Place{Hall: "a", Seat: seat}).Add(ctx, seat+1))
	}

	for n := range 3 { // more than a message together
		require.NoError(t, theatre.Ever.On(s).Add(ctx, fmt.Sprint(n, longLine())))
	}

	_, err := saved.GetProfile(s, "ada").Move(ctx, saved.Address{City: "London"})
	require.NoError(t, err)
	require.NoError(t, saved.GetProfile(s, "ada").Pay(ctx, 3))
	require.NoError(t, saved.SetTenantPayRent(ctx, saved.GetTenant(s, 1), grains.In(time.Minute)))
}

func (e *upgradeCluster) requireAll(i int) {
	t, ctx, s := e.t, e.t.Context(), e.up[i]
	e.requireWritten(i)
	paid, err := theatre.Receipts.At(s, "ada").Contains(ctx, "first")
	require.NoError(t, err)
	require.True(t, paid)

	for seat := range int64(seats) {
		n, err := theatre.Clicks.At(s, theatre.Place{Hall: "a", Seat: seat}).Value(ctx)
		require.NoError(t, err)
		require.Equal(t, seat+1, n)
	}

	for n := range 3 {
		held, err := theatre.Ever.On(s).Contains(ctx, fmt.Sprint(n, longLine()))
		require.NoError(t, err)
		require.True(t, held)
	}

	before, err := saved.GetProfile(s, "ada").Move(ctx, saved.Address{})
	require.NoError(t, err)
	require.Equal(t, "London", before.City)

	time.Sleep(time.Minute)
	ticks, err := saved.GetTenant(s, 1).Paid(ctx)
	require.NoError(t, err)
	require.Len(t, ticks, 1)
}

func (e *upgradeCluster) requireListed() {
	e.t.Helper()
	r := e.report()
	require.Equal(e.t, []cluster.Undeclared{
		{Kind: "clicks", Variables: seats}, {Kind: "ever", Variables: 1}, {Kind: "motto", Variables: 1}, {Kind: "receipts", Variables: 1},
		{Kind: "saved.Profile", States: 2}, {Kind: "saved.Tenant", Reminders: 1}, {Kind: "theatre.Purse", States: 2},
	}, r.Undeclared)

	require.Empty(e.t, r.Problems)
}

func TestUndeclaredDataOutlivesAllSilosAndABackup(t *testing.T) {
	for _, ledgers := range []int{1, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
				e.config.Ledgers = ledgers
				e.start(fullBuild, 0, 1, 2)
				e.writeAll(0)
				e.upgrade(bareBuild, 0, 1)
				require.Empty(t, e.report().Undeclared, "one silo still declares it")
				require.Equal(t, []string{fleetAddr(0), fleetAddr(1)}, e.kind("motto").Lacking)

				e.upgrade(bareBuild, 2)
				e.requireListed()

				e.start(bareBuild, 3, 4, 5)
				time.Sleep(5 * time.Second)
				e.requireListed()

				for i := range 3 {
					e.operate(func(o *cluster.Operator) {
						require.NoError(t, o.Drain(t.Context(), fleetAddr(i), nil))
						<-e.up[i].Failed()
						e.stop(i)
						require.NoError(t, o.Remove(t.Context(), fleetAddr(i), false, nil))
					})
				}

				time.Sleep(5 * time.Second)
				e.requireListed()

				e = e.restored()
				e.start(bareBuild, 0)
				e.root = ""
				e.start(bareBuild, 1)
				e.requireListed()

				e.operate(func(o *cluster.Operator) {
					e.start(bareBuild, 2, 3)
					require.NoError(t, o.Drain(t.Context(), fleetAddr(0), nil))
					<-e.up[0].Failed()
					e.stop(0)
					require.NoError(t, o.Remove(t.Context(), fleetAddr(0), false, nil))
				})

				e.upgrade(fullBuild, 1, 2, 3)
				e.requireAll(1)
				require.Empty(t, e.report().Undeclared)
			})
		})
	}
}

// The log of a silo that was killed has entries that only a build with the variable can apply.
func TestALogWithChangesOfADroppedVariableSaysWhatToDo(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(fullBuild, 0)
		e.writeAll(0)
		e.config.Network.Kill(fleetAddr(0))
		dead, cancel := context.WithCancel(t.Context())
		cancel()
		_ = e.up[0].Stop(dead) // its messages reach no other silo
		err := e.try(0, bareBuild())
		require.ErrorAs(t, err, new(*commit.Unknown))
		require.ErrorContains(t, err, "SIGTERM")

		e.start(fullBuild, 0)
		e.upgrade(bareBuild, 0)
		e.upgrade(fullBuild, 0)
		e.requireAll(0)
	})
}
