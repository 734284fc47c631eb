package site

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

// label has one field, and the encoding of those that a later build has added.
type label struct{ text, later string }

// labelCodec always writes the later fields. It reads them if it keeps them, as a struct with grains.Unknown does.
func labelCodec(keeps bool) wire.Codec[label] {
	return wire.Codec[label]{
		Append: func(b []byte, l label) []byte { return append(wire.AppendString(b, 1, l.text), l.later...) },
		Decode: func(b []byte) (l label, err error) {
			var f wire.Field
			for at := 0; at < len(b) && err == nil; {
				switch at, err = f.Read(b, at); {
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
				require.NoError(t, labels.On(w).Add(t.Context(), label{"a", red}, label{"a", blue}, label{"b", red}))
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
		ctx, cards, u := t.Context(), web.Cards.On(w), w.at(0)
		first, second := web.Card{Owner: "ada", Title: "1", Open: true}, web.Card{Owner: "ada", Title: "2", Open: true}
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
