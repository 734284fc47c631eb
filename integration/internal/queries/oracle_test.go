//go:build unix

package queries

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var seeds = flag.Int("seeds", 5, "how many queries are compared with PostgreSQL; the bar is 300")

// A history begins with some changes before its query is asked.
const earlier, later = 10, 30

func history(seed int) (all []change) {
	for r := rand.New(rand.NewPCG(uint64(seed), 2)); len(all) < earlier+later; {
		all = append(all, drawChange(r))
	}
	return all
}

// answers returns the ids that PostgreSQL finds, for each seed and after each later change.
func answers[E any](t *testing.T, columns []column[E]) [][][]string {
	var script strings.Builder
	script.WriteString(createTable)
	for seed := range *seeds {
		_, statement := drawQuery(seed, columns)
		script.WriteString("TRUNCATE items;\n")
		for i, c := range history(seed) {
			if script.WriteString(c.sql()); i >= earlier {
				script.WriteString(statement)
			}
		}
	}
	lines, all, paged := askPostgres(t, script.String()), make([][][]string, *seeds), 0
	require.Len(t, lines, *seeds*later)
	for i, line := range lines {
		seed, found := i/later, strings.Fields(line)
		if all[seed] = append(all[seed], found); len(found) > sizeOf(seed) {
			paged++
		}
	}
	t.Logf("%d answers, of which %d have several pages", len(lines), paged)
	require.Greater(t, paged, len(lines)/10)
	return all
}

// writer makes changes in the map and the set of one key.
type writer struct {
	key   string
	items map[string]Item
}

func (w writer) write(t *testing.T, at variable.Place, c change) {
	ctx, id := t.Context(), c.Item.ID
	var added, removed []Item
	if old, had := w.items[id]; had {
		removed = append(removed, old)
	}
	if delete(w.items, id); c.removes {
		require.NoError(t, ByID.At(at, w.key).Remove(ctx, id))
	} else {
		w.items[id], added = c.Item, append(added, c.Item)
		require.NoError(t, ByID.At(at, w.key).Set(ctx, id, c.Item))
	}
	require.NoError(t, Items.At(at, w.key).Change(ctx, added, removed))
}

// checker requires that a reader has the rows with these ids.
type checker func(want []string, about string)

// checkPages compares all pages of a query.
func checkPages[E any](t *testing.T, want []string, about string, size int, id func(E) string, read func(after string) query.Page[E]) {
	for rest, after := want, ""; ; rest = rest[size:] {
		page := read(after)
		checkPage(t, page, rest, len(want), about, size, id)
		if after = page.Next; after == "" {
			return
		}
	}
}

func checkPage[E any](t *testing.T, page query.Page[E], rest []string, total int, about string, size int, id func(E) string) {
	got := []string{}
	for _, e := range page.Items {
		got = append(got, id(e))
	}
	require.Equal(t, rest[:min(size, len(rest))], got, about)
	require.Equal(t, total, page.Total, about)
	require.Equal(t, len(rest) > size, page.Next != "", about)
}

// inGo checks a watch of the first page, and reads of all pages.
func inGo[E any](ctx context.Context, t *testing.T, seed int, s *query.Source[E], columns []column[E], id func(E) string) checker {
	q, _ := drawQuery(seed, columns)
	live := watch(ctx, s, q)
	return func(want []string, about string) {
		about += " " + string(q)
		checkPage(t, live.last(t), want, len(want), "live: "+about, sizeOf(seed), id)
		checkPages(t, want, about, sizeOf(seed), id, func(after string) query.Page[E] { return must(s.Page(ctx, q.After(after))) })
	}
}

// byHTTP is inGo for JSON.
func byHTTP[E any](ctx context.Context, t *testing.T, seed int, a api, path string, columns []column[E], id func(E) string) checker {
	q, _ := drawQuery(seed, columns)
	live := a.watch(ctx, path, string(q))
	return func(want []string, about string) {
		about += " " + path + " " + string(q)
		var update struct{ Value query.Page[lenient[E]] }
		require.NoError(t, json.Unmarshal([]byte(live.last()), &update), about)
		idOf := func(row lenient[E]) string { return id(row.row) }
		checkPage(t, update.Value, want, len(want), "live: "+about, sizeOf(seed), idOf)
		checkPages(t, want, about, sizeOf(seed), idOf, func(after string) (page query.Page[lenient[E]]) {
			require.NoError(t, json.Unmarshal([]byte(a.ok(t, "POST", path, string(q.After(after)))), &page))
			return page
		})
	}
}

// lenient decodes the fields of a row that encoding/json can. It cannot read a large integer from a string.
type lenient[E any] struct{ row E }

func (l *lenient[E]) UnmarshalJSON(b []byte) error {
	_ = json.Unmarshal(b, &l.row)
	return nil
}

func TestResultsEqualThoseOfPostgreSQL(t *testing.T) {
	t.Parallel()
	want := answers(t, setColumns)
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		silo, a, d := c.Silo(0), apiOf(c, 1), device(c)
		ofItem, ofEntry := func(i Item) string { return i.ID }, func(e entry) string { return e.Value.ID }
		for seed := range *seeds {
			ctx, cancel := context.WithCancel(t.Context())
			online, offline := writer{fmt.Sprint("silo", seed), map[string]Item{}}, writer{fmt.Sprint("device", seed), map[string]Item{}}
			changes := history(seed)
			for _, change := range changes[:earlier] {
				online.write(t, silo, change)
				offline.write(t, silo, change)
			}
			settle()
			require.NoError(t, d.Hold(ctx, ByID.At(d, offline.key), Items.At(d, offline.key)))
			d.Disconnect()
			checkers := []checker{
				inGo(ctx, t, seed, query.At(silo, ByID, online.key), mapColumns, ofEntry),
				inGo(ctx, t, seed, query.In(silo, Listed, online.key), setColumns, ofItem),
				byHTTP(ctx, t, seed, a, "/queries/by-id/"+online.key, mapColumns, ofEntry),
				byHTTP(ctx, t, seed, a, "/queries/items/"+online.key, setColumns, ofItem),
				byHTTP(ctx, t, seed, a, "/queries/listed?group="+online.key, setColumns, ofItem),
				inGo(ctx, t, seed, query.At(d, ByID, offline.key), mapColumns, ofEntry),
				inGo(ctx, t, seed, query.At(d, Items, offline.key), setColumns, ofItem),
			}
			checkAll := func(step int) {
				settle()
				for i, check := range checkers {
					check(want[seed][step], fmt.Sprintf("seed %d, change %d, reader %d:", seed, step, i))
				}
			}
			for step, change := range changes[earlier:] {
				online.write(t, silo, change)
				offline.write(t, d, change)
				checkAll(step)
			}
			require.GreaterOrEqual(t, d.Status().Pending, later)
			d.Connect()
			require.NoError(t, d.Flush(ctx))
			checkAll(later - 1)
			cancel()
			d.Release(ByID.At(d, offline.key), Items.At(d, offline.key))
			for id := range online.items { // The view stays small.
				online.write(t, silo, change{Record{Item: Item{ID: id}}, true})
			}
			for id := range offline.items {
				offline.write(t, silo, change{Record{Item: Item{ID: id}}, true})
			}
		}
	})
}

// This test gives the engine its rows, because they have times, floats, pointers and slices.
func TestRecordsCompareAsInPostgreSQL(t *testing.T) {
	t.Parallel()
	want := answers(t, recordColumns)
	for seed := range *seeds {
		q, _ := drawQuery(seed, recordColumns)
		records := map[string]Record{}
		for i, c := range history(seed) {
			if records[c.Item.ID] = c.Record; c.removes {
				delete(records, c.Item.ID)
			}
			if i >= earlier {
				about, id := fmt.Sprintf("seed %d, change %d: %s", seed, i, q), func(r Record) string { return r.Item.ID }
				checkPages(t, want[seed][i-earlier], about, sizeOf(seed), id, func(after string) query.Page[Record] {
					var rows []eval.Row
					for _, r := range records {
						rows = append(rows, rowOf(r))
					}
					return pageOfRecords(q.After(after), rows...)
				})
			}
		}
	}
}
