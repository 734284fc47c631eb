package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// onThreeSilos runs a test with one ledger, and with several.
func onThreeSilos(t *testing.T, test func(*testing.T, *simulation)) {
	for _, ledgers := range []int{0, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _ := simulate(t, first, graintest.Config{Silos: 3, Ledgers: ledgers, Seed: 1})
				test(t, s)
			})
		})
	}
}

func TestABackupHasNoKeyOfWhatWasDeleted(t *testing.T) {
	t.Parallel()
	onThreeSilos(t, func(t *testing.T, s *simulation) {
		const many = 100
		ctx := t.Context()
		key := func(i int) string { return fmt.Sprintf("person-%03d", i) }
		data, err := s.Data(ctx)
		require.NoError(t, err)

		requireKeys := func(want int) {
			t.Helper()

			time.Sleep(5 * time.Second) // simulated
			dir := filepath.Join(t.TempDir(), "backup")
			named := map[string]bool{}
			_, err := s.Operator().Backup(ctx, dir, cluster.BackupOptions{})
			require.NoError(t, err)

			for _, key := range regexp.MustCompile(`person-\d{3}`).FindAllString(source(t, dir+"/*"), -1) {
				named[key] = true
			}

			require.Len(t, named, want, "in the files of a backup")
			rows, err := shop.FilledCubbies(ctx, s)
			require.NoError(t, err)
			require.Len(t, rows, want, "in the index")

			runs, err := shop.Tidy.List(ctx, s, txn.Finished, "", 1)
			require.NoError(t, err)
			require.Equal(t, want, runs.Total)

			listed, err := data.Keys(ctx, cluster.KeyQuery{Kind: "shop.Cubby", Limit: 2 * many})
			require.NoError(t, err)
			require.Len(t, listed.Keys, want)
		}

		for i := range many {
			require.NoError(t, shop.GetCubby(s, key(i)).Fill(ctx, 7))
			require.NoError(t, shop.GetCubby(s, key(i)).Dust(ctx))
			require.NoError(t, shop.Tidy.At(s, key(i)).Start(ctx, shop.Chore{}))
		}

		requireKeys(many)
		for i := 1; i < many; i++ {
			require.NoError(t, shop.GetCubby(s, key(i)).Empty(ctx))
			require.NoError(t, shop.Tidy.At(s, key(i)).Delete(ctx))
		}

		requireKeys(1)

		for r, err := range data.Get(ctx, "shop.Cubby", key(1)) {
			t.Errorf("an administrator gets %v, %v", r, err)
		}

		_, err = data.Put(ctx, cluster.Record{Kind: "shop.Cubby", Key: key(1), State: "held", Tag: cluster.Absent, Value: []byte("9")}, cluster.PutOptions{})
		require.NoError(t, err)
		held, err := shop.GetCubby(s, key(1)).Swap(ctx, 0)
		require.NoError(t, err)
		require.EqualValues(t, 9, held, "the grain that has deleted a state sees what an administrator puts")
	})
}

func TestARunIsDeletedOnlyAfterItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := simulate(t, first, graintest.Config{Silos: 1})
		ctx := t.Context()
		run := shop.Buy.At(s, "order-of-ada")
		require.NoError(t, run.Delete(ctx))
		require.NoError(t, run.Start(ctx, shop.Purchase{Key: "k", Round: 1}))
		require.ErrorIs(t, run.Delete(ctx), txn.ErrUnfinished)
		require.NoError(t, run.Cancel(ctx))

		s.Advance(25 * time.Hour)
		dir := filepath.Join(t.TempDir(), "backup")
		_, err := s.Operator().Backup(ctx, dir, cluster.BackupOptions{})
		require.NoError(t, err)
		require.NotContains(t, source(t, dir+"/*"), "order-of-ada")
	})
}

// Transactions exchange what two cubbies hold. One has a coin, and the states of the others are absent.
func TestBlocksThatDeleteLoseNoCoin(t *testing.T) {
	t.Parallel()
	onThreeSilos(t, func(t *testing.T, s *simulation) {
		const cubbies = 4
		_, err := shop.GetCubby(s, "0").Swap(t.Context(), 1)
		require.NoError(t, err)

		var users errgroup.Group
		for user := range 3 {
			c := s.Silo(user)
			cubby := func(i int) shop.Cubby { return shop.GetCubby(c, fmt.Sprint(i%cubbies)) }
			exchange := func(ctx context.Context, n int) (err error) {
				var hand int64
				for _, i := range []int{n, n + 1 + user, n} {
					hand, err = cubby(i).Swap(ctx, hand)
					if err != nil || n%5 == 4 { // this undoes a deletion
						return errors.Join(err, shop.ErrShut)
					}
				}

				return nil
			}

			count := func(ctx context.Context) (sum int64, _ error) {
				for i := range cubbies {
					held, err := cubby(i).Peek(ctx)
					sum += held
					if err != nil {
						return 0, err
					}
				}

				return sum, nil
			}

			users.Go(func() error {
				for n := range 50 {
					err := txn.Atomic(t.Context(), c, func(ctx context.Context) error { return exchange(ctx, n) })
					if err != nil && n%5 != 4 {
						return err
					}
					if sum, err := txn.ReadAtomic(t.Context(), c, count); err != nil || sum != 1 {
						return errors.Join(err, fmt.Errorf("%d coins", sum))
					}
				}

				return nil
			})
		}

		require.NoError(t, users.Wait())
	})
}

// failing is a provider of which one save of a cubby fails.
type failing struct {
	state.Provider
	in     atomic.Int64 // so many saves
	stores atomic.Bool  // only its answer is lost
}

func (p *failing) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (version string, err error) {
	fails := by.Grain.Kind() == "shop.Cubby" && f.Name == "journal" && p.in.Add(-1) == 0
	if !fails || p.stores.Load() {
		version, err = p.Provider.Save(ctx, by, f, r)
	}

	if fails {
		return "", shop.ErrShut
	}

	return version, err
}

func TestAJournalIsDeletedWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &failing{Provider: &state.Memory{}}
		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{
			Grains: first.grains(), States: state.ByKind(map[string]state.Provider{"": state.Ledger, "shop.Cubby": p}),
			Labels: []map[string]string{shop.Labels},
		})

		for n := range 16 {
			save, stores, leaves := int64(1+n/4), n&1 != 0, n&2 != 0 // the mark, two segments, and the end of the mark
			cubby := shop.GetCubby(c, fmt.Sprint(n))
			require.NoError(t, cubby.Fill(ctx, 1))
			p.in.Store(save)
			p.stores.Store(stores)
			require.ErrorIs(t, cubby.Empty(ctx), shop.ErrShut)

			want, err := cubby.Enter(ctx, 0, leaves)
			require.NoError(t, err)
			require.Equal(t, save > 1, want == 0)

			if stores && leaves {
				want = 0
			}

			_, err = cubby.Enter(ctx, 70, true)
			require.NoError(t, err)
			events, err := cubby.Enter(ctx, 0, false)
			require.NoError(t, err)
			require.Equal(t, want+70, events, "save %d, stores %v, leaves %v", save, stores, leaves)
		}
	})
}

// delaying is a provider of which one save of a journal fails, and arrives when the test says so.
type delaying struct {
	state.Provider
	in      atomic.Int64 // so many saves
	arrives chan func()
}

func (p *delaying) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if f.Name == "journal" && p.in.Add(-1) == 0 {
		p.arrives <- func() { _, _ = p.Provider.Save(context.Background(), by, f, r) }
		return "", shop.ErrShut
	}
	return p.Provider.Save(ctx, by, f, r)
}

func TestALateSaveOfADeletionTakesNoNewEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &delaying{Provider: &state.Memory{}, arrives: make(chan func(), 1)}
		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{
			Grains: first.grains(), States: state.ByKind(map[string]state.Provider{"": state.Ledger, "shop.Cubby": p}),
			Labels: []map[string]string{shop.Labels},
		})

		for save := range int64(4) {
			cubby := shop.GetCubby(c, fmt.Sprint(save))
			enter := func(events int64) uint64 {
				all, err := cubby.Enter(ctx, events, true)
				require.NoError(t, err)
				return all
			}

			enter(3)
			p.in.Store(1 + save)
			require.ErrorIs(t, cubby.Empty(ctx), shop.ErrShut)
			require.NoError(t, cubby.Empty(ctx))
			enter(5)
			(<-p.arrives)()
			require.EqualValues(t, 5, enter(0), "save %d", save)
		}
	})
}
