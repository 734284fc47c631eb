package site

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

// label has one field, and the encoding of those that a later build has added.
type label struct {
	wire.Unknown
	text, later string
}

// labelCodec always writes the later fields. It reads them if it keeps them, as a struct with grains.Unknown does.
func labelCodec(keeps bool) wire.Codec[label] {
	return wire.Codec[label]{
		Append: func(b []byte, l label) []byte { return append(wire.AppendString(b, 1, l.text), l.later...) },
		Decode: func(b []byte) (l label, err error) {
			var f wire.Field
			for at := 0; at < len(b) && err == nil; {
				at, err = f.Read(b, at)
				switch {
				case err != nil:
				case f.Number == 1:
					var text []byte
					text, err = f.Bytes()
					l.text = string(text)
				case keeps:
					l.later += string(b[f.Offset:at])
				}
			}

			return l, err
		},
	}
}

func TestARemovalMeansTheElementsOfALaterBuildToo(t *testing.T) {
	labels := variable.Set[label]("labels")
	schema := &wire.Schema{
		Package: "labels",
		Kinds:   []wire.KindSchema{{Name: "labels", Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"Set[label]"}}}}},
		Types: map[string]wire.TypeSchema{
			"Set[label]": {Class: "Set", Of: []string{"label"}},
			"label":      {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Text", Type: "string"}}},
		},
	}

	for name, keeps := range map[string]bool{"plain": false, "with Unknown": true} {
		t.Run(name, func(t *testing.T) {
			kinds := wire.WithSchema(schema, []wire.Kind{variable.SetKind(labels, labelCodec(keeps))})
			simulate(t, graintest.Config{Silos: 1, Grains: kinds}, func(t *testing.T, w *world) {
				red, blue := string(wire.AppendString(nil, 2, "red")), string(wire.AppendString(nil, 2, "blue"))
				require.NoError(t, labels.On(w).Add(t.Context(), label{text: "a", later: red}, label{text: "a", later: blue}, label{text: "b", later: red}))
				w.at(0).does(`
					GET /variables/labels => 200 [{"text":"a"},{"text":"b"}]
					POST /variables/labels {"remove": [{"text": "a"}]} => 204
					GET /variables/labels => 200 [{"text":"b"}]`)
			})
		})
	}
}

func TestElementsOfAViewThatLookAlikeGoWithTheLast(t *testing.T) {
	schema := web.GrainSchema()
	schema.Types["Card"].Fields[1].JSON = "-" // the title

	simulate(t, graintest.Config{Silos: 1, Grains: wire.WithSchema(schema, web.Grains())}, func(t *testing.T, w *world) {
		ctx := t.Context()
		cards := web.Cards.On(w)
		u := w.at(0)
		first := web.Card{Owner: "ada", Title: "1", Open: true}
		second := web.Card{Owner: "ada", Title: "2", Open: true}
		require.NoError(t, cards.Add(ctx, first, second))

		time.Sleep(time.Second)
		u.does(`GET /views/open => 200 [{"owner":"ada","open":true}]`)
		open := u.listen(`GET /views/open`)
		open.gets(`{"value":[{"owner":"ada","open":true}]}`)
		require.NoError(t, cards.Remove(ctx, first))
		require.NoError(t, cards.Add(ctx, web.Card{Owner: "bob", Open: true}))

		open.gets(`{"added":[{"owner":"bob","open":true}],"removed":[]}`)
		require.NoError(t, cards.Remove(ctx, second))
		open.gets(`{"added":[],"removed":[{"owner":"ada","open":true}]}`)
	})
}

func TestValuesKeysAndViewsWithFieldsOfALaterBuild(t *testing.T) {
	set := variable.Set[label]("set")
	byLabel := variable.Map[label, label]("map")
	last := variable.Register[label]("last")
	many := variable.MVRegister[label]("many")
	all := flow.Filter("all", flow.From(set), func(label) bool { return true })
	of := func(name string) []wire.PartSchema {
		return []wire.PartSchema{{Is: wire.IsValue, Types: []string{name}}}
	}
	schema := &wire.Schema{
		Package: "labels",
		Kinds:   []wire.KindSchema{{Name: "all", Is: wire.IsView, Parts: of("label")}},
		Types: map[string]wire.TypeSchema{
			"set":   {Class: "Set", Of: []string{"label"}},
			"map":   {Class: "Map", Of: []string{"label", "label"}},
			"last":  {Class: "Register", Of: []string{"label"}},
			"many":  {Class: "MVRegister", Of: []string{"label"}},
			"label": {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Text", Type: "string"}}},
		},
	}

	for _, name := range []string{"set", "map", "last", "many"} {
		schema.Kinds = append(schema.Kinds, wire.KindSchema{Name: name, Is: wire.IsVariable, Parts: of(name)})
	}

	codec := labelCodec(true)
	kinds := wire.WithSchema(schema, []wire.Kind{
		variable.SetKind(set, codec), variable.MapKind(byLabel, codec, codec), variable.RegisterKind(last, codec),
		variable.MVRegisterKind(many, codec), wire.NewNode(all, codec, 1),
	})

	simulate(t, graintest.Config{Silos: 1, Grains: kinds}, func(t *testing.T, w *world) {
		ctx := t.Context()
		u := w.at(0)
		in := func(colour, text string) label {
			return label{text: text, later: string(wire.AppendString(nil, 2, colour))}
		}
		require.NoError(t, last.On(w).Set(ctx, in("red", "old")))
		require.NoError(t, many.On(w).Set(ctx, in("red", "old")))
		require.NoError(t, set.On(w).Add(ctx, in("red", "a"), in("blue", "a")))

		for _, colour := range []string{"blue", "red"} {
			require.NoError(t, byLabel.On(w).Set(ctx, in(colour, "k"), in(colour, colour)))
			time.Sleep(time.Second)
		}

		entries := u.listen(`GET /variables/map`)
		entries.gets(`{"value":[{"key":{"text":"k"},"value":{"text":"red"}}]}`)
		u.does(`POST /variables/last {"set": {"text": "new"}} => 204
			POST /variables/many {"set": {"text": "new"}} => 204
			POST /variables/map {"put": [{"key": {"text": "k"}, "value": {"text": "new"}}]} => 204`)
		entries.gets(`{"added":[{"key":{"text":"k"},"value":{"text":"new"}}],"removed":[{"key":{"text":"k"},"value":{"text":"red"}}]}`)
		value, _, err := last.On(w).Value(ctx)
		require.NoError(t, err)

		entry, _, err := byLabel.On(w).Get(ctx, label{text: "k"})
		require.NoError(t, err)
		values, err := many.On(w).Values(ctx)
		require.NoError(t, err)
		kept := in("red", "new")
		require.Equal(t, []label{kept, kept, kept}, append(values, value, entry))

		view := u.listen(`GET /views/all`)
		view.gets(`{"value":[{"text":"a"}]}`)
		require.NoError(t, set.On(w).Remove(ctx, in("red", "a")))
		require.NoError(t, set.On(w).Add(ctx, in("red", "b")))
		view.gets(`{"added":[{"text":"b"}],"removed":[]}`)
	})
}

func TestARemovalThatLacksAFieldDoesNotMissSilently(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		for _, path := range []string{"cards", "pins/k"} {
			w.at(0).does(strings.ReplaceAll(`
				POST @ {"add": [{"title": "a", "open": true}, {"title": "b"}]} => 204
				POST @ {"remove": [{"owner": "", "title": "a"}]} => 400 BadRequest not-run remove[0].open
				POST @ {"remove": [{"Title": "b"}, {"title": "a", "open": false}]} => 204
				GET @ => 200 [{"owner":"","title":"a","open":true}]`, "@", "/variables/"+path))
		}
	})
}

func TestTheNextOfAPageHidesWhatItsItemsHide(t *testing.T) {
	schema := web.GrainSchema()
	schema.Types["Card"].Fields[1].JSON = "-" // the title, by which they are ordered

	simulate(t, graintest.Config{Silos: 3, Grains: wire.WithSchema(schema, web.Grains())}, func(t *testing.T, w *world) {
		const get = `GET /views/by-owner/page?group=ada&size=1`
		require.NoError(t, web.Cards.On(w).Add(t.Context(), web.Card{Owner: "ada", Title: "secret 1", Open: true},
			web.Card{Owner: "ada", Title: "secret 2", Open: true}))
		time.Sleep(time.Second)
		var page struct{ Next string }
		first := w.at(0).ask(get).short
		require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(first, "200")), &page), first)

		next, err := base64.RawURLEncoding.DecodeString(page.Next[1:])
		require.NoError(t, err)
		require.NotContains(t, string(next), "secret")

		w.at(1).does(get + `&after=` + page.Next + ` => 200 {"items":[{"owner":"ada","open":true}],"total":2,"next":""}
			` + get + `&after=` + page.Next[:41] + ` => 400 BadRequest not-run after
			` + get + ` => ` + first)
	})
}
