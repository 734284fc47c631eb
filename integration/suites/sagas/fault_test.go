package sagas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// One run is held in each step and in each compensation when the fault happens to their silo. Nobody calls the runs afterwards.
func TestAFaultInEveryStepAndCompensation(t *testing.T) {
	others := func(victim int) []int { return []int{(victim + 1) % 3, (victim + 2) % 3} }
	for name, fault := range map[string]func(b *bench, victim int, release func()){
		"killed": func(b *bench, victim int, release func()) {
			b.Kill(victim)
			release()
		},
		"killed after commits whose answers are lost": func(b *bench, victim int, release func()) {
			for _, other := range others(victim) {
				b.Drop(other, victim)
			}

			release()
			time.Sleep(100 * time.Millisecond)
			b.Kill(victim)
		},
		"answers are lost for a while": func(b *bench, victim int, release func()) {
			for _, other := range others(victim) {
				b.Drop(other, victim)
			}

			release()
			time.Sleep(time.Second)
			b.Heal()
		},
		"paused, and goes on when the runs have moved": func(b *bench, victim int, release func()) {
			b.Pause(victim)
			time.Sleep(8 * time.Second)
			release()
			b.Heal()
		},
		"stopped": func(b *bench, victim int, release func()) {
			time.AfterFunc(time.Second, release)
			require.NoError(b.t, b.Stop(b.t.Context(), victim))
		},
		"all are killed": func(b *bench, _ int, release func()) {
			for i := range 3 {
				b.Kill(i)
			}

			release()
			var all sync.WaitGroup
			for i := range 3 {
				all.Go(func() { b.Restart(i) })
			}

			all.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			with(t, 3, nil, func(t *testing.T, b *bench) {
				report, err := b.Inspect(t.Context(), cluster.Inspection{})
				require.NoError(t, err)
				victim := (b.number(report.LedgerLeader) + 1) % 3
				heldAt, fails := map[string]string{}, map[string]string{}
				for _, last := range []string{"", "confirm"} {
					for _, what := range outcomes[last].made {
						id := b.idAt(victim, "travel", what+last)
						heldAt[id], fails[id] = what, last
					}
				}

				held := make(chan struct{}, len(heldAt))
				released := make(chan struct{})
				b.answer(func(_ context.Context, run, what string) error {
					if heldAt[run] == what {
						held <- struct{}{}
						<-released
					}
					return nil
				})

				for id := range heldAt {
					b.start(Travel, id, Trip{Fails: fails[id]})
				}

				for range heldAt {
					<-held
				}

				b.answer(nil)
				fault(b, victim, func() { close(released) })
				time.Sleep(45 * time.Second) // a lost answer is missed after 30

				for id := range heldAt {
					b.ended(id, fails[id])
				}

				require.Empty(t, b.listed(Travel, txn.Unfinished))
			})
		})
	}
}

// A step that cannot reach its grain has not failed.
func TestAStepWaitsForASiloThatHasItsGrain(t *testing.T) {
	s := txn.Saga("s", txn.Step(seat, unseat).Timeout(time.Second).After(time.Second))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		id := "a"
		for b.holder(txn.SagaPrefix+"s", id) == b.holder("sagas.Diary", id) {
			id += "a"
		}

		run := b.start(s, id, Trip{})
		b.Kill(b.holder("sagas.Diary", id))
		b.completes(run, "seat")
		require.Equal(t, []string{"seat"}, b.notes(id))
	})
}

// Runs start, fail and are cancelled while silos die, pause and lose messages, and the world loses answers. SIM_SEEDS says
// how many clusters are tried.
func TestRunsUnderRandomFaults(t *testing.T) {
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("SIM_SEEDS"), "3"))
	require.NoError(t, err)
	type started struct {
		id, fails string
		cancelled bool
	}

	var runs []started
	w := newWorld()

	answered := func(ctx context.Context, call func(context.Context) error) error {
		for {
			err := call(ctx)
			if err == nil || errors.Is(err, txn.ErrTooLate) || ctx.Err() != nil {
				return err
			}
			time.Sleep(100 * time.Millisecond)
		}
	}

	program := func(ctx context.Context, c *graintest.Cluster, r *rand.Rand) {
		var mu sync.Mutex
		chance := rand.New(rand.NewPCG(r.Uint64(), 0))
		w.answer(func(context.Context, string, string) error {
			mu.Lock()
			takes := time.Duration(chance.IntN(600)) * time.Millisecond
			lost := chance.IntN(4) == 0
			mu.Unlock()

			time.Sleep(takes)
			if lost {
				return errLost
			}

			return nil
		})

		runs = make([]started, 30)
		var all sync.WaitGroup
		for i := range runs {
			s := &runs[i]
			s.id, s.fails = fmt.Sprint(r.Uint64()), []string{"", "", "seat", "pay", "room", "mail", "confirm"}[r.IntN(7)]
			cancels := r.IntN(3) == 0
			after := time.Duration(r.IntN(3000)) * time.Millisecond
			all.Go(func() {
				run := Travel.At(c, s.id)
				_ = answered(ctx, func(ctx context.Context) error { return run.Start(ctx, Trip{Fails: s.fails}) }) // the invariant misses the run
				if cancels {
					time.Sleep(after)
					s.cancelled = answered(ctx, run.Cancel) == nil
				}

				_, _ = run.Wait(ctx) // the invariant looks at the result
			})

			time.Sleep(400 * time.Millisecond)
		}

		all.Wait()
	}

	invariant := func(ctx context.Context, c *graintest.Cluster) error {
		for _, s := range runs {
			data, result := Travel.At(c, s.id).Wait(ctx)
			notes, err := GetDiary(c, s.id).Notes(ctx)
			if err != nil {
				return err
			}

			got := outcome{data.Made, notes, w.of(s.id)}
			want := outcomes[s.fails]
			_, failed := errors.AsType[*txn.Failure](result)
			ok := slices.Equal(got.made, want.made) && slices.Equal(got.notes, want.notes) && slices.Equal(got.effects, want.effects)
			if errors.Is(result, txn.ErrCancelled) {
				ok = s.cancelled && undone(got)
			}

			if !ok || failed != (s.cancelled || s.fails != "") || !failed && result != nil {
				return fmt.Errorf("run %+v ended with %v and left %+v", s, result, got)
			}
		}

		return nil
	}

	graintest.Explore(t, graintest.Config{Silos: 3, Grains: Grains(w)}, seeds, graintest.AllFaults, program, invariant)

	// The record of a run, its reminder and the grains of its steps are in different ledgers.
	w = newWorld() // the same seeds give the same ids
	graintest.Explore(t, graintest.Config{Silos: 3, Ledgers: 2, Grains: Grains(w)}, (seeds+2)/3, graintest.AllFaults, program, invariant)
}

// undone reports whether a run that was cancelled somewhere has compensated all that it did, once and in order.
func undone(o outcome) bool {
	oneOf := func(got []string, all ...[]string) bool {
		return slices.ContainsFunc(all, func(want []string) bool { return slices.Equal(got, want) })
	}
	return oneOf(o.notes, nil, outcomes["room"].notes, outcomes["mail"].notes) &&
		oneOf(o.effects, nil, []string{"refund"}, outcomes["room"].effects, []string{"pay", "unmail", "refund"}, outcomes["mail"].effects)
}
