package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// impatience is a way in which the application ends a context. Its cause does not match the context's error.
type impatience func(ctx context.Context, after time.Duration) (context.Context, context.CancelFunc)

var errImpatient = errors.New("the user has left")

var impatiences = map[string]impatience{
	"timeout": func(ctx context.Context, after time.Duration) (context.Context, context.CancelFunc) {
		return context.WithTimeoutCause(ctx, after, errImpatient)
	},
	"cancellation": func(ctx context.Context, after time.Duration) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancelCause(ctx)
		timer := time.AfterFunc(after, func() { cancel(errImpatient) })

		return ctx, func() { timer.Stop() }
	},
}

// operationsThatWait returns the operations of a grain that may need another silo.
func (f *fixture) operationsThatWait(other string) map[string]accountFunc {
	read := func(ctx context.Context, self *account) error {
		_, err := txn.ReadAtomic(ctx, self, self.balance.Read)
		return err
	}

	return map[string]accountFunc{
		"call":         f.calls(other, nothing),
		"durable call": func(ctx context.Context, self *account) error { return self.mailbox.CountDurable(ctx, "x") },
		"Atomic":       func(ctx context.Context, self *account) error { return self.Deposit(ctx, 1) },
		"ReadAtomic":   read,
		"Save":         func(ctx context.Context, self *account) error { return self.saved.Save(ctx) },
		"Load":         func(ctx context.Context, self *account) error { return self.saved.Load(ctx) },
		"Append":       func(ctx context.Context, self *account) error { return self.entries.Append(ctx, 1) },
		"Add":          func(ctx context.Context, self *account) error { return Tally.At(self, self.Key()).Add(ctx, 1) },
		"Publish":      func(ctx context.Context, self *account) error { return Notices.At(self, "main").Publish(ctx, "x") },
		"Start":        func(ctx context.Context, self *account) error { return Errand.At(self, self.Key()).Start(ctx, Order{}) },
		"Value": func(ctx context.Context, self *account) error {
			_, err := Tally.At(self, self.Key()).Value(ctx)
			return err
		},
		"Status": func(ctx context.Context, self *account) error {
			_, err := Errand.At(self, self.Key()).Status(ctx)
			return err
		},
		"reminder": func(ctx context.Context, self *account) error {
			return SetAccountRemind(ctx, GetAccount(self, other), grains.In(time.Hour))
		},
	}
}

// delay slows down all messages between silos.
func (f *fixture) delay(duration time.Duration) {
	for from := range 3 {
		f.cluster.Delay(from, (from+1)%3, duration)
		f.cluster.Delay(from, (from+2)%3, duration)
	}
}

func TestAnOperationThatEndsWithItsContextMatchesTheContextsError(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		operations := f.operationsThatWait("other")
		f.delay(10 * time.Millisecond)

		var failures int
		for name, operation := range operations {
			for how, limit := range impatiences {
				for i, patience := range []time.Duration{0, 5, 15, 25, 35, 45, 55, 65} {
					key := fmt.Sprint(name, how, i)

					require.NoError(t, f.run(key, func(ctx context.Context, self *account) error {
						ctx, cancel := limit(ctx, patience*time.Millisecond)
						defer cancel()
						time.Sleep(time.Microsecond)

						// An InDoubt is not wrapped, because programs may assert its type.
						err := operation(ctx, self)
						if _, inDoubt := errors.AsType[*txn.InDoubt](err); err != nil && !inDoubt && ctx.Err() != nil {
							failures++
							assert.ErrorIs(t, err, ctx.Err(), "%s, with a %s after %d ms", name, how, patience)
						}

						return nil
					}))
				}
			}
		}

		require.Greater(t, failures, len(operations))
	})
}

// With location transparency this holds for local calls and for timeouts too, which the search over programs checks.
func TestATransactionThatCancelsARemoteCallEndsAfterThreeAttempts(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		device, err := f.cluster.Device("ada").Online(t.Context())
		require.NoError(t, err)

		methods := map[string]accountFunc{
			"ignores its context": func(ctx context.Context, self *account) error {
				defer time.Sleep(time.Second)
				return self.Deposit(ctx, 1)
			},
			"ends with its context": func(ctx context.Context, self *account) error {
				return errors.Join(self.Deposit(ctx, 1), sleep(ctx, time.Second))
			},
		}

		for _, caller := range []grains.Caller{f.cluster.Silo(1), f.cluster, device} {
			for name, method := range methods {
				t.Logf("the method %s, and the caller is a %T", name, caller)
				f.checkAbandonedCall(caller, impatiences["cancellation"], method)
			}
		}
	})
}

func TestWithoutLocationTransparencyATransactionOutlastsTheTimeoutsOfItsCalls(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		device, err := f.cluster.Device("ada").Online(t.Context())
		require.NoError(t, err)

		for _, caller := range []grains.Caller{f.cluster.Silo(1), f.cluster, device} {
			key := f.keyOn(0)
			recovered := time.Now().Add(time.Second)
			slowAtFirst := f.action(func(ctx context.Context, self *account) error {
				if time.Now().Before(recovered) {
					time.Sleep(110 * time.Millisecond)
				}
				return self.Deposit(ctx, 1)
			})

			require.NoError(t, txn.Atomic(f.timeout(time.Minute), caller, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()

				return GetAccount(caller, key).Run(ctx, slowAtFirst)
			}))
			require.Equal(t, 1, f.balance(key))
		}
	})
}

func TestWithoutLocationTransparencyALateLocalCallStillCommits(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		key := f.keyOn(0)
		silo := f.cluster.Silo(0)
		slow := f.action(func(ctx context.Context, self *account) error {
			defer time.Sleep(time.Second)
			return self.Deposit(ctx, 1)
		})

		require.NoError(t, txn.Atomic(t.Context(), silo, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()

			return GetAccount(silo, key).Run(ctx, slow)
		}))
		require.Equal(t, 1, f.balance(key))
	})
}

func (f *fixture) checkAbandonedCall(caller grains.Caller, limit impatience, method accountFunc) {
	key := f.keyOn(0)
	abandon := func(ctx context.Context) error {
		ctx, cancel := limit(ctx, 100*time.Millisecond)
		defer cancel()

		return GetAccount(caller, key).Run(ctx, f.action(method))
	}

	var attempts int
	err := txn.Atomic(f.timeout(time.Minute), caller, func(ctx context.Context) error {
		attempts++
		assert.ErrorIs(f.t, abandon(ctx), grains.ErrUnknown)

		return nil
	})
	require.ErrorIs(f.t, err, txn.ErrUnfinishedCall)
	require.ErrorIs(f.t, err, txn.ErrAborted)
	require.Equal(f.t, 3, attempts)

	attempts = 0
	err = txn.Atomic(f.timeout(time.Minute), caller, func(ctx context.Context) error {
		attempts++
		return abandon(ctx)
	})
	require.ErrorIs(f.t, err, grains.ErrUnknown)
	require.Equal(f.t, 3, attempts)

	require.Zero(f.t, f.balance(key))
}
