package site

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

const (
	fullTask = `{"owner":"alice","title":"wine","done":true,"points":3,"due":"2026-03-01T12:00:00Z","labels":["a","b"],"venue":{"city":"Rome","street":"Corso"}}`
	putTasks = `POST /variables/tasks/home {"put": [{"key": "a", "value": ` + fullTask + `}, {"key": "b", "value": {}}]} => 204`
)

func updateOf(key, fields string) string {
	return fmt.Sprintf(`POST /variables/tasks/home {"update": [{"key": %q, "value": %s}]}`, key, fields)
}

func (w *world) task(key string) web.Task {
	task, held, err := web.Tasks.At(w, "home").Get(w.t.Context(), key)
	require.NoError(w.t, err)
	require.True(w.t, held)
	return task
}

func TestAnUpdateWritesExactlyTheFieldsThatItNames(t *testing.T) {
	simulate(t, graintest.Config{Silos: 4}, func(t *testing.T, w *world) {
		for i, c := range []struct{ fields, before, after string }{
			{`{}`, "", ""},
			{`{"Title": "tea"}`, `"wine"`, `"tea"`},
			{`{"title": ""}`, `"wine"`, `""`},
			{`{"title": null}`, `"wine"`, `""`},
			{`{"points": 0, "done": false}`, `true,"points":3`, `false,"points":0`},
			{`{"due": null}`, `"2026-03-01T12:00:00Z"`, `null`},
			{`{"labels": ["c"]}`, `["a","b"]`, `["c"]`},
			{`{"labels": []}`, `["a","b"]`, `[]`},
			{`{"venue": {"city": "Oslo"}}`, `"Rome","street":"Corso"`, `"Oslo","street":""`},
		} {
			w.at(i % 4).does(`POST /variables/tasks/home {"put": [{"key": "a", "value": ` + fullTask + `}]} => 204
				` + updateOf("a", c.fields) + ` => 204
				GET /variables/tasks/home => 200 [{"key":"a","value":` + strings.Replace(fullTask, c.before, c.after, 1) + `}]`)
		}
	})
}

func TestAWrongUpdateChangesNothing(t *testing.T) {
	simulate(t, graintest.Config{Silos: 1}, func(t *testing.T, w *world) {
		u := w.at(0)
		u.does(putTasks)
		before := u.ask("GET /variables/tasks/home").short

		for _, c := range []struct{ request, problem, advice string }{
			{updateOf("a", `{"titel": "x"}`), "400 BadRequest not-run update[0].value.titel", "Expected: owner, title"},
			{updateOf("a", `{"title": "x", "Title": "y"}`), "400 BadRequest not-run update[0].value.Title", "twice"},
			{updateOf("a", `{"points": "many"}`), "400 BadRequest not-run update[0].value.points", ""},
			{updateOf("a", `null`), "400 BadRequest not-run update[0].value", "found null"},
			{updateOf("c", `{"title": "x"}`), "404 NoRecord not-run update[0].key", `no record with the key "c"`},
			{updateOf("a", `{"title": "x", "owner": ""}`), "403 Denied not-run", ""},
			{`POST /variables/tasks/vault {"update": [{"key": "c", "value": {"done": true}}]}`, "403 Denied not-run", ""},
			{
				`POST /variables/tasks/home {"update": [{"key": "a", "value": {"title": "x"}}, {"key": "c", "value": {"title": "x"}}]}`,
				"404 NoRecord not-run update[1].key",
				"",
			},
			{
				`POST /variables/tasks/home {"update": [{"key": "a", "value": {"title": "x"}}], "delete": ["b"]}`,
				"400 BadRequest not-run update",
				"Send two writes",
			},
			{
				`POST /variables/tasks/home {"update": [{"key": "a", "value": {"title": "x"}}, {"key": "a", "value": {}}]}`,
				"400 BadRequest not-run update[1].key",
				"twice",
			},
			{`POST /variables/prices/home {"update": [{"key": "a", "value": 1}]}`, "400 BadRequest not-run update", "variable.MergeFields"},
		} {
			require.Contains(t, u.does(c.request+" => "+c.problem).problem.Detail, c.advice)
		}

		require.Equal(t, before, u.ask("GET /variables/tasks/home").short)
	})
}

func TestAWriteUpdatesSeveralRecords(t *testing.T) {
	simulate(t, graintest.Config{Silos: 1}, func(t *testing.T, w *world) {
		w.at(0).does(putTasks + `
			POST /variables/tasks/home {"update": [{"key": "b", "value": {"title": "a", "points": 1}}, {"key": "a", "value": {"points": 9}}]} => 204`)
		require.Equal(t, web.Task{Title: "a", Points: 1}, w.task("b"))
		require.EqualValues(t, 9, w.task("a").Points)
	})
}

func TestARepeatedUpdateGetsItsFirstAnswer(t *testing.T) {
	simulate(t, graintest.Config{Silos: 1}, func(t *testing.T, w *world) {
		u := w.at(0)
		update := updateOf("b", `{"title": "x", "done": false}`)
		u.key("k").does(update + " => 404 NoRecord not-run update[0].key") // The key stays unused.
		u.does(putTasks)
		u.key("k").does(update + " => 204")
		u.does(updateOf("b", `{"title": "later"}`) + " => 204")
		u.key("k").does(updateOf("b", `{"done": null, "Title": "x"}`) + ` => 204
			` + updateOf("b", `{"title": "x"}`) + ` => 422 KeyReused not-run`)
		require.Equal(t, "later", w.task("b").Title)

		u.does(`POST /variables/tasks/home {"delete": ["a", "b"]} => 204`)
		require.Equal(t, "true", u.key("k").does(update+" => 204").header.Get("Idempotent-Replayed"))
		u.does(`GET /variables/tasks/home => 200 []`)
	})
}

func TestWatchersGetTheWholeRecordOfAnUpdate(t *testing.T) {
	simulate(t, graintest.Config{Silos: 1}, func(t *testing.T, w *world) {
		entry := func(title string) string {
			return `[{"key":"a","value":` + strings.Replace(fullTask, "wine", title, 1) + `}]`
		}
		w.at(0).does(`POST /variables/tasks/home {"put": ` + entry("wine") + `} => 204`)

		w.at(0).socket("bob").does(`
			> {"id":1,"op":"watch","name":"tasks","key":"home"}
			{"id":1,"update":{"value":` + entry("wine") + `}}
			> {"id":2,"op":"write","name":"tasks","key":"home","body":{"update":[{"key":"a","value":{"title":"tea"}}]}}
			{"id":1,"update":{"added":` + entry("tea") + `,"removed":` + entry("wine") + `},"ack":2}
			{"id":2,"result":null}`)

		w.at(0).does(`POST /queries/tasks/home {"where": {"field": "value.title", "eq": "tea"}} => 200 {"items":` + entry("tea") + `,"total":1,"next":""}`)
	})
}

type parcel struct{ inner label }

var parcels = variable.Map[label, parcel]("parcels", variable.MergeFields)

// parcelKinds declares parcels, and counts how often one is decoded.
func parcelKinds(decoded *atomic.Int64) []wire.Kind {
	inner := labelCodec(true)
	parcelCodec := wire.Codec[parcel]{
		Append: func(b []byte, p parcel) []byte { return wire.AppendBytes(b, 1, inner.Append(nil, p.inner)) },
		Decode: func(b []byte) (p parcel, err error) {
			decoded.Add(1)
			err = wire.EachField(b, func(f wire.Field) error {
				encoded, err := f.Bytes()
				if err == nil {
					p.inner, err = inner.Decode(encoded)
				}
				return err
			})

			return p, err
		},
	}

	schema := &wire.Schema{
		Package: "parcels",
		Kinds:   []wire.KindSchema{{Name: "parcels", Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"map"}}}}},
		Types: map[string]wire.TypeSchema{
			"map":    {Class: "MergingMap", Of: []string{"label", "parcel"}},
			"label":  {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Text", Type: "string"}}},
			"parcel": {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Inner", Type: "label"}}},
		},
	}

	return wire.WithSchema(schema, []wire.Kind{variable.MergingMapKind(parcels, labelCodec(false), parcelCodec, map[uint32]string{1: "Inner"})})
}

func TestSeveralUpdatesReadOnlyTheirRecords(t *testing.T) {
	const rows = 1000
	var decoded atomic.Int64
	simulate(t, graintest.Config{Silos: 1, Grains: parcelKinds(&decoded)}, func(t *testing.T, w *world) {
		for i := range rows {
			require.NoError(t, parcels.On(w).Set(t.Context(), label{text: fmt.Sprint(i)}, parcel{label{text: "old"}}))
		}

		u := w.at(0)
		before := decoded.Load()
		u.does(`POST /variables/parcels {"update": [{"key": {"text": "1"}, "value": {"inner": {"text": "new"}}}, {"key": {"text": "2"}, "value": {"inner": {}}}]} => 204`)
		require.Less(t, decoded.Load()-before, int64(rows/10))
	})
}

func TestAWriteUpdatesMoreRecordsThanFitIntoAMessage(t *testing.T) {
	simulate(t, graintest.Config{Silos: 4, MaxMessage: 64 << 10}, func(t *testing.T, w *world) {
		const rows = 25
		title := strings.Repeat("x", 20<<10)
		for i := range rows {
			w.at(0).does(fmt.Sprintf(`POST /variables/tasks/home {"put": [{"key": "%d", "value": {"title": %q}}]} => 204`, i, title))
		}

		for silo := range 4 { // Some of them must ask another silo.
			var updates []string
			for i := range rows {
				updates = append(updates, fmt.Sprintf(`{"key": "%d", "value": {"points": %d}}`, i, 100*silo+i))
			}
			w.at(silo).does(`POST /variables/tasks/home {"update": [` + strings.Join(updates, ",") + `]} => 204`)
		}

		w.Settle()
		for i := range rows {
			require.Equal(t, web.Task{Title: title, Points: int32(300 + i)}, w.task(fmt.Sprint(i)))
		}
	})
}

func TestAnUpdateKeepsWhatALaterBuildHasWritten(t *testing.T) {
	simulate(t, graintest.Config{Silos: 1, Grains: parcelKinds(new(atomic.Int64))}, func(t *testing.T, w *world) {
		red, blue := string(wire.AppendString(nil, 2, "red")), string(wire.AppendString(nil, 2, "blue"))
		for _, later := range []string{red, blue} { // This build cannot tell the two keys apart, and shows the last.
			require.NoError(t, parcels.On(w).Set(t.Context(), label{text: "a", later: later}, parcel{label{text: "old", later: later}}))
		}

		w.at(0).does(`
			POST /variables/parcels {"update": [{"key": {"text": "a"}, "value": {"inner": {"text": "new"}}}]} => 204
			GET /variables/parcels => 200 [{"key":{"text":"a"},"value":{"inner":{"text":"new"}}}]`)
		got, _, err := parcels.On(w).Get(t.Context(), label{text: "a"})
		require.NoError(t, err)
		require.Equal(t, parcel{label{text: "new", later: blue}}, got)
	})
}
