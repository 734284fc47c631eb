package site

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

var one, three = graintest.Config{}, graintest.Config{Silos: 3}

func TestCalls(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		w.at(0).does(`
			POST /grains/web.Account/a/Deposit {"amount": "9007199254740993"} => 200 "9007199254740993"
			POST /grains/web.Account/b/Deposit {"amount": 5} => 200 5
			POST /grains/web.Account/b/Purchase {"item": "tea", "price": 7} => 422 web.TooPoor run {"lacks":2}
			POST /grains/web.Account/b/Purchase {"item": "unicorn", "price": 1} => 422 web.ErrSoldOut run
			POST /grains/web.Account/b/Deposit {"amount": true} => 400 BadRequest not-run amount
			POST /grains/web.Account/b/Deposit {"amount": 1, "tip": 1} => 400 BadRequest not-run tip
			GET /grains/web.Room/r/Echo?args={"parcel":{"cards":[{"open":7}]}} => 400 BadRequest not-run parcel.cards[0].open
			GET /grains/web.Account/b/Deposit?args={"amount":1} => 405 MethodNotAllowed not-run
			DELETE /grains/web.Account/b/Balance => 405 MethodNotAllowed not-run
			GET /grains/web.Account/b/Balance => 200 5
			GET /grains/web.Room/a%2Fb%20%C3%A4/Who => 200 ["alice","a/b ä"]
			GET /grains/web.Room/-/Who?key= => 200 ["alice",""]
			GET /grains/web.Room/` + strings.Repeat("k", 32<<10+1) + `/Who => 413 TooLarge not-run
			GET /grains/web.Room/vault/Who => 403 Denied not-run
			POST /grains/web.Room/vault/Mail => 403 Denied not-run
			POST /grains/web.Room/vault/Poke => 403 Denied not-run
			POST /grains/web.Room/vault/Count [1, 0] => 403 Denied not-run
			POST /grains/web.Room/f/Fail {"how": "badly"} => 422 Failed run
			POST /grains/web.Room/f/Fail {"how": "panic"} => 500 Panic run
			POST /grains/web.Room/r/Say {"text": "hi"} => 204
			POST /grains/web.Room/r/Join {"listener": "1"} => 400 BadRequest not-run listener
			POST /grains/web.Room/r/Poke => 202
			POST /grains/web.Room/r/Mail => 202
			POST /grains/web.Room/r/Shout => 404 NotFound not-run
			POST /grains/saga:checkout/r/Advance => 404 NotFound not-run
			GET /nothing => 404 NotFound not-run`)

		time.Sleep(time.Second)
		w.at(1).does(`POST /grains/web.Room/r/Knock [0] => 200 3`)
		require.Contains(t, w.metrics(0), `martinelli_api_requests_total{op="call",status="422"} 3`)
	})
}

func TestBodiesAsPeopleSendThem(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		const body = `{"set": "né"}`
		u := w.serve(0, silo.APIConfig{Serve: []string{"title"}, MaxBody: 100})
		for contentType, sent := range map[string]string{
			"application/x-www-form-urlencoded":    body,
			"text/plain;charset=UTF-8":             "\ufeff" + body,
			"application/json; charset=ISO-8859-1": "{\"set\": \"n\xe9\"}",
			"application/json":                     charset.Encoding{UTF16: binary.LittleEndian, Mark: true}.Encode(body),
			"application/json; charset=utf-16be":   charset.Encoding{UTF16: binary.BigEndian}.Encode(body),
		} {
			u.with("Content-Type", contentType).does(`POST /variables/title/k ` + sent + ` => 204`)
			u.does(`GET /variables/title/k => 200 "né"
				POST /variables/title/k {"set": ""} => 204`)
		}

		for _, other := range []user{
			u.with("Content-Type", "text/xml"),
			u.with("Content-Type", "text/json; charset=koi8-r"),
			u.with("Content-Encoding", "gzip"),
		} {
			other.does(`POST /variables/title/k {} => 415 UnsupportedMediaType not-run`)
		}

		u.does(`POST /variables/title/k {"set":"` + strings.Repeat("x", 90) + `"} => 204
			POST /variables/title/k {"set":"` + strings.Repeat("x", 91) + `"} => 413 TooLarge not-run`)
		w.at(0).does(`POST /variables/title/k {"set":` + strings.Repeat("[", 1e5) + ` => 400 BadRequest not-run body`)
	})
}

func TestVariablesOfEachType(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		ctx := t.Context()
		require.NoError(t, web.Pins.At(w, "k").Add(ctx, web.Card{Title: "go"}))
		require.NoError(t,
			web.Baskets.On(w).Update(ctx, "tea", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 2) }))

		w.at(0).does(`
			GET /variables/items/k => 200 []
			GET /variables/title/k => 200 null
			GET /variables/likes/k => 200 0
			GET /variables/motto/k => 200 []
			POST /variables/items/k {"add": ["b", "a", "", "c"]} => 204
			POST /variables/items/k {"add": ["b"], "remove": ["b", "c"]} => 204
			POST /variables/pins/k {"add": [{"title": "json"}], "remove": [{"title": "go"}]} => 204
			POST /variables/tags {"add": ["t"]} => 204
			POST /variables/likes/k {"increment": "-3"} => 204
			POST /variables/visits/7 {"increment": 9007199254740993} => 204
			POST /variables/seats/k {"increment": 5} => 204
			POST /variables/seats/k {"take": 2} => 204
			POST /variables/title/k {"set": ""} => 204
			POST /variables/motto/k {"set": "old"} => 204
			POST /variables/motto/k {"set": "new"} => 204
			POST /variables/prices/k {"put": [{"key": "a", "value": 1}, {"key": "b", "value": 2}]} => 204
			POST /variables/prices/k {"put": [{"key": "a", "value": 0}], "delete": ["a", "b"]} => 204
			POST /variables/lit/k {"set": false} => 204
			POST /variables/lit/k {"set": true} => 204
			POST /variables/armed/k {"set": true} => 204
			POST /variables/armed/k {"set": false} => 204
			POST /variables/notes/alice {"add": ["mine"]} => 204
			POST /variables/notes/alice {"add": ["fine", "forbidden"]} => 403 Denied not-run
			GET /variables/notes/bob => 403 Denied not-run
			GET /variables/notes => 403 Denied not-run
			POST /variables/seats/k {"take": 4} => 409 NoRights not-run
			POST /variables/likes/k {"increment": 9000000000000000000} => 413 TooLarge not-run
			POST /variables/items/` + strings.Repeat("k", 5000) + ` {"add": ["a"]} => 413 TooLarge not-run
			POST /variables/visits/7 {"increment": -1} => 400 BadRequest not-run increment
			POST /variables/visits/07 {"increment": 1} => 400 BadRequest not-run key
			POST /variables/tags {"remove": ["t"]} => 400 BadRequest not-run remove
			POST /variables/tags/k {"add": ["t"]} => 400 BadRequest not-run key
			POST /variables/items {"add": ["t"]} => 405 MethodNotAllowed not-run
			POST /variables/pins/k {"add": [{}, {"colour": 1}]} => 400 BadRequest not-run add[1].colour
			POST /variables/prices/k {"put": [{"key": "a"}]} => 400 BadRequest not-run put[0]
			POST /variables/title/k {} => 400 BadRequest not-run set
			POST /variables/baskets {"set": 1} => 400 BadRequest not-run set`)

		w.at(2).does(`
			GET /variables/items => 200 ["k"]
			GET /variables/items/k => 200 ["","a","b"]
			GET /variables/pins/k => 200 [{"owner":"","title":"json","open":false}]
			GET /variables/tags => 200 ["t"]
			GET /variables/likes/k => 200 -3
			GET /variables/visits/7 => 200 "9007199254740993"
			GET /variables/seats/k => 200 3
			GET /variables/title/k => 200 ""
			GET /variables/motto/k => 200 ["new"]
			GET /variables/prices/k => 200 [{"key":"a","value":0}]
			GET /variables/lit/k => 200 true
			GET /variables/armed/k => 200 false
			GET /variables/notes/alice => 200 ["mine"]
			GET /variables/baskets => 200 [{"key":"tea","value":2}]`)

		pins, err := web.Pins.At(w, "k").All(ctx)
		require.NoError(t, err)
		require.Equal(t, []web.Card{{Title: "json"}}, slices.Collect(pins))
	})
}

func card(owner, title string) string {
	return `{"owner":"` + owner + `","title":"` + title + `","open":true}`
}

func TestViewsAndPages(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.at(0)
		a := card("alice", "a")
		b := card("alice", "b")
		c := card("bob", "c")
		u.does(`POST /variables/cards {"add": [` + c + `,` + b + `,` + a + `, {"owner": "alice"}]} => 204`)
		time.Sleep(time.Second)
		var page struct {
			Items json.RawMessage
			Next  string
		}
		require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(u.ask(`GET /views/by-owner/page?group=alice&size=1`).short, "200")), &page))
		require.Equal(t, `[`+a+`]`, string(page.Items))

		w.at(1).does(`
			GET /views/open => 200 [` + a + `,` + b + `,` + c + `]
			GET /views/by-owner?group=alice => 200 [` + a + `,` + b + `]
			GET /views/by-owner/page?group=alice&after=` + page.Next + ` => 200 {"items":[` + b + `],"total":2,"next":""}
			GET /views/by-owner => 403 Denied not-run
			GET /views/by-owner?group=bob => 403 Denied not-run
			GET /views/by-owner/page?group=bob => 403 Denied not-run
			GET /views/by-owner/page => 400 BadRequest not-run group
			GET /views/by-owner/page?group=alice&size=10001 => 400 BadRequest not-run size
			GET /views/open?group=alice => 400 BadRequest not-run group
			GET /views/open/page => 404 NotFound not-run`)

		u.as("bob").does(`GET /views/by-owner/page?group=bob&after=` + page.Next + ` => 400 BadRequest not-run after`)

		u.socket("alice").does(`> {"id":1,"op":"read","name":"by-owner","group":"alice","local":true}
			{"id":1,"result":[` + a + `,` + b + `]}
			> {"id":2,"op":"read","name":"by-owner","group":"bob","local":true}
			2 Denied not-run`)

		group := u.listen(`GET /views/by-owner?group=alice`)
		live := u.listen(`GET /views/by-owner/page?group=alice`)
		group.gets(`{"value":[` + a + `,` + b + `]}`)
		live.gets(`{"value":{"items":[` + a + `,` + b + `],"total":2,"next":""}}`)
		u.does(`POST /variables/cards {"remove": [` + a + `,` + c + `]} => 204`)
		group.gets(`{"added":[],"removed":[` + a + `]}`)
		live.gets(`{"value":{"items":[` + b + `],"total":1,"next":""}}`)
	})
}

func TestSagas(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.at(0)
		u.does(`
			POST /grains/web.Account/a/Deposit [10] => 200 10
			GET /sagas/checkout/1 => 404 NoRun not-run
			POST /sagas/checkout/1 {"account": "a", "item": "tea", "price": 3} => 202
			POST /sagas/checkout/1 {"account": "a", "item": "tea", "price": 3} => 202
			POST /sagas/checkout/1/signals/denied "bob" => 404 NotFound not-run
			POST /sagas/checkout/1/signals/approved "bob" => 204
			GET /sagas/checkout/1/result => 200 {"account":"a","item":"tea","price":3,"approvedBy":"bob"}
			POST /sagas/checkout/1/cancel => 409 TooLate not-run
			POST /sagas/checkout/2 {"account": "a", "item": "tea", "price": 8} => 202
			GET /sagas/checkout/2/result => 422 web.TooPoor run pay {"lacks":1}`)

		u.key("k").does(`
			POST /sagas/checkout/3 {"account": "a", "item": "tea", "price": 1} => 202
			POST /sagas/checkout/3 {"account": "a", "item": "tea", "price": 1} => 202
			POST /sagas/checkout/3 {"account": "a", "item": "tea", "price": 2} => 422 KeyReused not-run`)

		time.Sleep(time.Second)
		require.Contains(t, u.ask(`GET /sagas/checkout/3`).short, `"phase":"running","step":"approved"`)

		w.at(1).does(`
			GET /sagas/checkout/3/data => 200 {"account":"a","item":"tea","price":1,"approvedBy":""}
			POST /sagas/checkout/3/resume => 204
			GET /sagas/checkout/3/cancel => 405 MethodNotAllowed not-run
			POST /sagas/checkout/3/cancel => 204
			GET /sagas/checkout/3/result => 422 SagaFailed run approved
			POST /sagas/checkout/3/abandon => 409 TooLate not-run
			GET /grains/web.Account/a/Balance => 200 7`)
	})
}

func TestOnlyWhatIsGivenIsServed(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.serve(0, silo.APIConfig{Serve: []string{"web.Account.Balance", "it*", "sales.Events", "saga:checkout.Status"}})
		u.does(`
			GET /grains/web.Account/a/Balance => 200 0
			GET /variables/items/k => 200 []
			GET /sagas/checkout/1 => 404 NoRun not-run
			POST /grains/web.Account/a/deposit [1] => 404 NotFound not-run
			GET /grains/web.Room/r/Who => 404 NotFound not-run
			GET /variables/tags => 404 NotFound not-run
			GET /views/open => 404 NotFound not-run
			POST /streams/sales/k {} => 404 NotFound not-run
			POST /sagas/checkout/1 {} => 404 NotFound not-run`)

		u.socket("alice").does(`> {"id":1,"op":"write","name":"tags","body":{"add":["t"]}}
			1 NotFound not-run
			> {"id":1,"op":"keys","name":"likes"}
			1 NotFound not-run
			> {"id":1,"op":"watch","name":"open"}
			1 NotFound not-run
			> {"id":1,"op":"call","name":"web.Account","key":"a","method":"Deposit","body":[1]}
			1 NotFound not-run`)

		w.at(0).does(`GET /variables/dataflow.outputs => 404 NotFound not-run`)
		for _, wrong := range []silo.APIConfig{{}, {Serve: []string{"items", "itmes"}}, {Serve: []string{"*"}, Origins: []string{"*"}}} {
			w.serve(0, wrong).does(`GET /variables/items/k => 500 Internal not-run`)
		}

		time.Sleep(6 * time.Second)
		require.Contains(t, w.metrics(0), `name="api"`)
	})
}

func TestLoginsAndOrigins(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		const who = `POST /grains/web.Room/r/Who => `
		u := w.serve(0, silo.APIConfig{Serve: []string{"*"}, Prefix: "user:", Origins: []string{"https://*.shop.test"}})
		u.as("bad").does(who + `401 Unauthenticated not-run`)
		u.with("Authorization", "").does(who + `401 Unauthenticated not-run`)
		u.dial().does(`> {"op":"hello","version":1,"token":"bad"}
			0 Unauthenticated not-run`)
		u.with("Origin", "http://silo.test").does(who + `200 ["user:alice","r"]`)
		private := u.does(`GET /variables/tags => 200 []`).header
		require.Equal(t, "no-store nosniff", private.Get("Cache-Control")+" "+private.Get("X-Content-Type-Options"))

		strict := w.serve(0, silo.APIConfig{Serve: []string{"*"}, RefuseAnonymous: true, Reserved: []string{"root"}})
		strict.as("root").does(who + `401 Unauthenticated not-run`)
		strict.with("Authorization", "").does(who + `401 Unauthenticated not-run`)

		friend := u.with("Origin", "https://www.shop.test")
		require.Equal(t, "https://www.shop.test", friend.does(who+`200 ["user:alice","r"]`).header.Get("Access-Control-Allow-Origin"))
		preflight := friend.as("bad").with("Access-Control-Request-Headers", "idempotency-key").does(`OPTIONS /variables/tags => 204`)
		require.Equal(t, "idempotency-key", preflight.header.Get("Access-Control-Allow-Headers"))

		for _, origin := range []string{"https://other.test", "null"} {
			stranger := u.with("Origin", origin)
			require.Empty(t, stranger.does(who+`403 WrongOrigin not-run`).header.Get("Access-Control-Allow-Origin"))
			stranger.dial().does(`> {"op":"hello","version":1}
				0 WrongOrigin not-run`)
		}
	})
}

func TestQuotas(t *testing.T) {
	quotas := map[string]silo.Quota{"hasty": {Rate: 1}, "curious": {Readers: 1}, "hoarder": {Stored: 200}, "big": {Memory: 64 << 10}, "tabs": {Sessions: 1}}
	simulate(t, graintest.Config{QuotaOf: func(p string) silo.Quota { return quotas[p] }}, func(t *testing.T, w *world) {
		u := w.at(0)
		refused := u.as("hasty").does(`GET /variables/tags => 200 []
			GET /grains/web.Room/r/Who => 429 OverQuota not-run`)
		require.True(t, refused.problem.Retry)
		require.NotEmpty(t, refused.header.Get("Retry-After"))

		watch := u.as("curious").listen(`GET /views/open`)
		u.as("curious").with("Accept", "text/event-stream").does(`GET /variables/tags => 429 OverQuota not-run`)
		watch.Close()
		time.Sleep(time.Second)
		u.as("curious").listen(`GET /variables/tags`).gets(`{"value":[]}`)

		u.as("hoarder").key("1").does(`POST /grains/web.Room/r/Knock [0] => 200 1`)
		w.at(0).as("hoarder").key("2").does(`POST /grains/web.Room/r/Knock [0] => 429 OverQuota not-run`)
		u.as("hoarder").key("1").does(`POST /grains/web.Room/r/Knock [0] => 200 1`)

		u.does(`POST /variables/items/k {"add": ["` + strings.Repeat("x", 40<<10) + `"]} => 204`)
		s := u.socket("big")
		s.does(`> {"id":1,"op":"watch","name":"items","key":"k"}
			1 OverQuota not-run`)
		for range 50 { // Each gives its memory back.
			s.does(`> {"id":1,"op":"watch","name":"tags"}
				{"id":1,"update":{"value":[]}}
				> {"id":1,"op":"stop"}
				{"id":1,"result":null}`)
		}

		u.socket("tabs")
		u.dial().does(`> {"op":"hello","version":1,"token":"tabs"}
			0 OverQuota not-run`)
	})
}

func TestACallEndsInTimeWhereverItsGrainIs(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		for i := range 3 {
			u := w.serve(i, silo.APIConfig{Serve: []string{"*"}, Timeout: time.Second})
			for _, u := range []user{u, u.key(strings.Repeat("k", i+1))} {
				began := time.Now()
				u.does(`POST /grains/web.Room/r/Knock [3000] => 504 Unknown unknown`)
				require.Less(t, time.Since(began), 2*time.Second)
				time.Sleep(3 * time.Second)
			}
		}
	})
}

func TestErrorsSayTheNextStep(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.serve(0, silo.APIConfig{Serve: []string{"*"}, Query: []string{"token"}})
		for request, want := range map[string]string{
			`GET /variables/items/h/1 => 404 NotFound not-run`:                             "%2F$",
			`GET /api/variables/items => 404 NotFound not-run`:                             "StripPrefix",
			`GET /variables/items?prefix=h/ => 400 BadRequest not-run prefix`:              "no such parameter",
			`GET /views/open?size=1 => 400 BadRequest not-run size`:                        "only group",
			`POST /variables/tags?token=t {"add":[null]} => 400 BadRequest not-run add[0]`: "string, found null$",
		} {
			require.Regexp(t, want, u.does(request).problem.Detail)
		}

		denied := u.ask(`GET /grains/web.Room/vault/Who`).problem.Detail
		require.Equal(t, 1, strings.Count(denied, "not authorized"), denied)
		require.Equal(t, 1, strings.Count(denied, ".Who"), denied)
		require.Contains(t, w.serve(0, silo.APIConfig{Serve: []string{"main.Room"}}).ask(`GET /`).problem.Detail, `"web.Room"`)
	})
}
