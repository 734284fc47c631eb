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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// books has accounts whose sum is 0, and counts what readers cost.
type books struct {
	*world
	keys    []string
	readers sync.Map // by the ID of their blocks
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

// move moves 1 between two accounts, in a block that is begun at the first.
func (b *books) move(ctx context.Context, from, to int) {
	assert.NoError(b.t, b.call(ctx, b.silos[0], b.keys[from], func(ctx context.Context, g *grain) error {
		return txn.Atomic(ctx, g, func(ctx context.Context) error {
			err := g.add(ctx, -1)
			time.Sleep(100 * time.Microsecond)
			return errors.Join(err, g.call(ctx, b.keys[to], credit(1)))
		})
	}))
}

// into reads an account in ctx's block.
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
		b, writes := newBooks(w), 0
		var writer sync.WaitGroup
		began := time.Now()
		sum, tries := b.sum(ctx, w.silos[1], all, func(try int) {
			if b.move(ctx, 0, 1); try == 1 {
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
		trouble        func(w *world, try int)
		tries, entries int
	}{
		"a state that is new": {accounts: func(try int) int { return min(1+3*(try-1), 4) }, tries: 3},
		"a leader that is new": {accounts: all, tries: 3, trouble: func(w *world, try int) {
			if try == 2 {
				w.cuts.Store(&blocks.Cuts{})
			}
		}},
		"a reader that is too slow": {accounts: all, tries: 3, trouble: func(_ *world, try int) {
			if try == 2 {
				time.Sleep(31 * time.Second)
			}
		}},
		"an older leader": {accounts: all, tries: 2, entries: 1, trouble: func(w *world, _ int) { w.cutless.Store(true) }},
		"an older silo":   {accounts: all, tries: 6, entries: 1, trouble: func(w *world, _ int) { w.modeless.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				b := newBooks(w)
				sum, tries := b.sum(ctx, w.silos[0], c.accounts, func(try int) {
					if c.trouble != nil {
						c.trouble(w, try)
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

// A readonly method may call one that writes.
func TestABlockThatWritesAfterAllLosesNoUpdate(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b, tries := newBooks(w), 0
		require.NoError(t, w.callAs(ctx, w.silos[0], b.keys[3], &look, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(in context.Context) error {
				err := g.call(in, b.keys[0], b.into(new(atomic.Int64)))
				if tries++; tries == 1 {
					b.move(t.Context(), 0, 1)
					return err
				}
				_ = g.call(in, b.keys[1], credit(10))
				return err
			})
		}))
		require.EqualValues(t, 11, w.value(b.keys[1]))
	})
}

func TestAReaderMakesAnActivationLoadWhatAnotherHasWritten(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		b := newBooks(w)
		b.move(ctx, 0, 1)
		key := commit.StateKey{Grain: wire.NewID(kindName, b.keys[0]), State: 1}
		version, _, _ := w.ledger.Get(key)
		_, err := w.silos[1].blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: wire.IntCodec[int64]().Append(nil, 6)}})
		require.NoError(t, err)
		for _, want := range []int{2, 1} {
			sum, tries := b.sum(ctx, w.silos[0], all, func(int) {})
			require.Equal(t, []int{7, want}, []int{int(sum), tries})
		}
	})
}
