//go:build unix

package queries

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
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

// answers returns the rows that PostgreSQL finds, for each seed and after each later change.
func answers[E any](t *testing.T, columns []column[E]) [][][]Record {
	var script strings.Builder
	script.WriteString(createTable)

	for seed := range *seeds {
		_, statement := drawQuery(seed, columns)
		script.WriteString("TRUNCATE items;\n")

		for i, c := range history(seed) {
			script.WriteString(c.sql())
			if i >= earlier {
				script.WriteString(statement)
			}
		}
	}

	lines := askPostgres(t, script.String())
	all := make([][][]Record, *seeds)
	paged := 0
	require.Len(t, lines, *seeds*later)

	for i, line := range lines {
		seed := i / later
		found := []Record{}
		require.NoError(t, json.Unmarshal([]byte(line), &found), line)
		all[seed] = append(all[seed], found)

		if len(found) > sizeOf(seed) {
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
	ctx := t.Context()
	id := c.Item.ID
	var added, removed []Item
	if old, had := w.items[id]; had {
		removed = append(removed, old)
	}

	delete(w.items, id)
	if c.removes {
		require.NoError(t, Records.At(at, w.key).Remove(ctx, id))
	} else {
		w.items[id], added = c.Item, append(added, c.Item)
		require.NoError(t, Records.At(at, w.key).Set(ctx, id, c.Record))
	}

	require.NoError(t, Items.At(at, w.key).Change(ctx, added, removed))
}

// shape is one type of rows: how its queries are drawn, and what PostgreSQL answers to them.
type shape[E any] struct {
	columns []column[E]
	answers [][][]Record
	rowOf   func(Record) E
}

// rows returns the answer after a change. JSON has no secrets.
func (s shape[E]) rows(seed, step int, inJSON bool) []E {
	all := []E{}
	for _, r := range s.answers[seed][step] {
		if inJSON {
			r.Item.Secret = ""
		}
		all = append(all, s.rowOf(r))
	}

	return all
}

// checker requires that a reader has the rows that PostgreSQL has after a change.
type checker func(step int, about string)

// inGo checks a watch of the first page, and reads of all pages.
func (s shape[E]) inGo(ctx context.Context, t *testing.T, seed int, source *query.Source[E]) checker {
	q, _ := drawQuery(seed, s.columns)
	live := watch(ctx, source, q)
	return func(step int, about string) {
		want := s.rows(seed, step, false)
		about += " " + string(q)
		checkPage(t, live.last(t), want, len(want), "live: "+about, sizeOf(seed))
		checkPages(t, want, about, sizeOf(seed), func(after string) query.Page[E] { return must(source.Page(ctx, q.After(after))) })
	}
}

// byHTTP is inGo for JSON.
func (s shape[E]) byHTTP(ctx context.Context, t *testing.T, seed int, a api, path string) checker {
	q, _ := drawQuery(seed, s.columns)
	live := a.watch(ctx, path, string(q))
	return func(step int, about string) {
		want := s.rows(seed, step, true)
		about += " " + path + " " + string(q)
		var update struct{ Value query.Page[E] }
		require.NoError(t, json.Unmarshal([]byte(live.last()), &update), about)
		checkPage(t, update.Value, want, len(want), "live: "+about, sizeOf(seed))
		checkPages(t, want, about, sizeOf(seed), func(after string) (page query.Page[E]) {
			require.NoError(t, json.Unmarshal([]byte(a.ok(t, "POST", path, string(q.After(after)))), &page))
			return page
		})
	}
}

// UnmarshalJSON reads what a silo or PostgreSQL has written. A large integer may be a string.
func (i *Item) UnmarshalJSON(b []byte) error {
	type plain Item
	shown := struct {
		*plain
		Cents, Count json.Number
		Secret       string
	}{plain: (*plain)(i)}

	if err := json.Unmarshal(b, &shown); err != nil {
		return err
	}

	i.Cents, i.Count, i.Secret = must(shown.Cents.Int64()), must(strconv.ParseUint(string(shown.Count), 10, 64)), shown.Secret
	return nil
}

// UnmarshalJSON reads the fields that the table has. An infinite float is a string.
func (r *Record) UnmarshalJSON(b []byte) error {
	var shown struct {
		Item Item
		At   time.Time
		Rate json.RawMessage
		Tags []string
		Due  *int32
	}

	if err := json.Unmarshal(b, &shown); err != nil {
		return err
	}

	rate, err := strconv.ParseFloat(strings.Trim(string(shown.Rate), `"`), 64)
	*r = Record{Item: shown.Item, At: shown.At.UTC(), Rate: rate, Tags: append([]string(nil), shown.Tags...), Due: shown.Due}
	return err
}

func TestResultsEqualThoseOfPostgreSQL(t *testing.T) {
	t.Parallel()

	items := shape[Item]{itemColumns, answers(t, itemColumns), func(r Record) Item { return r.Item }}
	records := shape[Record]{viewColumns, answers(t, viewColumns), func(r Record) Record { return r }}
	entries := shape[recordEntry]{mapColumns, records.answers, func(r Record) recordEntry { return recordEntry{Key: r.Item.ID, Value: r} }}
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		silo := c.Silo(0)
		a := apiOf(c, 1)
		d := device(c)
		for seed := range *seeds {
			ctx, cancel := context.WithCancel(t.Context())
			online := writer{fmt.Sprint("silo", seed), map[string]Item{}}
			offline := writer{fmt.Sprint("device", seed), map[string]Item{}}
			changes := history(seed)
			for _, change := range changes[:earlier] {
				online.write(t, silo, change)
				offline.write(t, silo, change)
			}

			settle()
			require.NoError(t, d.Hold(ctx, Records.At(d, offline.key), Items.At(d, offline.key)))
			d.Disconnect()

			checkers := []checker{
				entries.inGo(ctx, t, seed, query.At(silo, Records, online.key)),
				records.inGo(ctx, t, seed, query.In(silo, Filed, online.key)),
				entries.byHTTP(ctx, t, seed, a, "/queries/records/"+online.key),
				records.byHTTP(ctx, t, seed, a, "/queries/filed?group="+online.key),
				items.byHTTP(ctx, t, seed, a, "/queries/items/"+online.key),
				entries.inGo(ctx, t, seed, query.At(d, Records, offline.key)),
				records.inGo(ctx, t, seed, query.In(d.Local(), Filed, offline.key)),
				items.inGo(ctx, t, seed, query.At(d, Items, offline.key)),
			}

			checkAll := func(step int) {
				settle()
				for i, check := range checkers {
					check(step, fmt.Sprintf("seed %d, change %d, reader %d:", seed, step, i))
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
			d.Release(Records.At(d, offline.key), Items.At(d, offline.key))

			for id := range online.items { // The view stays small.
				online.write(t, silo, change{Record{Item: Item{ID: id}}, true})
			}

			for id := range offline.items {
				offline.write(t, silo, change{Record{Item: Item{ID: id}}, true})
			}
		}
	})
}

func TestNamesSortAsInPostgreSQL(t *testing.T) {
	names := strings.Split("adam|Adam|Ádám|Adams|Émile|Emil|emile|Emily|Zoe|Zoë|Åsa|Ærø|Aesop|Łukasz|Luke|Lucía|Øystein|Özil|Ozzy|Oscar|"+
		"O'Brien|O’Neil|Obama|de Vries|De Niro|Dean|Anne-Marie|Anne Sophie|Annemarie|Müller|Mueller|Muller|Strauß|Strauss|Straut|"+
		"Nguyễn|Nguyen|Đặng|Dang|İpek|Ivan|Çelik|Čapek|Cruz|3M|10cc|_draft|#1|(none)|$5|🙂|Άννα|Βασίλης|αλέξης|Ωρίων|"+
		"Андрей|ёлка|Елена|Жанна|Иван|Йосиф|Игорь|Ірина|Євген|Ґалаґан|Јован|Љубица|Яна|דוד|אברהם|"+
		"أحمد|بابک|پدرام|تارا|چنگیز|حسن|کاوه|گیتی|لیلا|अमित|राज|김민준|이서연|あきら|カズ|さくら|中村|田中", "|")

	var values []string
	for _, name := range names {
		values = append(values, "("+sql(name)+")")
	}

	want := askPostgres(t, "SELECT name FROM (VALUES "+strings.Join(values, ",")+") AS t(name) ORDER BY name"+rootCollation+";")
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		require.NoError(t, Tags.On(c).Add(t.Context(), names...))
		settle()
		q := query.Where[string]().OrderBy(query.FieldOf(func(name *string) *string { return name }).Asc().Alphabetical())
		require.Equal(t, want, must(query.On(c, Tags).Page(t.Context(), q.Size(len(names)))).Items)
	})
}
