package site

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
)

// team returns JSON on one line, with cards in place of A and B.
func team(json string) string {
	return strings.NewReplacer("A", card("o", "a"), "B", card("o", "b"), "\n", "", "\t", "", " ", "").Replace(json)
}

func TestAStructOfLattices(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		for _, key := range []string{"plain", "keyed"} {
			path := "/variables/teams/" + key
			u := w.at(0)
			watch := w.at(1).listen("GET " + path)
			watch.gets(team(`{"value": {"name": null, "motto": [], "cards": [], "pins": [], "tags": [], "prices": [],
				"score": {"likes": 0, "visits": 0, "seats": 0, "lit": false, "armed": false}, "piles": [], "roles": [], "rights": []}}`))

			u.does("POST " + path + " " + team(`{
				"name": {"set": "z"}, "motto": {"set": "z"}, "cards": {"add": [A, B, B]}, "pins": {"add": [A, B]}, "tags": {"add": ["t"]},
				"prices": {"put": [{"key": "a", "value": 1}, {"key": "b", "value": 2}]},
				"Score": {"likes": {"increment": -3}, "seats": {"increment": 5}, "lit": {"set": true}, "armed": {"set": false}},
				"piles": {"update": [{"key": "x", "value": {"add": [A, B, B]}}, {"key": "y", "value": {"add": [A]}}]},
				"roles": {"update": [{"key": "x", "value": {"set": "old"}}, {"key": "y", "value": {"set": "old"}}]},
				"rights": {"update": [{"key": "x", "value": {"update": [{"key": "r", "value": {"set": true}}]}}]}}`) + ` => 204`)

			watch.next()
			u.does("POST " + path + ` {"score": {"seats": {"take": 2}}} => 204`)
			watch.next()

			second := "POST " + path + " " + team(`{
				"name": {"set": "n"}, "motto": {"set": "m"}, "cards": {"remove": [A, B], "add": [B]}, "pins": {"remove": [B]}, "tags": {},
				"prices": {"delete": ["a", "b"], "put": [{"key": "b", "value": 9}, {"key": "b", "value": 3}]},
				"score": {"likes": {"increment": 1}, "visits": {"increment": 9007199254740993}, "lit": {"set": false}, "armed": {"set": true}},
				"piles": {"delete": ["y"], "update": [{"key": "x", "value": {"remove": [B]}}, {"key": "y", "value": {"add": [B]}}]},
				"roles": {"delete": ["y"], "update": [{"key": "x", "value": {"set": "new"}}]},
				"rights": {"update": [{"key": "x", "value": {"update": [{"key": "r", "value": {"set": false}}, {"key": "w", "value": {"set": true}}]}}]}}`) +
				` => 204`

			if key == "keyed" {
				u = u.key("k")
				w.at(2).key("k").does(second)
			}

			u.does(second)
			want := team(`{"name": "n", "motto": ["m"], "cards": [B], "pins": [A], "tags": ["t"], "prices": [{"key": "b", "value": 3}],
				"score": {"likes": -2, "visits": "9007199254740993", "seats": 3, "lit": false, "armed": true},
				"piles": [{"key": "x", "value": [A]}, {"key": "y", "value": [B]}], "roles": [{"key": "x", "value": ["new"]}],
				"rights": [{"key": "x", "value": [{"key": "w", "value": true}]}]}`)

			watch.gets(`{"value":` + want + `}`)

			w.at(0).does(strings.ReplaceAll(`
				POST @ {"cards": {}, "pins": {}, "prices": {}, "score": {"likes": {}, "visits": {}, "seats": {}}, "piles": {}, "name": null} => 204
				POST @ {"name": {"set": "lost"}, "score": {"seats": {"take": 4}}} => 409 NoRights not-run
				POST @ {"score": {"likes": {"increment": 9000000000000000000}}} => 413 TooLarge not-run
				POST @ {"name": "n"} => 400 BadRequest not-run name
				POST @ {"closed": {"set": true}} => 400 BadRequest not-run closed
				POST @ {"score": {"likes": {"set": 1}}} => 400 BadRequest not-run score.likes.set
				POST @ {"cards": {"remove": [{"owner": "o", "title": "b"}]}} => 400 BadRequest not-run cards.remove[0].open
				POST @ {"piles": {"update": [{"key": "x"}]}} => 400 BadRequest not-run piles.update[0]
				POST @ {"piles": {"update": [{"key": "x", "value": {"add": [{"open": 1}]}}]}} => 400 BadRequest not-run piles.update[0].value.add[0].open
				POST @ {"piles": {"update": [{"key": "x", "value": {}}, {"key": "x", "value": {}}]}} => 400 BadRequest not-run piles.update[1].key
				GET @ => 200 `+want, "@", path))

			time.Sleep(time.Second)
			state, err := web.Teams.At(w, key).Value(t.Context())
			require.NoError(t, err)
			require.Equal(t, []web.Card{{Owner: "o", Title: "b", Open: true}}, slices.Collect(state.Cards.All()))
		}

		refused := w.at(0).does(`GET /variables/launched => 200 false
			POST /variables/launched {"set": true} => 501 Unsupported not-run`)
		require.Regexp(t, "GFlag.*method of a grain", refused.problem.Detail)
	})
}

func TestAnORMap(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		const nothing = `POST /variables/baskets {"delete": ["tea"]} => 204`
		w.at(0).key("early").does(nothing)
		var all sync.WaitGroup
		for i := range 3 {
			u := w.at(i)
			for _, u := range []user{u, u.key("a"), u.key("b"), u.key("c")} {
				all.Go(func() {
					u.does(`POST /variables/baskets {"delete": ["last"], "update": [{"key": "tea", "value": {"increment": 2}}, {"key": "last", "value": {"increment": 1}}]} => 204`)
				})
			}
		}

		all.Wait()
		time.Sleep(time.Second)
		w.at(1).key("early").does(nothing)
		w.at(1).key("early").does(`POST /variables/baskets {"delete": ["rum"]} => 422 KeyReused not-run`)
		w.at(2).does(`POST /variables/baskets {"delete": ["last"]} => 204`)
		w.at(2).socket("alice").does(`> {"id":1,"op":"watch","name":"baskets"}
			{"id":1,"update":{"value":[{"key":"tea","value":12}]}}
			> {"id":2,"op":"write","name":"baskets","body":{"delete":["tea"],"update":[{"key":"tea","value":{"increment":1}}]},"once":"d"}
			{"id":1,"update":{"value":[{"key":"tea","value":1}]},"ack":2}`)
	})
}

func TestAPartWhoseElementsHideAFieldIsNotWritten(t *testing.T) {
	schema := web.GrainSchema()
	schema.Types["Card"].Fields[1].JSON = "-"
	simulate(t, graintest.Config{Grains: wire.WithSchema(schema, web.Grains())}, func(t *testing.T, w *world) {
		w.at(0).does(
			`POST /variables/teams/k {"piles": {"update": [{"key": "x", "value": {"remove": [{}]}}]}} => 400 BadRequest not-run piles.update[0].value.remove[0]`)
	})
}

func TestPartsInTwoBuilds(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3, Grains: before.Grains()}, func(t *testing.T, w *world) {
		w.Upgrade(1, after.Grains())
		older, newer := w.at(0), w.at(1)
		tasks := strings.NewReplacer("@1", `{"title":"a","due":1}`, "@2", `{"title":"a","due":2}`,
			"@", `{"title":"a","note":"","size":0,"at":{"city":""}}`).Replace
		newer.does(tasks(`POST /variables/cards/k {"tasks": {"add": [@1, @2]}, "visits": {"increment": 1}} => 204
			POST /variables/ormap {"update": [{"key": @1, "value": {"add": [@1, @2]}}, {"key": @2, "value": {"add": [@2]}}]} => 204
			POST /variables/ormap {"delete": [{"title": "a"}]} => 400 BadRequest not-run delete[0].due`))
		time.Sleep(time.Second)
		older.does(tasks(`GET /variables/cards/k => 200 {"tasks":[@]}
			GET /variables/ormap => 200 [{"key":@,"value":[@]}]
			POST /variables/cards/k {"tasks": {"remove": [@]}} => 204
			POST /variables/ormap {"update": [{"key": @, "value": {"remove": [@]}}]} => 204`))

		time.Sleep(time.Second)
		newer.does(`GET /variables/cards/k => 200 {"tasks":[],"visits":1,"tags":[]}
			GET /variables/ormap => 200 []`)
	})
}
