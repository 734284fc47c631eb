package ordered

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func allowAll(context.Context, grains.Call) error { return nil }

func TestBurstRunsInOrderBeforeALaterCall(t *testing.T) {
	onCluster(t, graintest.Config{Authorize: allowAll}, func(t *testing.T, f *fixture) {
		for _, caller := range []grains.Caller{f.cluster.Silo(0), f.cluster.Silo(1), f.cluster} {
			key := f.keyOn(0)
			f.send(caller, key, 3000)

			require.Less(t, len(f.recorded(key)), 2000, "the sender has waited for the method")
			require.Equal(t, upTo(3000), f.await(caller, key))
		}
		require.Equal(t, grains.OneWayCounts{Delivered: 9000}, f.cluster.Silo(0).Stats().OneWay)

		device := f.session()
		key := f.keyOn(0)
		f.send(device, key, 100)
		require.Equal(t, upTo(100), f.await(device, key))
	})
}

func TestBurstFromAGrain(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		for silo := range 2 {
			key := f.keyOn(silo)
			f.Ask = func(ctx context.Context, self Self, _ int64) (err error) {
				for _, n := range upTo(3000) {
					err = errors.Join(err, GetInbox(self, key).Put(ctx, n, nil))
				}
				return err
			}

			require.NoError(t, GetInbox(f.cluster, f.keyOn(0)).Ask(t.Context(), 0))
			require.Equal(t, upTo(3000), f.await(f.cluster, key))
		}
	})
}

// Orleans' issues 7648 and 7004 are about calls that meet an activation while it begins or ends.
func TestOrderSurvivesActivationsAndFailures(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		var activations atomic.Int64
		f.OnActivate = func(Self) error {
			time.Sleep(100 * time.Millisecond)
			if activations.Add(1)%2 == 1 {
				return errors.New("the database is away")
			}
			return nil
		}
		f.Put = func(_ context.Context, self Self, n int64) error {
			f.record(self, n)
			switch n % 5 {
			case 0:
				grains.Deactivate(self)
			case 1:
				panic("a bug")
			case 2:
				runtime.Goexit()
			case 3:
				return errors.New("declined")
			}
			return nil
		}

		key := f.keyOn(0)
		f.send(f.cluster, key, 20)

		require.Equal(t, upTo(20), f.await(f.cluster, key))
		require.Equal(t, grains.OneWayCounts{Delivered: 8, Failed: 12}, f.cluster.Silo(0).Stats().OneWay)
	})
}

func TestCallsAreDroppedIfTheGrainCannotBeActivated(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.OnActivate = func(Self) error { return errors.New("no such customer") }
		f.send(f.cluster, f.keyOn(0), 5)

		time.Sleep(29 * time.Second)
		require.Equal(t, grains.OneWayCounts{Pending: 5}, f.cluster.Silo(0).Stats().OneWay)
		time.Sleep(2 * time.Second)
		require.Equal(t, grains.OneWayCounts{Undelivered: 5}, f.cluster.Silo(0).Stats().OneWay)
	})
}

func TestNextCallWaitsForAMethodThatGivesItsTurnUp(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.Put = func(ctx context.Context, self Self, n int64) error {
			grains.Receive(ctx, time.After(time.Duration(10-n)*time.Millisecond))
			return self.Store(ctx, n)
		}

		f.send(f.cluster, "a", 10)

		stored, err := GetInbox(f.cluster, "a").Stored(t.Context())
		require.NoError(t, err)
		require.Equal(t, upTo(10), stored)
	})
}

var tenant = grains.NewValue[string]("ordered.tenant")

func TestMethodHasTheCallersValuesButNotItsDeadline(t *testing.T) {
	onCluster(t, graintest.Config{Authorize: allowAll}, func(t *testing.T, f *fixture) {
		seen := make(chan string, 1)
		f.Put = func(ctx context.Context, _ Self, _ int64) error {
			deadline, _ := ctx.Deadline()
			seen <- fmt.Sprint(tenant.Of(ctx), " ", time.Until(deadline))
			return nil
		}

		for _, caller := range f.callers() {
			require.NoError(t, GetInbox(caller, f.keyOn(0)).Put(tenant.With(f.within(time.Second), "acme"), 0, nil))
			require.Equal(t, "acme 30s", <-seen)
		}
	})
}

func TestRefusalsAreTheSameEverywhere(t *testing.T) {
	onCluster(t, graintest.Config{Authorize: allowAll}, func(t *testing.T, f *fixture) {
		key := f.keyOn(0)
		ended, cancel := context.WithCancel(t.Context())
		cancel()

		for _, caller := range f.callers() {
			inbox := GetInbox(caller, key)

			err := txn.Atomic(t.Context(), caller, func(ctx context.Context) error { return inbox.Put(ctx, 1, nil) })
			require.ErrorIs(t, err, grains.ErrOneWayInBlock)
			require.ErrorIs(t, inbox.Put(t.Context(), 2, make([]byte, 2<<20)), grains.ErrTooLarge)
			require.ErrorIs(t, inbox.Put(ended, 3, nil), grains.ErrNotExecuted)
		}

		require.Empty(t, f.await(f.cluster, key))
	})
}

func TestDeniedCallIsNotQueued(t *testing.T) {
	deny := func(context.Context, grains.Call) error { return grains.ErrDenied }

	onCluster(t, graintest.Config{Authorize: deny}, func(t *testing.T, f *fixture) {
		for _, caller := range []grains.Caller{f.cluster, f.session()} {
			require.ErrorIs(t, GetInbox(caller, "a").Put(t.Context(), 1, nil), grains.ErrDenied)
		}

		require.Empty(t, f.await(f.cluster.Silo(0), "a"))
	})
}

func TestCallThatWasGivenUpIsNotQueuedAfterTheNext(t *testing.T) {
	var isSlow atomic.Bool
	authorize := func(context.Context, grains.Call) error {
		if isSlow.Swap(false) {
			time.Sleep(2 * time.Second)
		}
		return nil
	}

	onCluster(t, graintest.Config{Authorize: authorize}, func(t *testing.T, f *fixture) {
		inbox := GetInbox(f.cluster, "a")
		require.NoError(t, inbox.Put(t.Context(), 0, nil))

		isSlow.Store(true)
		require.ErrorIs(t, inbox.Put(f.within(time.Second), -1, nil), grains.ErrUnknown)
		require.NoError(t, inbox.Put(t.Context(), 1, nil))

		time.Sleep(5 * time.Second)
		require.Equal(t, upTo(2), f.await(f.cluster, "a"))
	})
}

func TestRequestsOverHTTPKeepTheirOrder(t *testing.T) {
	onCluster(t, graintest.Config{Authorize: allowAll, Queue: 20}, func(t *testing.T, f *fixture) {
		f.Put = f.recordAfter(100 * time.Millisecond)
		key := f.keyOn(0)
		who := func(*http.Request) (string, error) { return "ann", nil }

		var handlers []http.Handler
		for i := range 3 {
			handlers = append(handlers, f.cluster.Silo(i).API(who, silo.APIConfig{Serve: []string{"ordered.Inbox"}}))
		}

		for _, n := range upTo(60) {
			request := httptest.NewRequest(http.MethodPost, "/grains/ordered.Inbox/"+key+"/Put", strings.NewReader(fmt.Sprintf(`{"n": %d, "padding": ""}`, n)))
			request.Header.Set("Content-Type", "application/json")
			response := httptest.NewRecorder()

			handlers[n%3].ServeHTTP(response, request)
			require.Equal(t, http.StatusAccepted, response.Code, response.Body.String())
		}

		require.InDelta(t, 20, f.cluster.Silo(0).Stats().OneWay.Pending, 1)
		require.Equal(t, upTo(60), f.await(f.cluster, key))
	})
}

func TestErasureDiscardsTheQueue(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.Put = func(ctx context.Context, self Self, n int64) error {
			time.Sleep(time.Second)
			return self.Store(ctx, n)
		}
		key := f.keyOn(0)
		f.send(f.cluster, key, 100)

		data, err := f.cluster.Operator().Data(t.Context())
		require.NoError(t, err)
		_, err = data.Erase(t.Context(), []cluster.EraseKey{{Kind: "ordered.Inbox", Key: key}}, cluster.EraseOptions{})
		require.NoError(t, err)

		inbox := GetInbox(f.cluster, key)
		require.NoError(t, inbox.Put(t.Context(), 100, nil))
		stored, err := inbox.Stored(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int64{100}, stored)
		require.Greater(t, f.cluster.Silo(0).Stats().OneWay.Undelivered, uint64(90))
	})
}

func TestTransactionDoesNotWaitForTheQueue(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.Put = func(ctx context.Context, self Self, n int64) error { return self.Store(ctx, n) }
		f.Ask = f.Put
		inbox := GetInbox(f.cluster, "a")

		err := txn.Atomic(f.within(time.Second), f.cluster, func(ctx context.Context) error {
			first := inbox.Ask(ctx, 0)
			time.Sleep(10 * time.Millisecond) // The younger transaction waits. One of the same age could abort this one.

			queued := inbox.Put(t.Context(), 2, nil) // Its transaction waits for this one's lock.
			time.Sleep(10 * time.Millisecond)
			return errors.Join(first, queued, inbox.Ask(ctx, 1))
		})
		require.NoError(t, err)

		stored, err := inbox.Stored(t.Context())
		require.NoError(t, err)
		require.Equal(t, upTo(3), stored)
	})
}
