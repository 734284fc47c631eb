package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// paying has a cubby make a durable call to bob after each call that asks for it.
func paying(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
	_, pays := wire.ValueOf(ctx, "pays")
	if err := next(ctx); err != nil || !pays || wire.TurnOf(ctx).Kind() != "shop.Cubby" {
		return err
	}

	cubby := wire.NewCaller(ctx.Value(wire.WaiterKey{}).(wire.Activation))
	return shop.GetWorker(cubby, bob.key).Call(ctx, 7)
}

func TestAnErasureDropsOwedCallsOnlyOnRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnDisks(t, silo.Config{Incoming: []grains.Interceptor{paying}})
		ctx := t.Context()
		s := c.silos[0]
		pay := func(from string) {
			require.NoError(t, shop.GetCubby(s, from).Fill(wire.WithValue(ctx, "pays", "yes"), 7))
		}

		refuses := func(keys []cluster.EraseKey, o cluster.EraseOptions, why string) {
			_, err := c.eraseWith(keys, o)
			require.ErrorContains(t, err, why)
			rounds, err := shop.GetCubby(s, ada.key).Rounds(ctx)
			require.NoError(t, err)
			require.Equal(t, []int64{7, 7, 7}, rounds)
		}

		require.NoError(t, shop.GetWorker(s, bob.key).Plan(ctx, shop.Job{Fault: shop.Fails}))
		refuses(ada.keys("Cubby"), cluster.EraseOptions{Progress: func(step string) {
			if step == "deleting key 1 of 1" { // after the check
				pay(ada.key)
			}
		}}, "it has pending durable calls")

		refuses(ada.keys("Cubby"), cluster.EraseOptions{}, "--drop-calls. Nothing was deleted")
		pay("another")
		time.Sleep(5 * time.Second)
		refuses(ada.keys("Cubby"), cluster.EraseOptions{}, "is the dead letter")
		refuses(bob.keys("Worker"), cluster.EraseOptions{}, "is the dead letter")

		pay(ada.key)
		_, err := c.eraseWith(ada.keys("Cubby"), cluster.EraseOptions{DropCalls: true})
		require.NoError(t, err)
		page, err := s.DeadLetters(ctx, cluster.DeadLetterQuery{})
		require.NoError(t, err)
		require.Equal(t, 1, page.Total, "that of the other cubby")
	})
}

func TestAnErasureNoticesALateAnswerAndKeepsItAFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ran := make(chan struct{})
		let := make(chan struct{})
		answer := make(chan string)

		c := startOnDisks(t, silo.Config{Incoming: []grains.Interceptor{func(context.Context, grains.CallInfo, func(context.Context) error) error {
			close(ran)
			<-let
			return errors.New(ada.name)
		}}})

		done, err := c.eraseWith(ada.keys("Cubby"), cluster.EraseOptions{Progress: func(step string) {
			switch step {
			case "dropping dead letters and kept replies":
				go func() { answer <- c.swap(ada) }()
				<-ran
			case "silo b:7000 replaces its files": // a has seen the try, and b sees its answer
				close(let)
				require.Contains(t, <-answer, ada.name)
			}
		}})
		require.ErrorContains(t, err, "a request with an idempotency key")
		require.Empty(t, done.Silos)

		_, err = c.erase(ada.keys("Cubby"))
		require.NoError(t, err)
		require.Empty(t, c.search("data", ada.texts()...))
		require.Contains(t, c.swap(ada), "the request has failed")
		require.NotContains(t, c.swap(ada), "ReplyLost")
	})
}

func TestAnErasureFindsUndescribedFieldsAndOldDirectories(t *testing.T) {
	t.Parallel()

	schema := *shop.GrainSchema()
	schema.Kinds = slices.Clone(schema.Kinds)
	schema.Kinds[slices.IndexFunc(schema.Kinds, func(k wire.KindSchema) bool { return k.Name == "shop.Cubby" })].Parts = nil

	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startOnDisks(t, silo.Config{Ledgers: ledgers, Grains: wire.WithSchema(&schema, shop.Grains())})
				aside := c.configs[1].DataDir + ".removed-1"
				require.NoError(t, errors.Join(os.Mkdir(aside, 0o700), shop.GetCubby(c.silos[0], ada.key).Fill(t.Context(), ada.number)))
				done, err := c.erase(ada.keys("Cubby"))
				require.ErrorIs(t, err, cluster.ErrNotErased)
				require.ErrorContains(t, err, "b.removed-1 from before it rejoined")
				require.Equal(t, cluster.Erasure{Deleted: []int{5}, Silos: []string{"a:7000", "c:7000"}, Remains: done.Remains[:1]}, done)
				require.Empty(t, c.search("data", ada.texts()...))
			})
		})
	}
}
