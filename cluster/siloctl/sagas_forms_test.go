package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// card is the data of these sagas. It has the encoding of a struct with one string.
type card string

var cardSignal = txn.Signal[int64]("amount")

// cardSagas returns the kinds of some sagas with the schema that grainc would write.
func cardSagas(sagas ...txn.SagaOf[card]) (kinds []grains.Kind) {
	schema := &wire.Schema{Types: map[string]wire.TypeSchema{
		"Card": {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Number", Type: "string"}}},
	}}
	for _, s := range sagas {
		name, _, _ := s.Declaration()
		schema.Kinds = append(schema.Kinds, wire.KindSchema{Name: name, Is: wire.IsSaga, Key: "string", Parts: []wire.PartSchema{
			{Is: wire.IsData, Types: []string{"Card"}}, {Is: wire.IsSignal, Name: "amount", Types: []string{"int64"}},
		}})
		kinds = append(kinds, txn.SagaKinds(s, wire.StringCodec[card](), nil, cardSignal.Codec(wire.IntCodec[int64]()))...)
	}

	return wire.WithSchema(schema, kinds)
}

func swipe(context.Context, grains.Caller, *card) error { return nil }

func charge(_ context.Context, _ grains.Caller, c *card, amount int64) error {
	if *c == "expired" || amount < 0 {
		return errors.New("declined")
	}
	return nil
}

func TestAPausedRunIsShownAndRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rent := txn.Saga("rent", txn.Await(cardSignal, charge, nil).PauseOnFailure().BackTo("amount", func(*card) bool { return true }))
		s, siloctl := siloWith(t, silo.Config{Grains: cardSagas(rent), Network: silo.NewNetwork()})
		run := rent.At(s, "a")
		ctx := t.Context()
		require.NoError(t, run.Start(ctx, "expired"))
		require.Contains(t, siloctl(exitUnhealthy, "sagas", "repair", "rent", "a", "--data", `{"number":"new"}`), "is not paused")
		require.NoError(t, cardSignal.InRound(1).Send(ctx, run, -5))
		time.Sleep(time.Second)

		all := siloctl(exitUnhealthy, "sagas")
		t.Log("\n" + all)
		require.Regexp(t, `(?s)running, stuck .* amount, round 1 .* repair .*declined.*siloctl sagas repair rent ID --data`, all)
		require.Regexp(t, `(?s)"round": 1,.*"paused": true,.*"waits_for": "repair"`, siloctl(exitHealthy, "sagas", "show", "rent", "a", "--json"))
		require.Contains(t, siloctl(exitHealthy, "get", "saga:rent", "a"), `"data":{"number":"expired"},"signals":{"amount":-5},"paused":true}`)

		// A mistake in any value changes nothing.
		for want, args := range map[string][]string{
			"lacks value.number": {"--signal", "amount=7", "--data", "{}"},
			"colour":             {"--data", `{"number":"new","colour":1}`},
			"has no signal":      {"--data", `{"number":"new"}`, "--signal", "tip=1"},
			"--signal amount: ":  {"--data", `{"number":"new"}`, "--signal", "amount=much"},
			"expected an object": {"--data", "-"},
		} {
			require.Contains(t, siloctl(exitUnhealthy, append([]string{"sagas", "repair", "rent", "a"}, args...)...), want)
		}
		require.Contains(t, siloctl(exitUnhealthy, "sagas", "repair", "rent", "b", "--signal", "amount=1"), "no such run")
		for _, wrong := range [][]string{
			{"repair", "rent", "a"}, {"resume", "rent", "a", "--data", "{}"}, {"repair", "rent", "a", "--signal", "7"},
			{"repair", "rent", "a", "--data", "{}", "--data", "{}"},
		} {
			siloctl(exitUsage, append([]string{"sagas"}, wrong...)...)
		}
		require.Contains(t, siloctl(exitHealthy, "get", "rent", "a"), `"data":{"number":"expired"},"signals":{"amount":-5},"paused":true}`)

		siloctl(exitHealthy, "sagas", "repair", "rent", "a", "--data", `{"number":"new"}`, "--signal", "amount=7")
		time.Sleep(time.Second)
		require.Regexp(t, `amount, round 2 .* signal `, siloctl(exitHealthy, "sagas", "rent"))
		shown := siloctl(exitHealthy, "get", "rent", "a")
		require.Contains(t, shown, `"data":{"number":"new"},"rounds":{"amount":2}}`)
		require.NotContains(t, shown, "tries")
	})
}

func TestAChildIsNotErasedBeforeItsParentHasItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var collects atomic.Bool
		child := txn.Saga("child", txn.Step(swipe, nil))
		parent := txn.Saga("parent", txn.Children(child, 1, func(_ *card, i int) (card, bool) { return "", i == 0 }, func(*card, int, card, error) {
			if !collects.Load() {
				panic("not yet")
			}
		}))
		s, siloctl := siloWith(t, silo.Config{Grains: cardSagas(parent, child), Network: silo.NewNetwork()})
		require.NoError(t, parent.At(s, "p").Start(t.Context(), ""))
		time.Sleep(2 * time.Second)
		finished, err := child.List(t.Context(), s, txn.Finished, "", 1)
		require.NoError(t, err)
		require.Len(t, finished.Runs, 1)
		id := finished.Runs[0].ID

		require.Contains(t, siloctl(exitHealthy, "sagas", "show", "parent", "p"), "running children: 1")
		require.Contains(t, siloctl(exitHealthy, "get", "parent", "p"), `"children":{"saga":"child","started":1,"running":[0]}`)
		require.Regexp(t, `"phase":"completed".*"parent":{"saga":"parent","run":"p"}`, siloctl(exitHealthy, "get", "child", id))
		require.Contains(t, siloctl(exitUnhealthy, "erase", "child", id, "--yes"), "its parent has yet to collect")

		collects.Store(true)
		_, err = parent.At(s, "p").Wait(t.Context())
		require.NoError(t, err)
		siloctl(exitHealthy, "erase", "child", id, "parent", "p", "--yes")
	})
}

func TestLimitersAreNotRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mail := txn.Saga("mail", txn.Call(swipe, nil).RateLimit(1, time.Hour))
		network := silo.NewNetwork()
		ctx := t.Context()
		s, siloctl := siloWith(t, silo.Config{Grains: cardSagas(mail), Network: network})
		operator, err := cluster.Operate(ctx, cluster.Config{Silos: s.Addr(), Listen: "feeder:1", Network: network.Messages}, "")
		require.NoError(t, err)
		defer operator.Close()

		feed, err := operator.Feed(ctx, cluster.FeedOptions{})
		require.NoError(t, err)

		for _, id := range []string{"a", "z"} { // The feed copies the first, and follows the second.
			require.NoError(t, mail.At(s, id).Start(ctx, ""))
			time.Sleep(time.Second)
			keys := map[string]bool{}
			for batch := (cluster.FeedBatch{}); batch.Position == ""; {
				batch, err = feed.Next(ctx)
				require.NoError(t, err)
				for _, c := range batch.Changes {
					keys[c.Key] = true
				}
			}

			require.Equal(t, map[string]bool{id: true}, keys)
		}

		require.Regexp(t, `(?s)1 of 1 shown.* z .* limit `, siloctl(exitHealthy, "sagas"))
		require.Contains(t, siloctl(exitHealthy, "get", "mail", "z"), `"queued":true`)
		require.Equal(t, "a\nz\n", siloctl(exitHealthy, "list", "mail", "--limit", "2"))

		file := filepath.Join(t.TempDir(), "all.jsonl")
		siloctl(exitHealthy, "export", file)
		exported, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Regexp(t, `^.*"key":"a".*\n.*"key":"z".*\n$`, string(exported))

		const limiter = "martinelli.limit/swipe/e3b0c44298fc1c149afbf4c8996fb924" // with the hash of the empty key
		require.Contains(t, siloctl(exitUnhealthy, "get", "mail", limiter), "has stored nothing")
		require.Contains(t, siloctl(exitUnhealthy, "erase", "mail", limiter, "--yes"), "the queue of a limit")

		siloctl(exitHealthy, "erase", "mail", "a", "--yes")
		_, err = mail.At(s, "z").Wait(ctx)
		require.NoError(t, err)
	})
}
