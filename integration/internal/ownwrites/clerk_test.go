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
						require.Equal(t, size, must(GetClerk(c, i).Count(ctx, order)))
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

func TestChangesBeyondTheLimitAreSeenOrRefused(t *testing.T) {
	fromEachPlace(t, func(t *testing.T, c grains.Caller) {
		err := txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			for some := range slices.Chunk(notes("", 1500), 100) {
				require.NoError(t, Notes.At(c, "a").Add(ctx, some...))
			}
			for i := range int64(clerks) {
				n, err := GetClerk(c, i).Count(ctx, Order{Series: "a"})
				if err != nil {
					return err
				}
				require.Equal(t, 1500, n)
			}
			return nil
		})
		require.ErrorIs(t, err, grains.ErrTooLarge)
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
				require.Equal(t, want, must(noteKeys(ctx, c)))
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
