package latency

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// scene is what one operation uses. Its keys are new.
type scene struct {
	grains.Caller
	key, otherKey  string
	account, other Account
	arrivals       Arrivals
}

// arrived waits for the call or the event whose sending has returned err.
func (s scene) arrived(ctx context.Context, err error) error {
	if err != nil {
		return err
	}

	select {
	case <-s.arrivals:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s scene) atomic(ctx context.Context, f func(context.Context) error) error {
	return txn.Atomic(ctx, s.Caller, f)
}

func (s scene) publish(ctx context.Context) error {
	return Notes.At(s.Caller, s.key).Publish(ctx, "note")
}

// complete starts a run, calls meanwhile unless that is nil, and waits for the run's end. Then it reads the run once more.
func (s scene) complete(ctx context.Context, saga txn.SagaOf[Order], meanwhile func(txn.Run[Order]) error) error {
	run := saga.At(s.Caller, s.key)

	err := run.Start(ctx, Order{Account: s.key})
	if err == nil && meanwhile != nil {
		err = meanwhile(run)
	}
	if err != nil {
		return err
	}

	_, failure := run.Wait(ctx)
	_, err = run.Status(ctx)
	if errors.Is(failure, ErrDeclined) {
		return err
	}

	return errors.Join(failure, err)
}

func errorOf[T any](_ T, err error) error { return err }

var operations = map[string]func(ctx context.Context, s scene) error{
	"call": func(ctx context.Context, s scene) error { return s.account.Ping(ctx) },
	"call after a deactivation": func(ctx context.Context, s scene) error {
		return errors.Join(s.account.Leave(ctx), s.account.Ping(ctx))
	},
	"call of a grain after a deactivation": func(ctx context.Context, s scene) error { return s.account.Relay(ctx, s.otherKey) },
	"one-way call":                         func(ctx context.Context, s scene) error { return s.arrived(ctx, s.account.Poke(ctx)) },
	"one-way call after a deactivation": func(ctx context.Context, s scene) error {
		return s.arrived(ctx, errors.Join(s.account.Leave(ctx), s.account.Poke(ctx)))
	},
	"ordered call": func(ctx context.Context, s scene) error { return s.arrived(ctx, s.account.Put(ctx)) },
	"ordered call after a deactivation": func(ctx context.Context, s scene) error {
		return s.arrived(ctx, errors.Join(s.account.Leave(ctx), s.account.Put(ctx)))
	},

	"transaction of one grain":  func(ctx context.Context, s scene) error { return s.account.Credit(ctx) },
	"transaction of two grains": func(ctx context.Context, s scene) error { return s.account.Pay(ctx, s.otherKey) },
	"transaction of the caller": func(ctx context.Context, s scene) error {
		return s.atomic(ctx, func(ctx context.Context) error { return errors.Join(s.account.Credit(ctx), s.other.Credit(ctx)) })
	},
	"transaction after a deactivation": func(ctx context.Context, s scene) error {
		return errors.Join(s.other.Credit(ctx), s.other.Leave(ctx), s.account.Pay(ctx, s.otherKey))
	},
	"transaction that reads another's write": func(ctx context.Context, s scene) error {
		return errors.Join(s.account.Pay(ctx, s.otherKey), errorOf(s.other.Balance(ctx)))
	},
	"read-only transaction": func(ctx context.Context, s scene) error {
		return errors.Join(s.account.Credit(ctx), errorOf(txn.ReadAtomic(ctx, s.Caller, s.account.Balance)))
	},

	"durable call":                  func(ctx context.Context, s scene) error { return s.arrived(ctx, s.account.Post(ctx)) },
	"durable call in a transaction": func(ctx context.Context, s scene) error { return s.arrived(ctx, s.atomic(ctx, s.account.Post)) },
	"durable call after a deactivation": func(ctx context.Context, s scene) error {
		return s.arrived(ctx, errors.Join(s.account.Leave(ctx), s.account.Post(ctx)))
	},
	"event":                  func(ctx context.Context, s scene) error { return s.arrived(ctx, s.publish(ctx)) },
	"event in a transaction": func(ctx context.Context, s scene) error { return s.arrived(ctx, s.atomic(ctx, s.publish)) },
	"event after a deactivation": func(ctx context.Context, s scene) error {
		return s.arrived(ctx, errors.Join(s.account.Leave(ctx), s.publish(ctx)))
	},

	"saga of transactions": func(ctx context.Context, s scene) error { return s.complete(ctx, Steps, nil) },
	"saga of calls":        func(ctx context.Context, s scene) error { return s.complete(ctx, Calls, nil) },
	"compensated saga":     func(ctx context.Context, s scene) error { return s.complete(ctx, Declined, nil) },
	"saga with a limit":    func(ctx context.Context, s scene) error { return s.complete(ctx, Limited, nil) },
	"saga with a child":    func(ctx context.Context, s scene) error { return s.complete(ctx, Parent, nil) },
	"saga with a signal": func(ctx context.Context, s scene) error {
		return s.complete(ctx, Approval, func(run txn.Run[Order]) error { return Approved.Send(ctx, run, true) })
	},
}

// Simulated time passes only while all goroutines wait. The network has no delay, so an operation that takes any time has waited for
// a timer. The keys differ, so that callers, grains and leaders meet on one silo and on several.
func TestLoneOperationsWaitForNoTimer(t *testing.T) {
	t.Parallel()

	const keysPerCaller = 6

	for _, ledgers := range []int{1, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				arrivals := make(Arrivals, 1) // one: a grain does not wait for the test
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: Grains(arrivals)})
				c.Settle()
				time.Sleep(10 * time.Second) // the readers of streams have started

				callers := map[string]grains.Caller{"client": c, "silo 0": c.Silo(0), "silo 1": c.Silo(1), "silo 2": c.Silo(2)}
				for _, name := range slices.Sorted(maps.Keys(operations)) {
					waits := map[string]time.Duration{}

					for _, from := range slices.Sorted(maps.Keys(callers)) {
						for i := range keysPerCaller {
							s := scene{Caller: callers[from], key: fmt.Sprint(name, ", ", from, ", ", i), arrivals: arrivals}
							s.otherKey = s.key + ", other"
							s.account = GetAccount(s.Caller, s.key)
							s.other = GetAccount(s.Caller, s.otherKey)

							if took := timeAlone(t, operations[name], s); took > deactivationTime {
								waits[fmt.Sprint(from, "/", i)] = took
							}
						}
					}

					assert.Empty(t, waits, "%s has waited for a timer", name)
				}
			})
		})
	}
}

// timeAlone returns how long an operation takes, after the work of earlier ones has ended.
func timeAlone(t *testing.T, operation func(context.Context, scene) error, s scene) time.Duration {
	time.Sleep(137 * time.Millisecond) // no multiple of a period of the silos

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	began := time.Now()
	require.NoError(t, operation(ctx, s), s.key)

	return time.Since(began)
}
