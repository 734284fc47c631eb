package placement

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

func TestGrainsFollowTheirTransactions(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		// Counters keep their values only in memory.
		count := func(want int64) {
			for key := range 30 {
				value, err := shop.GetCounter(f, fmt.Sprint(key)).Add(t.Context(), 1)
				require.NoError(t, err)
				require.Equal(t, want, value, "the activation of another kind has ended")
			}
		}
		count(1)
		leader := f.leader()

		f.contend(3 * time.Second)
		f.requireAtLeader()
		require.Equal(t, leader, f.leader())
		require.Contains(t, f.report().Relocations[0].Because, "kept aborting each other")
		count(2)

		f.contend(20 * time.Second)
		require.Contains(t, fmt.Sprint(f.warnings()), "with their ledger, but each waits for one commit at a time")

		f.work(4 * time.Second)
		f.requireSpread("bottleneck")
		count(3)
	})
}

// Such transactions gain nothing at the leader, and their methods take no time here.
func TestTransactionsOfClientsSpreadGrainsAgain(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.contend(3 * time.Second)
		f.requireAtLeader()

		ids := slices.Repeat(f.hot, 20)
		for range 10 {
			next := time.Now().Add(rushEvery)
			for range 8 {
				require.NoError(t, credit(t.Context(), f, 0, ids...))
			}
			time.Sleep(time.Until(next))
		}

		f.requireSpread("bottleneck")
	})
}

func TestAnAlternatingLoadMovesAKindAtMostSixTimes(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		moves := map[uint64]bool{}
		note := func() {
			for _, r := range f.report().Relocations {
				moves[r.Since] = true
			}
		}

		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); {
			f.contend(3 * time.Second)
			note()
			f.work(37 * time.Second)
			note()
		}

		f.requireFunds()
		require.GreaterOrEqual(t, len(moves), 4)
		require.LessOrEqual(t, len(moves), 6)
	})
}

func TestAttractedGrainsOutliveTheirSilo(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(f *fixture, leader int){
		"a shutdown": func(f *fixture, leader int) { require.NoError(f.t, f.Stop(f.t.Context(), leader)) },
		"a crash":    func(f *fixture, leader int) { f.Kill(leader) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			onCluster(t, graintest.Config{Silos: 4}, func(t *testing.T, f *fixture) {
				f.contend(3 * time.Second)
				f.requireAtLeader()

				leader := f.leader()
				f.mayFail = name == "a crash"
				f.during(15*time.Second, func() { end(f, leader) })
				f.requireAtLeader()

				next := f.leader()
				f.mayFail = false
				f.during(5*time.Second, func() { f.Restart(leader) })
				f.requireAtLeader()
				require.Equal(t, next, f.leader(), "a silo that returns takes nothing back")
			})
		})
	}
}

func withPlainField(k *wire.GrainKind) { k.Impl = reflect.TypeFor[struct{ cache int }]() }

func TestADeploymentSpreadsAKindThatMustNotMove(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		config  graintest.Config
		because string
	}{
		"the setting":   {graintest.Config{Grains: shop.Grains(), FixedPlacement: true}, "FixedPlacement"},
		"a plain field": {graintest.Config{Grains: shopWith(withPlainField)}, "a new build"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			onCluster(t, graintest.Config{}, func(_ *testing.T, f *fixture) {
				f.contend(3 * time.Second)
				f.requireAtLeader()

				f.UpgradeWith(test.config, (f.leader()+1)%3)
				time.Sleep(2 * time.Second)
				f.requireSpread(test.because)

				f.contend(5 * time.Second)
				f.requireSpread(test.because)
			})
		})
	}
}

func TestASiloThatLacksTheKindChangesNothing(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.contend(3 * time.Second)
		since := f.report().Relocations

		lacking := slices.DeleteFunc(shop.Grains(), func(k grains.Kind) bool { return k.Name() == account })
		f.during(10*time.Second, func() { f.Upgrade(f.leader(), lacking) })
		f.requireAtLeader()
		require.Equal(t, since, f.report().Relocations)
	})
}

// withTimer gives each account a timer when it is made.
func withTimer(t *testing.T) func(*wire.GrainKind) {
	return func(k *wire.GrainKind) {
		build := k.New
		k.New = func(g *wire.Grain) any {
			impl := build(g)
			_, err := grains.After(impl.(grains.Implementation), time.Hour, func(context.Context) error { return nil })
			assert.NoError(t, err)

			return impl
		}
	}
}

func TestTheWarningSaysWhatPreventsAMove(t *testing.T) {
	t.Parallel()

	atSilo := func(f *fixture) {
		f.transfer = func(ctx context.Context, from shop.AccountID, to []shop.AccountID) error {
			return credit(ctx, f.Silo(0), 0, append(to, from)...)
		}
	}

	for name, test := range map[string]struct {
		config  graintest.Config
		prepare func(*fixture)
		want    string
	}{
		"the setting":    {config: graintest.Config{FixedPlacement: true}, want: "a silo has Config.FixedPlacement"},
		"a plain field":  {config: graintest.Config{Grains: shopWith(withPlainField)}, want: "fields other than txn.State"},
		"a timer":        {config: graintest.Config{Grains: shopWith(withTimer(t))}, want: "could end its timers"},
		"outside grains": {prepare: atSilo, want: "begin outside of grains"},
		"ordered calls":  {config: graintest.Config{Grains: withBooks()}, prepare: contendOnBooks, want: "an ordered method"},
		"several ledgers": {
			config: graintest.Config{Ledgers: 6},
			want:   "span ledgers. First keep the grains of each transaction in one ledger",
		},
		"a directive": {
			config: graintest.Config{
				Grains: shopWith(func(k *wire.GrainKind) { k.Label = "bank" }),
				Labels: slices.Repeat([]map[string]string{{"bank": "yes"}}, 3),
			},
			want: "a directive places them",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			onCluster(t, test.config, func(t *testing.T, f *fixture) {
				if test.prepare != nil {
					test.prepare(f)
				}

				f.rush(30, 21*time.Second)
				require.Empty(t, f.report().Relocations)

				warnings := f.warnings()
				require.Len(t, warnings, 1)
				require.Contains(t, warnings[0], test.want)
				if test.config.Ledgers > 0 {
					require.NotContains(t, warnings[0], "txn.Planned")
				}
			})
		})
	}
}

// In Orleans, an activation that was stuck during a migration kept its grain unreachable until a restart (dotnet/orleans issue 10044).
func TestAStuckMethodDoesNotStopTheMove(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.stuck = make(chan struct{})
		defer close(f.stuck)

		const first, count = 100, 9 // so that some are not on the leader
		for id := range shop.AccountID(count) {
			go func() { _, _ = shop.GetAccount(f, first+id).TransferPlanned(t.Context(), 0, nil) }()
		}

		f.contend(3 * time.Second)
		require.Len(t, f.report().Relocations, 1)
		f.requireFunds()

		time.Sleep(time.Minute)
		for _, s := range f.report().Silos {
			require.Zero(t, s.Moving, "silo %s", s.Addr)
		}

		// Those that were on the leader all along have not moved, and are still stuck.
		answered := 0
		for id := range shop.AccountID(count) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := shop.GetAccount(f, first+id).Balance(ctx); err == nil {
				answered++
			}
			cancel()
		}
		require.Positive(t, answered)
	})
}
