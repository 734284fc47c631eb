package ownwrites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// clerks is enough for each silo to have some.
const clerks = 9

var errRollBack = errors.New("roll back")

// notes returns n notes of 1,000 bytes each.
func notes(prefix string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("%s%0*d", prefix, 1000-len(prefix), i))
	}
	return all
}

// fromEachPlace runs a test with a silo, a client and a device as the caller.
func fromEachPlace(t *testing.T, test func(t *testing.T, c grains.Caller)) {
	t.Parallel()
	for name, place := range map[string]func(*graintest.Cluster) grains.Caller{
		"silo":   func(c *graintest.Cluster) grains.Caller { return c.Silo(0) },
		"client": func(c *graintest.Cluster) grains.Caller { return c },
		"device": func(c *graintest.Cluster) grains.Caller { return must(c.Device("ada").Online(context.Background())) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, place(graintest.Start(t, 3, Grains()))) })
		})
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestEachGrainSeesTheWritesBeforeIt(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		for _, size := range []int{1, 100} {
			for _, writer := range []string{"caller", "callee"} {
				series := fmt.Sprint(writer, size)
				require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
					first := Order{Series: series, Via: []int64{1, 2, 3}}
					if writer == "caller" {
						require.NoError(t, Notes.At(c, series).Add(ctx, notes("", size)...))
					} else {
						first.Notes = notes("", size)
					}
					require.EqualValues(t, 1, must(GetClerk(c, 0).Issue(ctx, first)))

					for i := range int64(clerks) {
						order := Order{Series: series, Via: []int64{i + 1, i + 2, i + 3}}
						require.Equal(t, i+2, must(GetClerk(c, i).Issue(txn.Validate(ctx), order)))
						require.Equal(t, size, must(GetClerk(c, i).Count(ctx, Order{Series: series})))
					}

					require.Equal(t, size, must(Notes.At(c, series).Len(ctx)))
					return nil
				}))
				require.EqualValues(t, clerks+1, must(txn.ReadAtomic(t.Context(), c, Serials.At(c, series).Value)))
			}
		}
	})
}

func TestChangesAndArgumentsMayEachFillAMessage(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			for some := range slices.Chunk(notes("", 900), 30) {
				require.NoError(t, Notes.At(c, "a").Add(ctx, some...))
			}

			for i := range int64(clerks) {
				require.Equal(t, 900, must(GetClerk(c, i).Count(ctx, Order{Series: "a", Cargo: make([]byte, 900_000)})))
			}

			return nil
		}))
	})
}

// addNotes adds n notes in one transaction, and has some clerks count them.
func addNotes(t *testing.T, c grains.Caller, series string, n int, counters int64) error {
	return txn.Atomic(t.Context(), c, func(ctx context.Context) error {
		for some := range slices.Chunk(notes("", n), 100) {
			require.NoError(t, Notes.At(c, series).Add(ctx, some...))
		}

		for i := range counters {
			counted, err := GetClerk(c, i).Count(ctx, Order{Series: series})
			if err != nil {
				return err
			}
			require.Equal(t, n, counted)
		}

		return nil
	})
}

func TestChangesBeyondTheLimitAreSeenOrRefused(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		require.ErrorIs(t, addNotes(t, c, "a", 4500, clerks), grains.ErrTooLarge)
	})
}

func TestReadsFailNoTransactionThatWouldCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())

		committed := 0
		for i := range 3 {
			if addNotes(t, c.Silo(i), fmt.Sprint("unread", i), 1500, 0) == nil {
				require.NoError(t, addNotes(t, c.Silo(i), fmt.Sprint("read", i), 1500, clerks))
				committed++
			}
		}
		require.Positive(t, committed, "the leader's silo commits more than a message")
	})
}

// issueInParallel calls some clerks at once, and returns their numbers in ascending order.
func issueInParallel(ctx context.Context, c grains.Caller, series string, keys []int64) ([]int64, error) {
	var calls errgroup.Group
	numbers := make([]int64, len(keys))
	for i, key := range keys {
		calls.Go(func() (err error) {
			numbers[i], err = GetClerk(c, key).Issue(ctx, Order{Series: series})
			return err
		})
	}
	err := calls.Wait()

	slices.Sort(numbers)
	return numbers, err
}

func TestEqualWritesOfParallelCallsAllCount(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			must(issueInParallel(ctx, c, "a", []int64{0, 1, 2, 3, 4, 5, 6, 7, 8}))
			require.EqualValues(t, clerks, must(Serials.At(c, "a").Value(ctx)))
			return nil
		}))
	})
}

func TestParallelCallsOfOneGrainSeeEachOther(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		for i := range int64(clerks) {
			require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
				require.Equal(t, []int64{1, 2, 3, 4}, must(issueInParallel(ctx, c, fmt.Sprint(i), []int64{i, i, i, i})))
				return nil
			}))
		}
	})
}

func TestParallelCallsOfOneGrainSeeWritesMadeAfterACallback(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		for i := range int64(clerks) {
			require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
				var calls errgroup.Group
				counts := make([]int, 6)
				for call := range counts {
					order := Order{Series: fmt.Sprint(i), Notes: []string{fmt.Sprint(call)}}
					if call%2 == 0 { // Not all: the reply to a callback has the grain's earlier writes.
						order.Via = []int64{i + 1, i + 2, i}
					}

					calls.Go(func() (err error) {
						counts[call], err = GetClerk(c, i).Count(ctx, order)
						return err
					})
				}

				require.NoError(t, calls.Wait())
				require.ElementsMatch(t, []int{1, 2, 3, 4, 5, 6}, counts)
				return nil
			}))
		}
	})
}

func TestKeysReflectTheWritesOfTheirTransaction(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			return errors.Join(Notes.At(c, "emptied").Add(ctx, "x"), Notes.At(c, "kept").Add(ctx, "x"), Notes.At(c, "shrunk").Add(ctx, "x", "y"))
		}))
		synctest.Wait()

		for _, size := range []int{1, 100} {
			err := txn.Atomic(t.Context(), c, func(ctx context.Context) error {
				require.NoError(t, Notes.At(c, "added").Add(ctx, notes("", size)...))
				require.NoError(t, Notes.At(c, "emptied").Remove(ctx, "x"))
				require.NoError(t, Notes.At(c, "shrunk").Remove(ctx, "x"))

				want := []string{"added", "kept", "shrunk"}
				if _, isSession := c.(*edge.Session); isSession { // It must not learn what "emptied" has held.
					require.Equal(t, []string{"added", "emptied", "kept", "shrunk"}, must(noteKeys(ctx, c)))
				} else {
					require.Equal(t, want, must(noteKeys(ctx, c)))
				}

				for i := range int64(clerks) {
					require.Equal(t, want, must(GetClerk(c, i).List(txn.Validate(ctx))))
				}
				return errRollBack
			})
			require.ErrorIs(t, err, errRollBack)
		}

		require.Equal(t, []string{"emptied", "kept", "shrunk"}, must(noteKeys(t.Context(), c)))
	})
}

func TestKeysIgnoreATransactionThatIsOver(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		require.NoError(t, Notes.At(c, "kept").Add(t.Context(), "x"))

		var inside context.Context
		err := txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			inside = context.WithoutCancel(ctx)
			require.NoError(t, Notes.At(c, "added").Add(ctx, "x"))
			return errRollBack
		})
		require.ErrorIs(t, err, errRollBack)
		synctest.Wait()

		require.Equal(t, []string{"kept"}, must(noteKeys(inside, c)))
	})
}

func TestASessionListsKeysUnderTheTransactionOfAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		session := must(c.Device("ada").Online(t.Context()))
		require.NoError(t, Notes.At(c, "kept").Add(t.Context(), "x"))

		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			require.Equal(t, []string{"kept"}, must(noteKeys(ctx, session)))
			return nil
		}))
	})
}
