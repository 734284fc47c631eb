package site

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// labelBuild has a stream, a saga and a signal of labels. Each version of the type has another name for the only field.
func labelBuild(codec wire.Codec[label], versions ...string) []grains.Kind {
	schema := &wire.Schema{
		Package: "labels", Types: map[string]wire.TypeSchema{},
		Kinds: []wire.KindSchema{{Name: "news", Is: wire.IsStream, Key: "string"}, {Name: "saga:join", Is: wire.IsSaga, Key: "string"}},
	}

	for _, name := range versions {
		schema.Types[name] = wire.TypeSchema{Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: name, Type: "string"}}}
	}

	part := func(is wire.Sort, name string) wire.PartSchema {
		return wire.PartSchema{Is: is, Name: name, Types: versions, Back: uint32(len(versions) - 1)}
	}
	schema.Kinds[0].Parts = []wire.PartSchema{part(wire.IsEvent, "")}
	schema.Kinds[1].Parts = []wire.PartSchema{part(wire.IsData, ""), part(wire.IsSignal, "more")}
	more := txn.Signal[label]("more")
	kinds := txn.SagaKinds(txn.Saga("join", txn.Await(more, join, nil)), codec, nil, more.Codec(codec))

	return wire.WithSchema(schema, append(kinds, stream.KindBy(stream.By[string](stream.Of[label]("news")), codec)))
}

func join(_ context.Context, _ grains.Caller, l *label, more label) error {
	l.text += more.text
	return nil
}

func TestEventsAndSagasInTwoVersions(t *testing.T) {
	plain := labelCodec(false)
	migrated := wire.Migrated(2, plain, plain,
		func(l label) label { return label{text: strings.ToUpper(l.text)} },
		func(l label) label { return label{text: strings.ToLower(l.text)} })
	simulate(t, graintest.Config{Silos: 3, Grains: labelBuild(plain, "Lower")}, func(t *testing.T, w *world) {
		w.at(0).does(`POST /sagas/join/before {"lower": "a"} => 202`)
		w.Upgrade(1, labelBuild(migrated, "Lower", "Upper"))
		older, newer := w.at(0), w.at(1)
		newer.does(`GET /sagas/join/before/data => 200 {"upper":"A"}`)

		for key := range 8 { // Their grains are on silos of both builds.
			at := strings.NewReplacer("@", strconv.Itoa(key)).Replace
			newer.does(at(`POST /streams/news/@ {"upper": "A"} => 204
				POST /sagas/join/@ {"upper": "A"} => 202`))
			older.does(at(`POST /streams/news/@ {"lower": "b"} => 204
				GET /sagas/join/@/data => 200 {"lower":"a"}`))
			newer.does(at(`POST /sagas/join/@/signals/more {"upper": "B"} => 204
				GET /sagas/join/@/result => 200 {"upper":"AB"}`))
			older.does(at(`GET /sagas/join/@/result => 200 {"lower":"ab"}`))

			for want, u := range map[string]user{`{"lower":"a"}.*{"lower":"b"}`: older, `{"upper":"A"}.*{"upper":"B"}`: newer} {
				news := u.listen(at(`GET /streams/news/@?after=start`))
				require.Regexp(t, want, fmt.Sprint(news.next(), news.next(), news.next()))
				news.Close()
			}
		}
	})
}

func TestAValueIsWeighedBeforeItIsDecoded(t *testing.T) {
	type list struct{ Of any } // Its size has no bound.
	heavy := wire.Codec[list]{
		Append: func(b []byte, l list) []byte { return append(b, l.Of.(string)...) },
		Decode: func(b []byte) (list, error) {
			meter.Take(b, len(b), 1<<20)
			assert.Less(t, len(b), 1000, "it is decoded")
			return list{string(b)}, nil
		},
	}

	kinds := []grains.Kind{stream.KindBy(stream.By[string](stream.Of[list]("news")), heavy)}
	kinds = wire.WithSchema(labelBuild(labelCodec(false), "Text")[0].Table(), kinds)
	quotas := map[string]silo.Quota{"small": {Memory: 1 << 20}}
	simulate(t, graintest.Config{Grains: kinds, QuotaOf: func(p string) silo.Quota { return quotas[p] }}, func(t *testing.T, w *world) {
		w.at(0).does(`POST /streams/news/k {"text": "a"} => 204
			POST /streams/news/k {"text": "` + strings.Repeat("a", 1000) + `"} => 413 TooLarge not-run`)
		w.at(0).as("small").does(`POST /streams/news/k {"text": "a"} => 413 TooLarge not-run`)
	})
}
