package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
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
		ctx := t.Context()
		s := c.silos[0]
		text := shop.Minutes.At(s, ada.key)
		queue := shop.Queue.At(s, ada.key)
		column := shop.Column.At(s, ada.key)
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

			response := httptest.NewRecorder()
			request := httptest.NewRequest("GET", "http://localhost/live/values.json?kind="+kind+"&key="+ada.key, nil)
			request.RemoteAddr = "127.0.0.1:50000"
			c.silos[2].Handler().ServeHTTP(response, request)
			var page struct{ Records []cluster.Record }
			require.NoError(t, json.Unmarshal(response.Body.Bytes(), &page), "%s", response.Body)
			require.Len(t, page.Records, 1)
			require.JSONEq(t, want, string(page.Records[0].Value), "the dashboard")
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

// Some transactions run on a silo that has not seen the previous one.
func TestABlockEditsWhatTheBlockBeforeHasLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		used := []string{"minutes", "column", "recipes"}
		kinds := slices.DeleteFunc(shop.Grains(), func(k grains.Kind) bool { return !slices.Contains(used, k.Name()) })
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: kinds})
		for i := range 3 {
			c.Delay(i, (i+1)%3, 20*time.Millisecond)
			c.Delay(i, (i+2)%3, 100*time.Millisecond)
		}
		const last = 12
		inARow := func(edit func(ctx context.Context, s *silo.Silo, n int64) error) {
			for n := range int64(last + 1) {
				s := c.Silo([]int{0, 1, 2, 0, 2, 1}[n%6])
				require.NoError(t, txn.Atomic(t.Context(), s, func(ctx context.Context) error { return edit(ctx, s, n) }))
			}
			time.Sleep(time.Second)
		}

		inARow(func(ctx context.Context, s *silo.Silo, n int64) error {
			return shop.Minutes.At(s, "k").Splice(ctx, int(n), 0, string(rune('a'+n)))
		})
		text, err := shop.Minutes.At(c, "k").Value(t.Context())
		require.NoError(t, err)
		require.Equal(t, "abcdefghijklm", text)

		inARow(func(ctx context.Context, s *silo.Silo, n int64) error { // a card goes from column to column
			from := shop.Column.At(s, fmt.Sprint(n-1))
			to := shop.Column.At(s, fmt.Sprint(n))
			return errors.Join(from.RemoveFunc(ctx, func(card int64) bool { return card == 7 }), to.Append(ctx, 7))
		})
		for n := range last + 1 {
			cards, err := shop.Column.At(c, fmt.Sprint(n)).Len(t.Context())
			require.NoError(t, err)
			require.Equal(t, n/last, cards, "column %d", n)
		}

		inARow(func(ctx context.Context, s *silo.Silo, _ int64) error {
			return shop.Recipes.At(s, "k").Mutate(ctx, func(r *shop.Recipe, as *crdt.Minter) (*shop.Recipe, error) {
				steps, err := r.Steps.Splice(as, 0, 0, int64(r.Steps.Len()))
				return &shop.Recipe{Steps: steps}, err
			})
		})
		recipe, err := shop.Recipes.At(c, "k").Value(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int64{12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0}, recipe.Steps.Values())
	})
}
