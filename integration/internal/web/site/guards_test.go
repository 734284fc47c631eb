package site

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

// hooked has hooks in place of the rules.
func hooked(silos int, may func(principal string) error) graintest.Config {
	return graintest.Config{
		Silos: silos, Grains: web.Grains(), AuthorizeEvents: true,
		Authorize:     func(_ context.Context, c grains.Call) error { return may(c.Principal) },
		AuthorizeRead: func(_ context.Context, r grains.Reading) error { return may(r.Principal) },
	}
}

func TestEachRouteAsksTheHooks(t *testing.T) {
	const closedNow = "Closed: come back tomorrow"
	var closed atomic.Bool
	simulate(t, hooked(1, func(principal string) error {
		if principal == "odd" {
			panic("as asked")
		} else if closed.Load() {
			return errors.New(closedNow)
		}

		return nil
	}), func(t *testing.T, w *world) {
		u := w.at(0)
		writes := []string{
			`/variables/likes/k {"increment": 1}`, `/variables/seats/k {"increment": 1}`, `/variables/tags {"add": ["t"]}`,
			`/variables/motto/k {"set": "m"}`, `/variables/baskets {"update": [{"key": "k", "value": {"increment": 1}}]}`,
			`/variables/teams/k {"name": {"set": "n"}}`, `/streams/sales/k {}`, `/grains/web.Account/a/Deposit [1]`,
			`/sagas/checkout/1 {"account": "a", "item": "tea"}`, `/sagas/checkout/1/cancel`,
		}

		for _, write := range writes {
			closed.Store(true)
			assert.Equal(t, closedNow, u.does(`POST `+write+` => 403 Denied not-run`).problem.Reason, write)
			assert.Equal(t, closedNow, u.key(write).does(`POST `+write+` => 403 Denied not-run`).problem.Reason, write)

			closed.Store(false)
			first := u.key(write).ask(`POST ` + write).short
			require.Regexp(t, "^20", first, write)

			closed.Store(true) // A repetition is not asked about, not even if it reads first.
			u.key(write).does(`POST ` + write + ` => ` + first)
		}

		for _, read := range []string{
			"variables/items", "variables/baskets", "views/open", "streams/sales/k", "sagas/checkout/1", "sagas/checkout/1/data", "sagas/checkout/1/result",
		} {
			assert.Equal(t, closedNow, u.does(`GET /`+read+` => 403 Denied not-run`).problem.Reason, read)
		}

		for _, request := range []string{`POST /grains/web.Room/r/Poke`, `GET /variables/tags`, `GET /views/open`} {
			require.Regexp(t, "^(500|403) ", u.as("odd").ask(request).short, "a hook that panics allows nothing")
		}

		_, err := web.GetRoom(w, "r: s").Who(t.Context())
		require.ErrorIs(t, err, grains.ErrDenied)
		assert.Equal(t, closedNow, grains.DenialReason(err))
		assert.Equal(t, closedNow, grains.DenialReason(web.Notes.At(w, "a: b").Add(t.Context(), "note")))
		require.Regexp(t, closedNow+": not authorized$", err.Error(), "a Go client")
	})
}

func TestABoundedCounterIsNotChangedAgain(t *testing.T) {
	simulate(t, hooked(3, func(string) error {
		time.Sleep(2 * time.Second)
		return nil
	}), func(t *testing.T, w *world) {
		const add = `POST /variables/seats/k {"increment": 1}`
		doomed, other := w.at(0).key("k"), w.at(1).key("k")
		go doomed.ask(add)
		time.Sleep(3 * time.Second) // The hook is asked before the key is claimed, and again before the write.
		w.Kill(0)
		other.does(add + ` => 504 Unknown unknown
			GET /variables/seats/k => 200 0`)
	})
}

func TestARevocationOvertakesALogin(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		var api http.Handler
		status := func(query string) int {
			answer := httptest.NewRecorder()
			api.ServeHTTP(answer, httptest.NewRequest("GET", "/variables/tags"+query, nil))
			return answer.Code
		}

		api = w.Silo(0).API(func(r *http.Request) (string, error) {
			if r.URL.Query().Has("slow") {
				require.NoError(t, w.Silo(0).Revoke(t.Context(), "alice"))
				require.Equal(t, http.StatusOK, status(""), "a later login")
			}
			return "alice", nil
		}, silo.APIConfig{Serve: []string{"*"}, Query: []string{"slow"}})

		require.Equal(t, http.StatusServiceUnavailable, status("?slow"))
	})
}

func TestLimits(t *testing.T) {
	quotas := map[string]silo.Quota{"small": {Memory: 64 << 10}, "alice": {Readers: 2000}}
	simulate(t, graintest.Config{QuotaOf: func(p string) silo.Quota { return quotas[p] }}, func(t *testing.T, w *world) {
		u := w.serve(0, silo.APIConfig{Serve: []string{"*"}, MaxSockets: 1})
		long := strings.Repeat("x", 70<<10)
		u.does(`GET /views/by-owner?group=` + long[:4<<10] + ` => 413 TooLarge not-run`)
		u.key("long").does(`POST /grains/web.Room/r/Fail ["` + long + `"] => 422 Failed run
			POST /grains/web.Room/r/Fail ["` + long + `"] => 422 Failed run`)
		u.key("k").does(`POST /grains/web.Room/r/Count [1, 0] => 400 BadRequest not-run Idempotency-Key`)
		twoKeys := u.key("a")
		twoKeys.header.Add("Idempotency-Key", "b")
		twoKeys.does(`POST /grains/web.Room/r/Poke => 400 BadRequest not-run Idempotency-Key`)

		u.as("small").listen(`GET /variables/tags`) // One who holds nothing may exceed the quota once.
		// Spaces count only in the body, and escapes only in the answer.
		u.as("small").does(`POST /variables/tags {` + strings.Repeat(" ", len(long)) + `} => 429 OverQuota not-run
			POST /grains/web.Room/` + strings.Repeat("%01", 12<<10) + `/Who => 429 OverQuota run`)

		chunked := httptest.NewRequest("POST", "/variables/tags", strings.NewReader(fmt.Sprintf("%101s", "{}")))
		answer := httptest.NewRecorder()
		chunked.ContentLength = -1
		w.Silo(0).API(Who, silo.APIConfig{Serve: []string{"*"}, MaxBody: 100}).ServeHTTP(answer, chunked)
		require.Equal(t, http.StatusRequestEntityTooLarge, answer.Code)

		count := u.listen(`POST /grains/web.Room/r/Count [4000, 0]`)
		count.next()
		late := u.with("Last-Event-ID", count.id)
		for range 3999 {
			count.next()
		}
		count.gets("end")
		late.does(`POST /grains/web.Room/r/Count [4000, 0] => 410 StreamLost run`)

		s := u.socket("alice")
		u.dial().does(`> {"op":"hello","version":1,"token":"alice"}
			0 Unavailable not-run`)
		for id := 1; id <= 1024; id++ {
			s.send(`{"id":%d,"op":"watch","name":"tags"}`, id)
			require.Contains(t, s.next(), "update")
		}
		s.does(`> {"id":1025,"op":"watch","name":"tags"}
			1025 Overloaded not-run`)
	})
}

func TestAShortWriteCannotCauseMuchWork(t *testing.T) {
	schema := web.GrainSchema()
	wide := schema.Types["Card"]
	wide.Fields = append(wide.Fields, wire.FieldSchema{Number: 4, Name: "Zeros", Type: "zeros"})
	var choices []string // of fields
	for n := range uint32(17) {
		wide.Fields = append(wide.Fields, wire.FieldSchema{Number: 5 + n, Name: fmt.Sprint("F", n), Type: "bool"})
		choices = append(choices, fmt.Sprintf(`{"f%d":true}`, n))
	}

	schema.Types["Card"], schema.Types["zeros"] = wide, wire.TypeSchema{Class: "array", Len: 40, Of: []string{"string"}}
	simulate(t, graintest.Config{Grains: wire.WithSchema(schema, web.Grains())}, func(t *testing.T, w *world) {
		w.serve(0, silo.APIConfig{Serve: []string{"cards"}, MaxBody: 1000}).does(`
			POST /variables/cards {"add": [{}` + strings.Repeat(",{}", 50) + `]} => 413 TooLarge not-run
			POST /variables/cards {"remove": [` + strings.Join(choices, ",") + `]} => 400 BadRequest not-run remove[16].f15`)
	})
}
