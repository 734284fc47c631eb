package sagas

// The behaviours that Orleans' transaction test kit asks for (Orleans.Transactions.TestKit.Base/TestRunners). Where Martinelli's
// transactions differ on purpose, the test says so. Each TestKit runs with one ledger and with several.
//
//	runner                      what it asks for                          our tests
//	GoldenPath                  reads and writes of one grain or many     TestKitGoldenPath
//	GrainFault                  an error undoes all, and has one cause    TestKitGrainFaults
//	                            calls that nobody waits for               TestKitOrphanCalls, TestKitOrphanCallsThatAreOnTheirWay
//	TransactionConcurrency      a shared grain, a chain, a tree           TestKitConcurrency
//	ExclusiveLock               many read one grain, and then write it    TestKitReadThenWrite
//	Consistency                 random transactions are serializable      TestKitConsistency; under faults: integration/search/chaos
//	Scoped (formerly Framed)    client and nested transactions            TestKitScopes, TestKitGoldenPath, TestKitGrainFaults
//	Disabled                    a refusal without an effect               TestKitDisabled
//	TransactionRecovery         a silo stops or is killed under load      TestKitRecovery
//	ControlledFaultInjection    a grain is deactivated at each step       TestKitDeactivation
//	                            storage fails before or after a write     txn/host: TestWhatWasNeverTakenIsAborted,
//	                                                                      TestALostAnswerIsNoFailure, TestAFinishThatIsLostIsSentAgain
//	TOCGoldenPath, TocFault     an outside service decides the commit     does not apply: only the ledger decides. Use a saga
//	TransactionalStateStorage   the contract of a storage plug-in         does not apply: txn.State has no provider
//	SkewedClock (a setting)     clocks of silos differ                    txn/host: TestBlocksAreAsOldAsTheLeaderSays

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// kit runs a test in simulated time on three silos, with one ledger and with several.
func kit(t *testing.T, test func(t *testing.T, b *bench)) {
	for name, ledgers := range map[string]int{"one ledger": 0, "three ledgers": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &bench{world: newWorld(), t: t}
				b.Cluster = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: b.build(), Ledgers: ledgers})
				test(t, b)
			})
		})
	}
}

// slow delays all messages between silos, so that transactions overlap.
func (b *bench) slow(d time.Duration) {
	for i := range 9 {
		b.Delay(i/3, i%3, d)
	}
}

func cells(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

func (b *bench) holds(want int64, keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		got, err := GetCell(b, key).Get(b.t.Context())
		require.NoError(b.t, err)
		require.Equal(b.t, []int64{want, want, want}, got, key)
	}
}

func TestKitGoldenPath(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		ctx := t.Context()
		by := GetCell(b, "coordinator")
		b.holds(0, "unwritten")
		require.NoError(t, GetCell(b, "one").Add(ctx, 7, ""))
		b.holds(7, "one")

		require.NoError(t, by.AddAll(ctx, []string{"thrice", "thrice", "thrice"}, 7))
		b.holds(21, "thrice")
		require.NoError(t, GetCell(b, "itself").AddAll(ctx, []string{"itself", "beside"}, 7))
		b.holds(7, "itself", "beside")

		many := cells("many", 8)
		require.NoError(t, by.AddAll(ctx, many, 1))
		double := func(ctx context.Context, key string) error {
			was, err := GetCell(b, key).Get(ctx)
			if err != nil {
				return err
			}
			return GetCell(b, key).Add(ctx, was[0], "")
		}
		for round := range 5 { // read, write, read, write in each transaction
			require.NoError(t, txn.Atomic(ctx, b, func(ctx context.Context) error {
				return together(many, func(key string) error { return errors.Join(double(ctx, key), double(ctx, key)) })
			}))
			b.holds(4<<(2*round), many...)
		}

		require.NoError(t, txn.Atomic(ctx, b, func(ctx context.Context) error { // write, read, write, read
			for n := range int64(2) {
				require.NoError(t, GetCell(b, "own").Add(ctx, 1, ""))
				got, err := GetCell(b, "own").Get(ctx)
				require.NoError(t, err)
				require.Equal(t, n+1, got[2])
			}
			return nil
		}))
		b.holds(2, "own")
	})
}

func TestKitGrainFaults(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		ctx := t.Context()
		all := cells("c", 8)
		require.NoError(t, GetCell(b, "coordinator").AddAll(ctx, all, 3))

		addAll := func(then string, failing ...string) error {
			return txn.Atomic(ctx, b, func(ctx context.Context) error {
				return together(all, func(key string) error {
					if slices.Contains(failing, key) {
						return GetCell(b, key).Add(ctx, 1, then)
					}
					return GetCell(b, key).Add(ctx, 1, "")
				})
			})
		}

		var refusal *Refusal
		require.ErrorAs(t, GetCell(b, "c0").Add(ctx, 1, "fail"), &refusal)
		require.ErrorAs(t, addAll("fail", "c5"), &refusal)
		require.Equal(t, &Refusal{"c5"}, refusal)
		require.ErrorAs(t, addAll("fail", "c1", "c2", "c3"), &refusal)
		require.Contains(t, all[1:4], refusal.Cell, "one cause")
		require.ErrorIs(t, addAll("panic", "c4"), grains.ErrPanic)

		_, err := txn.ReadAtomic(ctx, b, func(ctx context.Context) (int, error) { return 0, GetCell(b, "c6").Add(ctx, 1, "") })
		require.ErrorIs(t, err, txn.ErrReadOnly)
		b.holds(3, all...)
	})
}

// Orleans aborts a transaction that has not waited for one of its calls. Here, a transaction commits the calls that were answered
// before its atomic block returned. The late call fails, leaves nothing, and keeps no lock.
func TestKitOrphanCalls(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		late := make(chan error, 1)
		require.NoError(t, txn.Atomic(t.Context(), b, func(ctx context.Context) error {
			time.AfterFunc(time.Second, func() { late <- GetCell(b, "late").Add(ctx, 1, "") })
			return GetCell(b, "in time").Add(ctx, 1, "")
		}))

		require.ErrorIs(t, <-late, grains.ErrNotExecuted)
		b.holds(1, "in time")
		b.holds(0, "late")
	})
}

// A call that is on its way when the function returns changes all states of its grain or none, and its caller is not told of
// a success that does not count.
func TestKitOrphanCallsThatAreOnTheirWay(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		for returnsAfter := 50 * time.Millisecond; returnsAfter < 200*time.Millisecond; returnsAfter += 100 * time.Millisecond {
			key := fmt.Sprint(returnsAfter)
			for b.holder("sagas.Cell", key) != 1 {
				key += "x"
			}

			b.holds(0, key)
			b.Delay(0, 1, 100*time.Millisecond)
			b.Delay(1, 0, 100*time.Millisecond)

			answer := make(chan error, 1)
			err := txn.Atomic(t.Context(), b.Silo(0), func(ctx context.Context) error {
				go func() { answer <- GetCell(b.Silo(0), key).Add(ctx, 1, "") }()
				time.Sleep(returnsAfter)
				return nil
			})

			added := int64(0)
			if call := <-answer; call == nil && err == nil {
				added = 1
			}

			b.Heal()
			b.holds(added, key)
		}
	})
}

func TestKitConcurrency(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		for shape, pairs := range map[string][]string{
			"shared": {"as", "bs"},
			"chain":  {"ab", "bc", "cd", "de"},
			"tree":   {"ab", "cd", "bc"},
			"ring":   {"ab", "bc", "ca"},
		} {
			want := map[string]int64{}
			var all sync.WaitGroup
			for _, pair := range pairs {
				keys := []string{shape + pair[:1], shape + pair[1:]}
				want[keys[0]] += 10
				want[keys[1]] += 10

				all.Go(func() {
					for range 10 {
						assert.NoError(t, GetCell(b, shape+pair).AddAll(t.Context(), keys, 1))
					}
				})
			}

			all.Wait()
			for key, n := range want {
				b.holds(n, key)
			}
		}
	})
}

// Orleans fails some of these transactions unless their reads ask for an exclusive lock. Here all of them commit.
func TestKitReadThenWrite(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		b.slow(time.Millisecond)
		seen := make([]int64, 10)
		var all sync.WaitGroup
		for i := range seen {
			at := []grains.Caller{b, b.Silo(0), b.Silo(1), b.Silo(2)}[i%4]
			all.Go(func() {
				assert.NoError(t, txn.Atomic(t.Context(), at, func(ctx context.Context) error {
					was, err := GetCell(at, "shared").Get(ctx)
					if err != nil {
						return err
					}

					seen[i] = was[0]
					time.Sleep(5 * time.Millisecond) // the others want to read meanwhile
					return GetCell(at, "shared").Add(ctx, 1, "")
				}))
			})
		}

		all.Wait()
		require.ElementsMatch(t, []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, seen)
		b.holds(10, "shared")
	})
}

// Cells are deactivated between transactions, in a transaction's own call, and at each moment of a transaction. It commits once
// all the same.
func TestKitDeactivation(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		ctx := t.Context()
		all := cells("c", 4)
		deactivate := func() error {
			return together(all, func(key string) error { return GetCell(b, key).Add(ctx, 0, "only deactivate") })
		}
		add := func() error { return GetCell(b, "coordinator").AddAll(ctx, all, 1) }
		const step = 10 * time.Millisecond
		b.slow(step)
		require.NoError(t, add())
		began := time.Now()
		require.NoError(t, add())
		takes := time.Since(began)
		want := int64(2)

		before := deactivations.Load()
		require.NoError(t, deactivate())
		b.holds(want, all...)
		require.GreaterOrEqual(t, deactivations.Load()-before, int64(len(all)))

		require.NoError(t, txn.Atomic(ctx, b, func(ctx context.Context) error {
			return together(all, func(key string) error { return GetCell(b, key).Add(ctx, 1, "deactivate") })
		}))
		want++
		b.holds(want, all...)

		for after := step / 2; after < takes+2*step; after += step {
			done := make(chan error, 1)
			time.AfterFunc(after, func() { done <- deactivate() })
			require.NoError(t, add(), after)
			require.NoError(t, <-done, after)
			want++
			b.holds(want, all...)
		}
	})
}

// Transactions read and increment random cells, in turn or at once, and some fail in the end. The value of a cell is its version.
// So the transactions are serializable if they can be replayed one by one, each when all cells have the versions that it saw.
func TestKitConsistency(t *testing.T) {
	type access struct {
		writes bool
		saw    int64
	}

	kit(t, func(t *testing.T, b *bench) {
		b.slow(time.Millisecond)
		keys := cells("c", 5)
		var mu sync.Mutex
		var history []map[string]*access
		var all sync.WaitGroup
		for n, at := range []grains.Caller{b, b, b.Silo(0), b.Silo(1), b.Silo(2)} {
			r := rand.New(rand.NewPCG(1, uint64(n)))
			all.Go(func() {
				for range 20 {
					transaction := map[string]*access{}
					reads := r.IntN(3) == 0
					atOnce := r.IntN(2) == 0
					fails := r.IntN(6) == 0

					var order []string
					for _, i := range r.Perm(len(keys))[:2+r.IntN(2)] {
						order, transaction[keys[i]] = append(order, keys[i]), &access{writes: !reads && r.IntN(2) == 0}
					}

					run := txn.AtomicValue[int]
					if reads { // without locks
						run = txn.ReadAtomic[int]
					}

					_, err := run(t.Context(), at, func(ctx context.Context) (_ int, err error) {
						visit := func(key string) error {
							was, err := GetCell(at, key).Get(ctx)
							if err != nil {
								return err
							}

							transaction[key].saw = was[0]
							if transaction[key].writes {
								return GetCell(at, key).Add(ctx, 1, "")
							}

							return nil
						}

						if atOnce {
							err = together(order, visit)
						}

						for i := 0; !atOnce && err == nil && i < len(order); i++ {
							err = visit(order[i])
							time.Sleep(5 * time.Millisecond) // other transactions may commit meanwhile
						}

						if err == nil && fails {
							return 0, ErrDeclined
						}

						return 0, err
					})

					if fails {
						assert.ErrorIs(t, err, ErrDeclined)
					} else if assert.NoError(t, err) {
						mu.Lock()
						history = append(history, transaction)
						mu.Unlock()
					}
				}
			})
		}

		all.Wait()
		versions := map[string]int64{}

		// A transaction is next if it saw the present versions, and replaces none that another has yet to see.
		isNext := func(transaction map[string]*access) bool {
			for key, a := range transaction {
				needs := func(other map[string]*access) bool {
					o := other[key]
					return o != nil && o != a && o.saw == a.saw
				}
				if a.saw != versions[key] || a.writes && slices.ContainsFunc(history, needs) {
					return false
				}
			}

			return true
		}

		for len(history) > 0 {
			i := slices.IndexFunc(history, isNext)
			require.GreaterOrEqual(t, i, 0, "%d blocks have no serial order after the versions %v", len(history), versions)

			for key, a := range history[i] {
				if a.writes {
					versions[key]++
				}
			}

			history = slices.Delete(history, i, i+1)
		}

		for _, key := range keys {
			require.Positive(t, versions[key])
			b.holds(versions[key], key)
		}
	})
}

// Orleans can begin an independent transaction inside another. Here, an inner transaction joins the outer one instead, so its
// error undoes nothing until the outer function returns it. A transaction under a context from outside of the other is
// independent.
func TestKitScopes(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		outside := t.Context()
		require.NoError(t, txn.Atomic(outside, b, func(ctx context.Context) error {
			require.Error(t, txn.Atomic(ctx, b, func(ctx context.Context) error { return GetCell(b, "joined").Add(ctx, 1, "fail") }))
			require.Error(t, txn.Atomic(outside, b, func(ctx context.Context) error { return GetCell(b, "apart").Add(ctx, 1, "fail") }))
			return GetCell(b, "outer").Add(ctx, 1, "")
		}))
		b.holds(1, "outer", "joined")
		b.holds(0, "apart")

		require.Error(t, txn.Atomic(outside, b, func(ctx context.Context) error {
			require.NoError(t, GetCell(b, "apart").Add(outside, 1, ""))
			return GetCell(b, "outer").Add(ctx, 1, "fail")
		}))
		b.holds(1, "outer", "apart")
	})
}

// Transactions cannot be switched off. They are unavailable without a majority, and say so without an effect.
func TestKitDisabled(t *testing.T) {
	kit(t, func(t *testing.T, b *bench) {
		all := cells("c", 8)
		b.Partition(0)
		time.Sleep(5 * time.Second)
		err := txn.Atomic(t.Context(), b.Silo(0), func(ctx context.Context) error {
			return together(all, func(key string) error { return GetCell(b.Silo(0), key).Add(ctx, 1, "") })
		})
		require.ErrorIs(t, err, txn.ErrAborted)

		b.Heal()
		b.Settle()
		b.holds(0, all...)
	})
}

// Groups of cells are changed all the time while a silo ends. Each group's cells stay equal, count exactly the transactions that
// have committed, and take new transactions afterwards.
func TestKitRecovery(t *testing.T) {
	for name, end := range map[string]func(b *bench){
		"killed":  func(b *bench) { b.Kill(1) },
		"stopped": func(b *bench) { require.NoError(b.t, b.Stop(b.t.Context(), 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			kit(t, func(t *testing.T, b *bench) {
				ctx := t.Context()
				b.slow(20 * time.Millisecond)
				var over atomic.Bool
				var all sync.WaitGroup
				committed := make([]int64, 6)
				for g := range committed {
					all.Go(func() {
						for last := false; !last; {
							last = over.Load()
							err := GetCell(b, fmt.Sprint("by", g)).AddAll(ctx, cells(fmt.Sprint(g, "-"), 4), 1)
							if id, unknown := txn.IDOf(err); unknown {
								result, asked := txn.Outcome(ctx, b, id)
								if assert.NoError(t, asked) && result == txn.Committed {
									err = nil
								}
							}

							if err == nil {
								committed[g]++
							}

							assert.True(t, !last || err == nil, "after the recovery: %v", err)
							time.Sleep(50 * time.Millisecond)
						}
					})
				}

				time.Sleep(time.Second)
				end(b)
				b.Settle()
				over.Store(true)
				all.Wait()

				for g, n := range committed {
					require.Greater(t, n, int64(3))
					b.holds(n, cells(fmt.Sprint(g, "-"), 4)...)
				}
			})
		})
	}
}
