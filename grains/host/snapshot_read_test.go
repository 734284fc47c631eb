package host_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// books has accounts whose sum is 0, and counts what readers cost.
type books struct {
	*world
	keys    []string
	readers sync.Map // by the ID of their transactions
	entries atomic.Int64
	locks   atomic.Int64 // that were held after a read, in other attempts than the first
}

func newBooks(w *world) *books {
	b := &books{world: w, keys: []string{w.key(0, 0), w.key(1, 0), w.key(2, 0), w.key(1, 1)}}
	w.before = func(c commit.Command) {
		if d, ok := c.(commit.Decision); ok {
			if _, reads := b.readers.Load(d.Attempt.ID); reads {
				b.entries.Add(1)
			}
		}
	}

	return b
}

// move moves 1 between two accounts, in a transaction that is begun at the first.
func (b *books) move(ctx context.Context, from, to int) {
	assert.NoError(b.t, b.call(ctx, b.silos[0], b.keys[from], func(ctx context.Context, g *grain) error {
		return txn.Atomic(ctx, g, func(ctx context.Context) error {
			err := g.add(ctx, -1)
			time.Sleep(100 * time.Microsecond)
			return errors.Join(err, g.call(ctx, b.keys[to], credit(1)))
		})
	}))
}

// into reads an account in ctx's transaction.
func (b *books) into(sum *atomic.Int64) script {
	return func(ctx context.Context, g *grain) error {
		attempt := attemptOf(ctx)
		b.readers.Store(attempt.ID, true)
		v, err := g.state.Read(ctx)

		if attempt.N > 1 && g.at.host.Locked(wire.BlockOf(ctx)) {
			b.locks.Add(1)
		}

		sum.Add(v)
		return err
	}
}

func attemptOf(ctx context.Context) commit.Attempt {
	return link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt
}

// sum adds up so many accounts in a ReadAtomic. It calls between after the first, with the number of the try.
func (b *books) sum(ctx context.Context, at grains.Caller, accounts func(try int) int, between func(try int)) (total int64, tries int) {
	total, err := txn.ReadAtomic(ctx, at, func(ctx context.Context) (int64, error) {
		tries++
		var sum atomic.Int64
		for i, key := range b.keys[:accounts(tries)] {
			if err := b.call(ctx, at, key, b.into(&sum)); err != nil {
				return 0, err
			}

			if i == 0 {
				between(tries)
			}
		}

		return sum.Load(), nil
	})
	assert.NoError(b.t, err)

	return total, tries
}

func all(int) int { return 4 }

func TestReadersAmongWritersTakeNoLockAndLogNoEntry(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		var writers, readers sync.WaitGroup
		var stop atomic.Bool
		var again atomic.Int64

		for c := range uint64(4) {
			writers.Go(func() {
				for r := rand.New(rand.NewPCG(c, 0)); !stop.Load(); {
					at := r.Perm(4)
					b.move(ctx, at[0], at[1])
				}
			})
		}

		for c, at := range []*node{w.silos[1], w.client()} {
			readers.Go(func() {
				for range 20 {
					sum, tries := b.sum(ctx, at, all, func(int) { time.Sleep(time.Millisecond) })
					assert.Zero(t, sum)
					again.Add(int64(min(tries-1, 1)))
				}
			})

			readers.Go(func() { // it keeps turns while it waits for others, as writers do
				for range 20 {
					sum := new(atomic.Int64)
					assert.NoError(t, w.callAs(ctx, w.silos[0], b.keys[c], &look, func(ctx context.Context, g *grain) error {
						return txn.Atomic(ctx, g, func(ctx context.Context) error {
							own := new(atomic.Int64)
							sum = own
							return errors.Join(b.into(own)(ctx, g), g.call(ctx, b.keys[2], func(ctx context.Context, g *grain) error {
								time.Sleep(time.Millisecond)
								return errors.Join(b.into(own)(ctx, g), g.call(ctx, b.keys[3], b.into(own)))
							}), g.call(ctx, b.keys[1-c], b.into(own)))
						})
					}))

					assert.Zero(t, sum.Load())
				}
			})
		}

		readers.Wait()
		stop.Store(true)
		writers.Wait()
		require.Greater(t, again.Load(), int64(10), "readers meet writers")
		require.Zero(t, b.entries.Load())
		require.Zero(t, b.locks.Load())
	})
}

func TestASleepingReaderDelaysNoWriter(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		sum, tries := b.sum(ctx, w.silos[1], all, func(int) {
			began := time.Now()
			b.move(ctx, 0, 1)
			require.Equal(t, 100*time.Microsecond, time.Since(began))
			time.Sleep(10 * time.Second)
		})
		require.Equal(t, []int64{0, 2, 0, 0}, []int64{sum, int64(tries), b.entries.Load(), b.locks.Load()})
	})
}

func TestAReaderOfACutNeitherWaitsForALockNorSeesADraft(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		writes := 0
		var writer sync.WaitGroup
		began := time.Now()

		sum, tries := b.sum(ctx, w.silos[1], all, func(try int) {
			b.move(ctx, 0, 1)
			if try == 1 {
				return
			}

			writer.Go(func() {
				assert.NoError(t, txn.Atomic(ctx, w.silos[2], func(ctx context.Context) error {
					writes++
					defer time.Sleep(time.Second)
					return w.call(ctx, w.silos[2], b.keys[1], credit(100))
				}))
			})

			time.Sleep(time.Millisecond)
		})

		require.Less(t, time.Since(began), 10*time.Millisecond)
		writer.Wait()
		require.Equal(t, []int64{0, 2, 1, 102}, []int64{sum, int64(tries), int64(writes), w.value(b.keys[1])})
	})
}

func TestWhatIsNotOfTheCutIsNotAccepted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		accounts       func(try int) int
		injectFault    func(w *world, try int)
		tries, entries int
	}{
		"a state that is new": {accounts: func(try int) int { return min(1+3*(try-1), 4) }, tries: 3},
		"a leader that is new": {accounts: all, tries: 3, injectFault: func(w *world, try int) {
			if try == 2 {
				w.cuts.Store(&txnhost.Cuts{})
			}
		}},
		"a reader that is too slow": {accounts: all, tries: 3, injectFault: func(_ *world, try int) {
			if try == 2 {
				time.Sleep(commit.CutLife)
			}
		}},
		"an older leader": {accounts: all, tries: 2, entries: 1, injectFault: func(w *world, _ int) { w.cutless.Store(true) }},
		"an older silo":   {accounts: all, tries: 6, entries: 1, injectFault: func(w *world, _ int) { w.modeless.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				b := newBooks(w)
				sum, tries := b.sum(ctx, w.silos[0], c.accounts, func(try int) {
					if c.injectFault != nil {
						c.injectFault(w, try)
					}
					if try < c.tries || c.entries == 0 { // else the reader has the lock
						b.move(ctx, 0, 1)
					}
				})
				require.Equal(t, []int{0, c.tries, c.entries}, []int{int(sum), tries, int(b.entries.Load())})
			})
		})
	}
}

// The transaction of a readonly method may call one that writes. That is refused also when it reads a cut.
func TestABlockThatWritesAfterAllChangesNothing(t *testing.T) {
	for name, target := range map[string]int{"same silo": 1, "another silo": 2} {
		t.Run(name, func(t *testing.T) { writeAfterAll(t, target) })
	}
}

func writeAfterAll(t *testing.T, target int) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		tries := 0
		require.NoError(t, w.callAs(ctx, w.silos[0], b.keys[3], &look, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(in context.Context) error {
				err := g.call(in, b.keys[0], b.into(new(atomic.Int64)))
				tries++
				if tries == 1 {
					b.move(t.Context(), 0, 1)
					return err
				}

				assert.ErrorIs(t, g.call(in, b.keys[target], credit(10)), txn.ErrReadOnly)
				return err
			})
		}))

		require.EqualValues(t, 1, w.value(b.keys[1])+w.value(b.keys[2]))
		require.Equal(t, 2, tries)
	})
}

func TestAReaderMakesAnActivationLoadWhatAnotherHasWritten(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		b.move(ctx, 0, 1)
		key := commit.StateKey{Grain: wire.NewID(kindName, b.keys[0]), State: 1}
		version, _, _ := w.ledger.Get(key)
		_, err := w.silos[1].coordinator.Write(ctx, []commit.Read{{Key: key, Version: version}},
			[]commit.Write{{Key: key, Value: wire.IntCodec[int64]().Append(nil, 6)}})
		require.NoError(t, err)

		for _, want := range []int{2, 1} {
			sum, tries := b.sum(ctx, w.silos[0], all, func(int) {})
			require.Equal(t, []int{7, want}, []int{int(sum), tries})
		}
	})
}

// raise adds 1 to both states of a grain in the ledger, as a transaction does that was submitted before.
func (w *world) raise(t *testing.T, key string) {
	var reads []commit.Read
	var writes []commit.Write
	for state := range uint32(2) {
		k := commit.StateKey{Grain: wire.NewID(kindName, key), State: 1 + state}
		version, _, _ := w.ledger.Get(k)
		reads = append(reads, commit.Read{Key: k, Version: version})
		writes = append(writes, commit.Write{Key: k, Value: wire.IntCodec[int64]().Append(nil, w.value(key)+1)})
	}

	_, err := w.silos[2].coordinator.Write(t.Context(), reads, writes)
	assert.NoError(t, err)
}

// Both states of the grain are always equal. The first try reads one, so the first cut lacks the other.
func TestAMethodNeverSeesItsStatesOfTwoMoments(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		reversed, twoCalls bool
		between            func(ctx context.Context, w *world, key string)
	}{
		"the second is missing":        {},
		"the first is missing":         {reversed: true},
		"in two calls":                 {twoCalls: true},
		"both are missing":             {reversed: true, between: func(_ context.Context, w *world, _ string) { w.cuts.Store(&txnhost.Cuts{}) }},
		"the silo forgets the attempt": {between: func(ctx context.Context, w *world, _ string) { w.silos[1].host.Lose(wire.BlockOf(ctx)) }},
		"the cut is replaced": {between: func(ctx context.Context, w *world, key string) {
			other := commit.Read{Key: commit.StateKey{Grain: wire.NewID(kindName, key), State: 2}}
			w.cuts.Load().Take(w.ledger, &link.LeaderRequest{Cut: attemptOf(ctx).ID, Reads: []commit.Read{other}}, 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				key := w.key(1, 0)
				at := w.client()
				tries := 0
				_, err := txn.ReadAtomic(ctx, at, func(ctx context.Context) (first int64, _ error) {
					tries++
					if tries > 1 {
						w.raise(t, key) // the cut is old
					}

					one := func(ctx context.Context, g *grain) (err error) {
						if c.reversed && tries > 1 {
							first, err = g.other.Read(ctx)
						} else {
							first, err = g.state.Read(ctx)
						}

						w.raise(t, key)
						if tries == 2 && c.between != nil {
							c.between(ctx, w, key)
						}

						return err
					}

					two := func(ctx context.Context, g *grain) error {
						state := &g.other
						if c.reversed {
							state = &g.state
						}

						second, err := state.Read(ctx)
						if err == nil {
							assert.Equal(t, first, second, "try %d", tries)
						}

						return err
					}

					switch {
					case tries == 1:
						return 0, w.call(ctx, at, key, one)
					case c.twoCalls:
						return 0, errors.Join(w.call(ctx, at, key, one), w.call(ctx, at, key, two))
					}

					return 0, w.call(ctx, at, key, func(ctx context.Context, g *grain) error { return errors.Join(one(ctx, g), two(ctx, g)) })
				})
				require.NoError(t, err)
				require.Equal(t, 3, tries)
			})
		})
	}
}

func TestASiloKeepsAValueNoLongerThanItsCut(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		tries := 0
		time.Sleep(2 * time.Second) // the cut ends between two sweeps of the silo

		_, err := txn.ReadAtomic(ctx, w.silos[0], func(in context.Context) (int64, error) {
			read := func() error { return w.call(in, w.silos[0], b.keys[1], b.into(new(atomic.Int64))) }
			tries++
			switch tries {
			case 1:
				defer b.move(ctx, 0, 1)
			case 2:
				b.move(ctx, 0, 1)
				time.Sleep(commit.CutLife - time.Second)
				assert.NoError(t, errors.Join(read(), read()))
				time.Sleep(time.Second)
				assert.ErrorIs(t, read(), wire.ErrAborted)
			}

			return 0, read()
		})
		require.NoError(t, err)
		require.Equal(t, 3, tries)
	})
}

func TestASiloKeepsOnlySoManyValuesForReaders(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		const room = 200 // for one of the two accounts there
		b := newBooks(w)
		silo := w.silos[1].host
		silo.LeaveRoom(room)

		before, taken := silo.Given(), 0
		total, err := txn.ReadAtomic(ctx, w.silos[1], func(in context.Context) (_ int64, err error) {
			var sum atomic.Int64
			for _, i := range []int{1, 3, 1, 3} {
				err = errors.Join(err, w.call(in, w.silos[1], b.keys[i], b.into(&sum)))
				b.move(ctx, 1, 3)
			}

			taken = silo.Given() - before
			return sum.Load(), err
		})
		require.NoError(t, err)
		require.Zero(t, total+b.entries.Load())
		require.Positive(t, taken)
		require.LessOrEqual(t, taken, room)

		time.Sleep(time.Second)
		require.Equal(t, before, silo.Given())
	})
}
