package site

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/txn"
)

const freeTea = `{"account":"a","item":"tea","price":0,"approvedBy":""}`

// chat has a saga that appends a signal to its data in each round. The empty signal pauses it.
func chat() []grains.Kind {
	said := txn.Signal[string]("said")
	codec := wire.StringCodec[string]()
	text := []string{"string"}

	hear := func(_ context.Context, _ grains.Caller, all *string, word string) error {
		*all += word
		if word == "" {
			return errors.New("nothing was said")
		}
		return nil
	}

	saga := txn.Saga("chat", txn.Await(said, hear, nil).PauseOnFailure().BackTo("said", func(*string) bool { return true }))
	return wire.WithSchema(&wire.Schema{Package: "chat", Kinds: []wire.KindSchema{{Name: "saga:chat", Is: wire.IsSaga, Key: "string", Parts: []wire.PartSchema{
		{Is: wire.IsData, Types: text}, {Is: wire.IsSignal, Name: "said", Types: text},
	}}}}, txn.SagaKinds(saga, codec, nil, said.Codec(codec)))
}

func TestASignalNamesItsRound(t *testing.T) {
	simulate(t, graintest.Config{Grains: chat()}, func(t *testing.T, w *world) {
		u := w.at(0)
		u.does(`
			POST /sagas/chat/1 "" => 202
			POST /sagas/chat/1/signals/said "x" => 409 WrongRound not-run
			POST /sagas/chat/1/signals/said/2 "x" => 409 WrongRound not-run
			POST /sagas/chat/1/signals/said/0 "x" => 400 BadRequest not-run round
			POST /sagas/chat/1/signals/said/one "x" => 400 BadRequest not-run round
			GET /sagas/chat/1/signals/said/1 => 405 MethodNotAllowed not-run`)

		u.key("k").does(`
			POST /sagas/chat/1/signals/said/1 "a" => 204
			POST /sagas/chat/1/signals/said/2 "a" => 422 KeyReused not-run`)
		time.Sleep(time.Second)
		require.Contains(t, u.ask(`GET /sagas/chat/1`).short, `"awaits":true,"round":2`)

		u.does(`POST /sagas/chat/1/signals/said/1 "x" => 204`)
		u.socket("alice").does(`> {"id":1,"op":"saga","name":"chat","key":"1","method":"signal","signal":"said","round":-1,"body":"x"}
			1 BadRequest not-run round
			> {"id":2,"op":"saga","name":"chat","key":"1","method":"signal","signal":"said","round":2,"body":"b"}
			{"id":2,"result":null}
			> {"id":3,"op":"saga","name":"chat","key":"1","method":"repair","body":"x"}
			3 NotFound not-run`)

		time.Sleep(time.Second)
		u.does(`
			POST /sagas/chat/1/signals/said/1 "x" => 409 TooLate not-run
			POST /sagas/chat/1/signals/said/3 "" => 204`)
		time.Sleep(time.Second)
		require.Contains(t, u.ask(`GET /sagas/chat/1`).short, `"round":3,"paused":true`)

		u.does(`
			POST /sagas/chat/1/repair "x" => 404 NotFound not-run
			GET /sagas/chat/1/data => 200 "ab"`)
	})
}

func TestOneRequestStartsARunAndWaits(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u, other := w.at(0), w.at(1)
		time.AfterFunc(10*time.Minute, func() { other.does(`POST /sagas/checkout/1/signals/approved "bob" => 204`) }) // after all timeouts
		const approved = ` => 200 {"account":"a","item":"tea","price":0,"approvedBy":"bob"}`
		u.key("k").does(`POST /sagas/checkout/1/result ` + freeTea + approved)
		require.Equal(t, "true", u.key("k").does(`POST /sagas/checkout/1/result `+freeTea+approved).header.Get("Idempotent-Replayed"))

		u.key("k").does(`POST /sagas/checkout/1/result {} => 422 KeyReused not-run`)
		u.does(`POST /sagas/checkout/1/result {}` + approved + `
			POST /sagas/checkout/2/result {"account": "a", "item": "tea", "price": 8} => 422 web.TooPoor run pay {"lacks":8}
			POST /sagas/checkout/3/result {"price": "much"} => 400 BadRequest not-run price`)
		u.socket("alice").does(`> {"id":1,"op":"saga","name":"checkout","key":"4","method":"startAndWait","body":{"item":"unicorn"}}
			1 web.ErrSoldOut run pay`)
	})
}

func TestAStartedRunOutlastsItsWait(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.at(0)
		server := w.server
		time.AfterFunc(time.Minute, func() { _ = server.Shutdown(t.Context()) })
		require.True(t, u.does(`POST /sagas/checkout/1/result `+freeTea+` => 503 Unavailable unknown`).problem.Retry)
		w.at(0).does(`GET /sagas/checkout/1/data => 200 ` + freeTea)
	})
}

func TestStartingAndWaitingRequiresBothPermissions(t *testing.T) {
	may := func(verb string) rules.Who[string] {
		return func(_ context.Context, r rules.Request[string]) (bool, error) {
			return r.Principal == verb || r.Principal == "alice", nil
		}
	}

	simulate(t, graintest.Config{
		Grains: web.Grains(), Rules: []rules.Rule{rules.Start(web.Checkout, may("start")), rules.Read(web.Checkout, may("read"))},
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Method == "Wait" {
				return errors.New("not today")
			}
			return nil
		},
	}, func(t *testing.T, w *world) {
		const request = `POST /sagas/checkout/1/result ` + freeTea
		u := w.at(0)
		for _, only := range []string{"start", "read"} {
			u.as(only).does(request + ` => 403 Denied not-run`)
		}

		for _, only := range []string{"saga:checkout.Start", "saga:checkout.Wait"} {
			w.serve(0, silo.APIConfig{Serve: []string{only}}).does(request + ` => 404 NotFound not-run`)
		}

		// The hook is asked after the start.
		u.does(`GET /sagas/checkout/1 => 404 NoRun not-run
			` + request + ` => 403 Denied run
			GET /sagas/checkout/1/data => 200 ` + freeTea)
	})
}
