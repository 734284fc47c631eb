package pipelining

import (
	"context"
	"fmt"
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

const (
	silos = 3
	// delay is that of each message between silos, so a commit takes at least roundTrip, except at the leader.
	delay     = 20 * time.Millisecond
	roundTrip = 2 * delay
)

// library is a cluster with one active book whose commits are slow. Its key begins with the name of the test.
type library struct {
	*graintest.Cluster
	t    *testing.T
	key  string
	book Book
	// running has the goroutines of begin.
	running sync.WaitGroup
}

// withHint returns the kinds as another run of grainc might have generated them.
func withHint(methods string) []grains.Kind {
	kinds := Grains()
	kinds[0].Grain().OneTransaction = methods

	return kinds
}

func inLibrary(t *testing.T, config graintest.Config, test func(t *testing.T, l *library)) {
	t.Parallel()

	config.Silos = silos
	config.FixedPlacement = true
	if config.Grains == nil {
		config.Grains = Grains()
	}

	synctest.Test(t, func(t *testing.T) {
		l := &library{Cluster: graintest.StartWith(t, config), t: t}
		l.Settle()
		for i := range silos {
			l.Delay(i, (i+1)%silos, delay)
			l.Delay((i+1)%silos, i, delay)
		}

		l.findBook()

		defer l.running.Wait()
		test(t, l)
	})
}

// findBook tries keys until it finds a book that is not with its ledger's leader. That book then has two zeros.
func (l *library) findBook() {
	for n := range 100 {
		l.key = fmt.Sprint(l.t.Name(), n)
		l.book = GetBook(l, l.key)
		if l.timeAgain(func(ctx context.Context) error { return l.book.Append(ctx, 0) }) >= roundTrip {
			return
		}
	}

	l.t.Fatal("no book has slow commits")
}

// timeAgain makes a call twice, and returns how long the second took. The first may have to load states or ask for ids.
func (l *library) timeAgain(call func(ctx context.Context) error) time.Duration {
	require.NoError(l.t, call(l.t.Context()))

	began := time.Now()
	require.NoError(l.t, call(l.t.Context()))

	return time.Since(began)
}

func (l *library) follow(script Script) {
	Scripts.Store(l.key, script)
	l.t.Cleanup(func() { Scripts.Delete(l.key) })
}

// begin makes a call that must succeed, and returns when that waits.
func (l *library) begin(call func(ctx context.Context) error) {
	l.running.Go(func() { assert.NoError(l.t, call(l.t.Context())) })
	synctest.Wait()
}

// home returns the index of the silo that has the book.
func (l *library) home() int {
	for i := range silos {
		book := GetBook(l.Silo(i), l.key)
		if l.timeAgain(func(ctx context.Context) error { return book.Sleep(ctx, 0) }) == 0 {
			return i
		}
	}

	l.t.Fatal("no silo has the book")
	return 0
}

// numbers returns what the test has appended to the book.
func (l *library) numbers() []int64 {
	numbers, err := l.book.Read(l.t.Context())
	require.NoError(l.t, err)

	return numbers[2:]
}

func upTo(count int64) (numbers []int64) {
	for n := range count {
		numbers = append(numbers, n+1)
	}

	return numbers
}

func TestWhichCallsOverlapTheirCommits(t *testing.T) {
	t.Parallel()

	type call func(l *library, ctx context.Context, n int64) error
	direct := func(method func(Book, context.Context, int64) error) call {
		return func(l *library, ctx context.Context, n int64) error { return method(l.book, ctx, n) }
	}
	relayed := func(pipelined bool) call {
		return func(l *library, ctx context.Context, n int64) error {
			return GetBook(l, fmt.Sprint("relay", n)).Relay(ctx, l.key, n, pipelined)
		}
	}
	fromSilos := func(l *library, ctx context.Context, n int64) error {
		return GetBook(l.Silo(int(n%silos)), l.key).Append(ctx, n)
	}
	passOn := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error { return next(ctx) }

	for name, c := range map[string]struct {
		config   graintest.Config
		call     call
		overlaps bool
	}{
		"from a client":           {call: direct(Book.Append), overlaps: true},
		"from silos":              {call: fromSilos, overlaps: true},
		"several ledgers":         {call: direct(Book.Append), config: graintest.Config{Ledgers: 3}, overlaps: true},
		"pipelined":               {call: direct(Book.AppendPipelined), config: graintest.Config{Grains: withHint("")}, overlaps: true},
		"pipelined, from grains":  {call: relayed(true), overlaps: true},
		"from grains":             {call: relayed(false)},
		"old generated code":      {call: direct(Book.Append), config: graintest.Config{Grains: withHint("")}},
		"more than a transaction": {call: direct(Book.Edited)},
		"an incoming interceptor": {call: direct(Book.Append), config: graintest.Config{Incoming: []grains.Interceptor{passOn}}},
		"one-way":                 {call: direct(Book.AppendOneWay)},
		"ordered":                 {call: direct(Book.AppendOrdered)},
		"durable":                 {call: direct(Book.AppendDurable)},
	} {
		t.Run(name, func(t *testing.T) {
			inLibrary(t, c.config, func(t *testing.T, l *library) {
				const calls = 8

				// The attempts run in turns, so they need no lock.
				var starts []time.Time
				var all sync.WaitGroup
				all.Add(calls)
				l.follow(Script{Attempt: func(int64) {
					starts = append(starts, time.Now())
					all.Done()
				}})

				for _, n := range upTo(calls) {
					l.begin(func(ctx context.Context) error { return c.call(l, ctx, n) })
				}
				all.Wait()
				l.running.Wait()

				commits := int(starts[calls-1].Sub(starts[0]) / roundTrip)
				if c.overlaps {
					require.LessOrEqual(t, commits, 1)
				} else {
					require.GreaterOrEqual(t, commits, calls-1)
				}
				require.ElementsMatch(t, upTo(calls), l.numbers())
			})
		})
	}
}

// The hint is stale: the method has code after its transaction. A slow call takes the turn during the commit, and others queue.
func TestTheTurnIsBackWhenTheTransactionReturns(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		timeout, cancelAfter time.Duration
		panics               bool
		expected             error
	}{
		"a commit":       {timeout: time.Minute, cancelAfter: time.Minute},
		"a deadline":     {timeout: delay, cancelAfter: time.Minute, expected: grains.ErrUnknown},
		"a cancellation": {timeout: time.Minute, cancelAfter: delay, expected: grains.ErrUnknown},
		"a panic":        {timeout: time.Minute, cancelAfter: time.Minute, panics: true, expected: grains.ErrPanic},
	} {
		t.Run(name, func(t *testing.T) {
			inLibrary(t, graintest.Config{Grains: withHint("Edited")}, func(t *testing.T, l *library) {
				local := GetBook(l.Silo(l.home()), l.key)
				began := time.Now()
				l.follow(Script{After: func(context.Context, Book) {
					assert.Equal(t, time.Second, time.Since(began), "the method waits for the running turn, but not for the queue")
					if c.panics {
						panic("on purpose")
					}
				}})

				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				defer time.AfterFunc(c.cancelAfter, cancel).Stop()

				l.running.Go(func() { assert.ErrorIs(t, local.Edited(ctx, 1), c.expected) })
				synctest.Wait()
				for range 3 {
					l.begin(func(ctx context.Context) error { return local.Sleep(ctx, time.Second) })
				}

				l.running.Wait()
				require.Equal(t, upTo(1), l.numbers())
			})
		})
	}
}

func TestAMethodWithASecondTransactionStopsLendingItsTurn(t *testing.T) {
	inLibrary(t, graintest.Config{Grains: withHint("Edited")}, func(t *testing.T, l *library) {
		l.follow(Script{After: func(ctx context.Context, self Book) { assert.NoError(t, self.Append(ctx, 9)) }})
		require.NoError(t, l.book.Edited(t.Context(), 1))

		for n := range int64(3) {
			l.begin(func(ctx context.Context) error { return l.book.Edited(ctx, n+2) })
		}

		l.running.Wait()
		require.Equal(t, []int64{1, 9, 2, 9, 3, 9, 4, 9}, l.numbers())
	})
}

// If the book lent its turn to its second call, that would wait for the relay, which waits for the first.
func TestAGrainMayCallTheGrainThatWaitsForItsCommit(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		attempted := make(chan struct{})
		l.follow(Script{Attempt: func(int64) { close(attempted) }})

		began := time.Now()
		l.begin(func(ctx context.Context) error { return GetBook(l, "relay").Relay(ctx, l.key, 1, false) })
		<-attempted
		require.NoError(t, l.book.Relay(t.Context(), "relay", 2, false))
		require.Less(t, time.Since(began), time.Second)
	})
}

// The relay's call has no chain, because it does not use the context of its method.
func TestAGrainThatCallsWithAnotherContextCausesNoDeadlock(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		attempted := make(chan struct{})
		l.follow(Script{Attempt: func(int64) { close(attempted) }})

		relay := t.Name() + "-relay"
		Scripts.Store(relay, Script{After: func(_ context.Context, self Book) {
			assert.NoError(t, GetBook(self.(*book), l.key).Append(t.Context(), 1))
		}})
		defer Scripts.Delete(relay)

		began := time.Now()
		l.begin(func(ctx context.Context) error { return GetBook(l, relay).Edited(ctx, 1) })
		<-attempted
		require.NoError(t, l.book.Relay(t.Context(), relay, 2, false))
		require.Less(t, time.Since(began), 5*time.Second)
	})
}

func TestAnActivationEndsAfterTheTurnsThatItHasLent(t *testing.T) {
	inLibrary(t, graintest.Config{Grains: withHint("Edited")}, func(t *testing.T, l *library) {
		const calls = 4

		var returned atomic.Int64
		deactivated := make(chan int64, 2) // the second is for the end of the cluster
		l.follow(Script{
			After:       func(context.Context, Book) { returned.Add(1) },
			Deactivated: func() { deactivated <- returned.Load() },
		})

		for _, n := range upTo(calls) {
			l.begin(func(ctx context.Context) error { return l.book.Edited(ctx, n) })
		}
		require.NoError(t, l.book.Deactivate(t.Context()))
		require.Zero(t, returned.Load(), "the commits are under way")

		require.EqualValues(t, calls, <-deactivated)
		require.Equal(t, upTo(calls), l.numbers())
	})
}

func TestABusyGrainMovesWithoutFailingACall(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		home := l.home()

		var last atomic.Int64
		var stopped atomic.Bool
		for range 8 {
			l.running.Go(func() {
				for !stopped.Load() {
					assert.NoError(t, l.book.Append(t.Context(), last.Add(1)))
					time.Sleep(delay) // At the leader, a commit takes no time.
				}
			})
		}

		time.Sleep(5*roundTrip + delay)
		assert.NoError(t, l.Stop(t.Context(), home))
		time.Sleep(5 * roundTrip)
		stopped.Store(true)

		l.running.Wait()
		require.ElementsMatch(t, upTo(last.Load()), l.numbers())
	})
}

// An older transaction wounds the first attempt of each ordered call. Ordinary calls lend the turn in between.
func TestOrderedCallsKeepTheirOrderWhenTheyAreRetried(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		const calls, other = 6, 100

		var attempts atomic.Int64
		attempted := make([]chan struct{}, calls+1)
		l.follow(Script{Attempt: func(n int64) {
			if n == other {
				return
			}

			attempts.Add(1)
			select {
			case <-attempted[n]:
			default:
				close(attempted[n])
				time.Sleep(5 * roundTrip)
			}
		}})

		for _, n := range upTo(calls) {
			attempted[n] = make(chan struct{})
			l.begin(func(ctx context.Context) error {
				return txn.Atomic(ctx, l, func(ctx context.Context) error {
					<-attempted[n]
					return l.book.Append(ctx, other)
				})
			})
		}
		time.Sleep(time.Second)

		for _, n := range upTo(calls) {
			l.begin(func(ctx context.Context) error { return l.book.Append(ctx, other) })
			require.NoError(t, l.book.AppendOrdered(t.Context(), n))
		}

		l.running.Wait()
		ordered := slices.DeleteFunc(l.numbers(), func(n int64) bool { return n == other })
		require.Equal(t, upTo(calls), ordered)
		require.Greater(t, attempts.Load(), int64(calls), "no ordered call was retried")
	})
}

// This is the case of https://github.com/dotnet/orleans/issues/7093.
func TestConcurrentCallsReadAndThenUpdate(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		const calls = 100

		for range calls {
			l.running.Go(func() { assert.NoError(t, l.book.AppendLength(t.Context())) })
		}

		l.running.Wait()
		require.Equal(t, upTo(calls + 1)[1:], l.numbers(), "the book began with two numbers")
	})
}

// Each transaction calls another grain twice, as in https://github.com/dotnet/orleans/issues/5644. Those that fail must not
// harm the next, as they did in https://github.com/dotnet/orleans/issues/9825.
func TestConcurrentCallsUseAGrainTwiceAndSomeFail(t *testing.T) {
	inLibrary(t, graintest.Config{}, func(t *testing.T, l *library) {
		const calls = 50
		twice := []string{"other", "other"}

		for _, n := range upTo(calls) {
			l.running.Go(func() { assert.ErrorIs(t, l.book.AppendTo(t.Context(), -n, twice), ErrDeclined) })
			l.running.Go(func() { assert.NoError(t, l.book.AppendTo(t.Context(), n, twice)) })
		}
		l.running.Wait()

		numbers := l.numbers()
		require.ElementsMatch(t, upTo(calls), numbers)

		var expected []int64
		for _, n := range numbers {
			expected = append(expected, n, n)
		}

		others, err := GetBook(l, "other").Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, expected, others)
	})
}
