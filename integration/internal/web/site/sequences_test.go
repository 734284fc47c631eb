package site

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

func TestATextIsSplicedInUTF16(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.at(0)
		watch := w.at(1).listen(`GET /variables/texts/k`)
		watch.gets(`{"value":""}`)
		u.does(`POST /variables/texts/k {"set": "🍷 red"} => 204`)
		watch.gets(`{"splices":[{"at":0,"remove":0,"insert":"🍷 red"}]}`)
		require.NoError(t, web.Texts.At(w, "k").Splice(t.Context(), 1, 1, ""))

		watch.gets(`{"splices":[{"at":2,"remove":1,"insert":""}]}`)
		resumed := w.at(2).with("Last-Event-ID", watch.id).listen(`GET /variables/texts/k`)
		u.does(`POST /variables/texts/k {"set": "🍷reed"} => 204`)
		resumed.gets(`{"splices":[{"at":4,"remove":0,"insert":"e"}]}`)

		u.does(`
			POST /variables/texts/k {"splices": [{"insert": "s"}, {"at": 2, "remove": 1, "insert": "s"}]} => 204
			POST /variables/texts/k {} => 204
			POST /variables/texts/k {"splices": [{"insert": "x"}, {"at": 9}]} => 400 BadRequest not-run splices[1]
			POST /variables/texts/k {"splices": [{"at": 1, "insert": "x"}]} => 400 BadRequest not-run splices[0]
			POST /variables/texts/k {"splices": [{"at": -1}]} => 400 BadRequest not-run splices[0].at
			POST /variables/texts/k {"splices": [{"pos": 1}]} => 400 BadRequest not-run splices[0].pos
			POST /variables/texts/k {"splices": [{"insert": "\udc80"}]} => 400 BadRequest not-run splices[0].insert
			POST /variables/texts/k {"splices": [{"insert": "!"}]} => 403 Denied not-run
			GET /variables/texts/vault => 403 Denied not-run
			GET /variables/texts/k => 200 "🍷seeds"`)

		for silo := range 3 { // The repetitions no longer fit the text.
			w.at(silo).key("once").does(`POST /variables/texts/k {"splices": [{"at": 2, "remove": 5, "insert": "s"}]} => 204`)
		}

		u.does(`GET /variables/texts/k => 200 "🍷s"`)
	})
}

func TestListsAreSplicedAndMoved(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		watch := w.at(1).listen(`GET /variables/columns/k`)
		watch.gets(`{"value":[]}`)
		w.at(0).does(`POST /variables/columns/k {"splices": [{"insert": ["a", "", "a", "c"]}]} => 204`)
		watch.gets(`{"splices":[{"at":0,"remove":0,"insert":["a","","a","c"]}]}`)

		w.at(0).does(`
			POST /variables/columns/k {"splices": [{"at": 2, "remove": 1}], "moves": [{"from": 0, "to": 2}]} => 204
			POST /variables/columns/k {"moves": [{"from": 0, "to": 3}]} => 400 BadRequest not-run moves[0]
			POST /variables/columns/k {"moves": [{"from": 1}]} => 400 BadRequest not-run moves[0]
			GET /variables/columns/k => 200 ["","c","a"]
			POST /variables/steps/k {"splices": [{"insert": [{"title": "t"}]}]} => 204
			POST /variables/steps/k {"splices": [{"insert": [7]}]} => 400 BadRequest not-run splices[0].insert[0]
			POST /variables/steps/k {"moves": []} => 400 BadRequest not-run moves
			GET /variables/steps/k => 200 [{"owner":"","title":"t","open":false}]
			POST /variables/sheets/k {"title": {"set": "tea"}, "rows": {"splices": [{"insert": ["a", "b"]}]}} => 204
			POST /variables/sheets/k {"title": {"splices": [{"insert": "m"}]}, "rows": {"moves": [{"from": 1, "to": 0}]}} => 204
			GET /variables/sheets/k => 200 {"title":"team","rows":["b","a"]}`)
	})
}

func TestAnEditorExchangesDeltas(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		editor := w.at(0).socket("ann")
		editor.send(`{"id":1,"op":"watch","name":"texts","key":"k","method":"deltas"}`)
		var first struct{ Update struct{ Seed, Writer string } }
		require.NoError(t, json.Unmarshal([]byte(editor.next()), &first))
		named := strings.NewReplacer("W", first.Update.Writer, "SEND", fmt.Sprintf(`POST /variables/texts/k {"seed": %q, "delta":`, first.Update.Seed)).Replace
		const delta = `{"places":[["W.1",2,"0.0",false]],"contents":[["W.1","🍷s"]],"moves":[],"deleted":[]}`
		for silo := range 3 {
			w.at(silo).does(named(`SEND ` + delta + `} => 204`))
		}

		require.Contains(t, editor.next(), named(`"deltas":[`+delta+`]`))
		for _, taken := range []string{`{"places": [["7.3", 1, "W.1", false]], "contents": [["7.3", "x"]]}`, `{"contents": [["W.1", "x"]]}`} {
			require.Contains(t, w.at(1).ask(named(`SEND `+taken+`}`)).problem.Detail, "names that are taken")
		}

		w.at(1).does(named(`
			SEND {"places": [["W.3", 1, "7.9", false]], "contents": [["W.3", "x"]]}} => 503 Unavailable not-run
			SEND {"places": [["W.3", 1, "W.9", false]], "contents": [["W.3", "x"]]}} => 403 Denied not-run
			SEND {"places": [["W.3", 1]]}} => 400 BadRequest not-run delta.places[0]
			SEND {"deleted": [["W.1", 0]]}} => 400 BadRequest not-run delta.deleted[0]
			SEND {"deleted": [["W.18446744073709551615", 9]]}} => 400 BadRequest not-run delta
			SEND {"moves": [["W.3", "W.1"]]}} => 400 BadRequest not-run delta
			POST /variables/texts/k {"delta": {}} => 400 BadRequest not-run seed
			GET /variables/texts/k => 200 "🍷s"`))

		editor.does(`
			> {"id":2,"op":"watch","name":"items","key":"k","method":"deltas"}
			2 BadRequest not-run method
			> {"id":3,"op":"watch","name":"texts","key":"vault","method":"deltas"}
			3 Denied not-run`)

		require.NoError(t, web.Texts.At(w, "k").Read(t.Context(), func(text *crdt.Text) {
			require.Equal(t, named(">W.1 <W.2"), fmt.Sprint(text.Cursor(1), text.CursorBefore(1)), "as pages write cursors")
		}))
	})
}

func TestADeltaUnderTakenIDsIsABadRequest(t *testing.T) {
	simulate(t, graintest.Config{Silos: 4}, func(t *testing.T, w *world) { // One silo has no replica.
		writer := fmt.Sprint(uint64(crdt.Signature{Seed: 81}.Name()))
		named := strings.NewReplacer("W", writer, "SEND", `POST /variables/texts/k {"seed": "81", "delta":`).Replace
		for silo := range 4 {
			w.at(silo).does(named(`SEND {"places": [["W.1", 2, "0.0", false]], "contents": [["W.1", "ab"]]}} => 204`))
		}

		for silo := range 4 {
			for _, taken := range []string{
				`{"places": [["7.3", 1, "W.1", false]], "contents": [["7.3", "x"]]}`, // of another writer
				`{"contents": [["W.1", "x"]]}`,
			} {
				request := named(`SEND ` + taken + `} => 400 BadRequest not-run`)
				w.at(silo).does(request)
				w.at(silo).key(fmt.Sprint(silo, "-", len(taken))).does(request)
			}

			w.at(silo).does(`GET /variables/texts/k => 200 "ab"`)
		}
	})
}
