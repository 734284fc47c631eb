package site

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestKeys(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		const deposit = `POST /grains/web.Account/a/Deposit `
		config := silo.APIConfig{Serve: []string{"*"}, KeepKeys: time.Hour}
		here, there := w.serve(0, config), w.serve(1, config)
		require.Empty(t, here.key("k").does(deposit+`{"amount": 5} => 200 5`).header.Get("Idempotent-Replayed"))
		require.Equal(t, "true", there.key(`"k"`).does(deposit+`{ "amount": "5" } => 200 5`).header.Get("Idempotent-Replayed"))
		there.key("k").does(deposit + `[6] => 422 KeyReused not-run
			POST /grains/web.Account/b/Deposit [5] => 422 KeyReused not-run
			POST /variables/likes/a {"increment": 5} => 422 KeyReused not-run`)
		here.key("poor").does(deposit + `[-6] => 422 web.TooPoor run {"lacks":1}`)
		there.as("bob").key("k").does(deposit + `[5] => 200 10`)
		there.key("poor").does(deposit + `[-6] => 422 web.TooPoor run {"lacks":1}`)
		here.key(strings.Repeat("k", 256)).does(deposit + `[5] => 400 BadRequest not-run Idempotency-Key`)
		here.key("").does(deposit + `[5] => 400 BadRequest not-run Idempotency-Key`)

		const panics = `POST /grains/web.Room/shaky/Fail ["panic"] => 500 Panic run`
		here.key("panic").does(panics)
		require.Equal(t, "true", there.key("panic").does(panics).header.Get("Idempotent-Replayed"))

		// What has not run leaves its key free.
		here.key("free").does(`POST /grains/web.Room/vault/Poke => 403 Denied not-run
			POST /variables/seats/k {"take": 1} => 409 NoRights not-run
			POST /variables/likes/k {"increment": 9000000000000000000} => 413 TooLarge not-run`)
		for _, u := range []user{there, here} {
			u.key("free").does(`POST /grains/web.Room/r/Poke => 202`)
			u.key("like").does(`POST /variables/likes/k {"increment": 2} => 204`)
			u.key("seat").does(`POST /variables/seats/k {"increment": 2} => 204`)
			u.key("item").does(`POST /variables/items/k {"add": ["a"]} => 204`)
			u.key("sale").does(`POST /streams/sales/k {"item": "once"} => 204`)
			there.key("gone").does(`POST /variables/items/k {"remove": ["a"]} => 204`)
			w.Advance(10 * time.Minute)
		}
		here.does(`
			GET /variables/likes/k => 200 2
			GET /variables/seats/k => 200 2
			GET /variables/items/k => 200 []`)
		sales := here.listen(`GET /streams/sales/k`)
		sales.gets(`{"at":"1"}`)
		sales.Close()

		require.Contains(t, w.metrics(0), "martinelli_api_idempotency_bytes")
		w.Advance(time.Hour)
		time.Sleep(6 * time.Second) // A sweep waits for the end of the time that Advance skips.
		require.NotContains(t, w.metrics(0), "martinelli_api_idempotency_bytes")
		here.key("k").does(deposit + `[6] => 200 16`)
	})
}

// A silo that refuses a request before it looks the key up cannot know whether an earlier attempt has run.
func TestARefusedRepetitionStaysUnknown(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		const deposit = `POST /grains/web.Account/a/Deposit [5]`
		stopped := w.at(0)
		w.at(1).key("k").does(deposit + ` => 200 5`)
		require.NoError(t, w.Stop(t.Context(), 0))
		require.True(t, stopped.key("k").does(deposit+` => 503 Unavailable unknown`).problem.Retry)

		w.at(1).key("k").does(deposit + ` => 200 5`)
		stopped.does(deposit + ` => 503 Unavailable not-run`)

		// Release 2c29b50 of the TypeScript client tracks the attempts under a key that it has generated.
		const generated = "3735928559-48879-2882400001-305419896"
		node := stopped.with("Sec-Fetch-Mode", "cors")
		browser := stopped.with("Origin", "http://silo.test")
		node.key(generated).does(deposit + ` => 503 Unavailable not-run`)
		browser.key(generated).does(deposit + ` => 503 Unavailable not-run`)
		stopped.key(generated).does(deposit + ` => 503 Unavailable unknown`)

		for _, own := range []string{
			"2027-01-02-17",
			"20270102-153000-1234567-000042",
			"20270102-153000-9234567890-42",
			"3735928559.48879.2882400001.305419896",
		} {
			browser.key(own).does(deposit + ` => 503 Unavailable unknown`)
		}
	})
}

func TestARepetitionWaitsForAPlainMethod(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		impatient := w.at(0).key("k")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		impatient.ctx = ctx
		require.Contains(t, impatient.ask(`POST /grains/web.Room/r/Knock [3000]`).short, "deadline")
		var all sync.WaitGroup
		for i := range 3 {
			u := w.at(i)
			all.Go(func() {
				u.key("k").does(`POST /grains/web.Room/r/Knock [3000] => 200 1`)
				u.key("poke").does(`POST /grains/web.Room/r/Poke => 202`)
				u.key("mail").does(`POST /grains/web.Room/r/Mail => 202`)
			})
		}

		all.Wait()
		time.Sleep(time.Second)
		w.at(0).does(`POST /grains/web.Room/r/Knock [0] => 200 4`)
	})
}

// lingering holds each deposit up for a while after it has committed.
func lingering(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	err := next(ctx)
	if call.Method == "Deposit" {
		time.Sleep(2 * time.Second)
	}
	return err
}

func TestASiloDiesBetweenCommitAndAnswer(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3, Incoming: []grains.Interceptor{lingering}}, func(t *testing.T, w *world) {
		doomed, other := w.at(0), w.at(1)
		deposit := func(i int) string { return fmt.Sprintf(`POST /grains/web.Account/%d/Deposit [5]`, i) }
		var all sync.WaitGroup
		var unknown atomic.Int64
		for i := range 12 { // Some of these grains are on that silo.
			all.Go(func() { doomed.key(fmt.Sprint(i)).ask(deposit(i)) })
			all.Go(func() {
				if p := other.ask(deposit(100 + i)).problem; p.Fate == "unknown" {
					unknown.Add(1)
					other.as("bob").does(`POST /outcomes/` + p.ID + ` => 403 Denied not-run`)
					other.does(`POST /outcomes/` + p.ID + ` => 200 "committed"`)
				}
			})
		}

		time.Sleep(time.Second)
		w.Kill(0)

		for i := range 12 {
			other.key(fmt.Sprint(i)).does(deposit(i) + ` => 200 5`)
		}

		all.Wait()
		require.NotZero(t, unknown.Load())
	})
}

func TestKeysCountOnceWhileSilosAreKilled(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 0, "three ledgers": 3} {
		t.Run(name, func(t *testing.T) { simulate(t, graintest.Config{Silos: 3, Ledgers: ledgers}, buyWhileKilled) })
	}
}

func buyWhileKilled(t *testing.T, w *world) {
	const buyers, each = 10, 15
	var users [3]atomic.Value
	for i := range users {
		users[i].Store(w.at(i))
		w.Delay(i, (i+1)%3, 20*time.Millisecond) // So the kills find requests at each stage.
	}

	var done, repeated atomic.Int64
	insist := func(key, request, want string) {
		var a answer
		for range 100 {
			a = users[rand.N(3)].Load().(user).key(key).ask(request)
			if !strings.HasPrefix(a.short, "50") {
				break
			}

			time.Sleep(200 * time.Millisecond)
			if a.problem.Fate == "unknown" {
				repeated.Add(1)
			}
		}

		assert.Equal(t, want, a.short, "%s: %s", request, a.problem.Detail)
	}

	var all sync.WaitGroup
	for b := range buyers {
		all.Go(func() {
			for n := 1; n <= each; n++ {
				insist(fmt.Sprint("buy", b, n), fmt.Sprintf(`POST /grains/web.Account/%d/Deposit [1]`, b), fmt.Sprint("200 ", n))
				insist(fmt.Sprint("like", b, n), `POST /variables/likes/k {"increment": 1}`, "204")
				done.Add(1)
			}
		})
	}

	for i := range users {
		for done.Load() < int64((i+1)*buyers*each/5) {
			time.Sleep(7 * time.Millisecond)
		}

		w.Kill(i)
		w.Restart(i)
		users[i].Store(w.at(i))
	}

	all.Wait()
	time.Sleep(5 * time.Second)
	w.at(0).does(fmt.Sprint(`GET /variables/likes/k => 200 `, buyers*each))
	t.Log("repeated after an unknown fate:", repeated.Load())
}

func TestASiloSweepsKeysWithoutARequest(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		w.serve(0, silo.APIConfig{Serve: []string{"*"}, KeepKeys: time.Minute}).key("k").does(`POST /grains/web.Room/r/Knock [0] => 200 1`)
		require.NoError(t, w.Stop(t.Context(), 0))
		w.at(1)
		time.Sleep(6 * time.Second)
		require.Contains(t, w.metrics(1), "martinelli_api_idempotency_bytes")

		w.Advance(11 * time.Minute)
		time.Sleep(6 * time.Second) // A sweep waits for the end of the time that Advance skips.
		require.NotContains(t, w.metrics(1), "martinelli_api_idempotency_bytes")
	})
}

func TestARepeatedRemovalGetsItsAnswerInAnyState(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		const reopen = `POST /variables/cards {"remove": [{"title": "a"}], "add": [{"title": "a", "open": true}]}`
		w.at(0).key("first").does(reopen + ` => 204`)
		require.Equal(t, "true", w.at(1).key("first").does(reopen+` => 204`).header.Get("Idempotent-Replayed"))

		w.at(2).key("second").does(reopen + ` => 400 BadRequest not-run remove[0].open
			POST /variables/cards {"remove": [{"title": "a", "open": true}]} => 204
			GET /variables/cards => 200 []`)
	})
}
