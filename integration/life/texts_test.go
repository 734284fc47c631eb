package main

import (
	"encoding/json"
	"errors"
	"iter"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

func valuesOf(t *testing.T, records iter.Seq2[cluster.Record, error]) (values []string) {
	for r, err := range records {
		require.NoError(t, err)
		require.Empty(t, r.Problem)
		values = append(values, string(r.Value))
	}
	return values
}

func TestOperatorsSeeAndEraseTextsAndLists(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSomeOnDisks(t, silo.Config{Live: silo.Live{Loopback: true, Values: true}}, `^(minutes|minuted|queue|column|recipes)$`)
		ctx, s := t.Context(), c.silos[0]
		text, queue, column := shop.Minutes.At(s, ada.key), shop.Queue.At(s, ada.key), shop.Column.At(s, ada.key)
		require.NoError(t, errors.Join(text.Append(ctx, "secret\n\"🍷\" "+ada.name), text.Splice(ctx, 0, 6, "7"),
			queue.Append(ctx, 3, 9, 1, 3), queue.Remove(ctx, 1, 1), column.Append(ctx, 1, 2, 3), column.Move(ctx, 2, 0),
			shop.Recipes.At(s, ada.key).Mutate(ctx, func(r *shop.Recipe, as *crdt.Minter) (*shop.Recipe, error) {
				title, err := r.Title.Splice(as, 0, 0, "punch")
				steps, failed := r.Steps.Splice(as, 0, 0, 2, 1)
				return &shop.Recipe{Title: title, Steps: steps}, errors.Join(err, failed)
			})))
		requireLines := func(want int) {
			time.Sleep(time.Second)
			lines, err := dataflow.On(c.silos[1], shop.Minuted).Len(ctx)
			require.NoError(t, err)
			require.Equal(t, want, lines)
		}
		requireLines(2)

		require.Empty(t, c.searchBackup("before", "secret"), "deleted text")
		backup, err := cluster.OpenBackup(filepath.Join(c.dir, "before"))
		require.NoError(t, err)
		data, err := c.operator.Data(ctx)
		require.NoError(t, err)
		for kind, want := range map[string]string{
			"minutes": `"7\n\"🍷\" Ada Lovelace"`, "queue": "[3,1,3]", "column": "[3,1,2]", "recipes": `{"title":"punch","steps":[2,1],"order":[]}`,
		} {
			require.Equal(t, []string{want}, valuesOf(t, data.Get(ctx, kind, ada.key)), "get")
			require.Equal(t, []string{want}, valuesOf(t, backup.Records(kind)), "export")

			response, request := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/live/values.json?kind="+kind+"&key="+ada.key, nil)
			request.RemoteAddr = "127.0.0.1:50000"
			c.silos[2].Handler().ServeHTTP(response, request)
			var page struct{ Records []cluster.Record }
			require.NoError(t, json.Unmarshal(response.Body.Bytes(), &page), "%s", response.Body)
			require.Len(t, page.Records, 1)
			require.JSONEq(t, want, string(page.Records[0].Value), "the live page")
		}

		require.Len(t, c.search("data", ada.key, ada.name), 2)
		_, err = c.erase(ada.keys("minutes", "queue", "column", "recipes"))
		require.NoError(t, err)
		requireLines(0)
		require.Empty(t, c.search("data", ada.key, ada.name))
		require.Empty(t, c.searchBackup("after", ada.key, ada.name))
		require.ErrorIs(t, text.Append(ctx, "again"), variable.ErrDeleted)
	})
}
