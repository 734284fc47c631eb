package queries

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/txn"
)

var (
	title  = query.FieldOf(func(e *entry) *string { return &e.Value.Title })
	city   = query.FieldOf(func(e *entry) *string { return &e.Value.Place.City })
	secret = query.FieldOf(func(e *entry) *string { return &e.Value.Secret })
	number = query.FieldOf(func(n *int64) *int64 { return n })
)

func simulated(t *testing.T, config graintest.Config, test func(*testing.T, *graintest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Silos, config.Grains = 3, Grains()
		test(t, graintest.StartWith(t, config))
	})
}

func TestFieldsOfRecords(t *testing.T) {
	full := Record{
		Item: Item{Title: "Café"}, Tags: []string{"Öl", "tea"}, Home: &Place{"Rome", 0}, Sizes: []float32{0.1, 2}, Stops: []Place{{}, {"Oslo", 2}},
		Scores: map[string]int64{"ann": 0}, Hash: [2]byte{0, 1}, Users: []User{"ann"},
	}

	home := query.FieldOf(func(r *Record) **Place { return &r.Home })
	users := query.FieldOf(func(r *Record) *[]User { return &r.Users })
	conditions := []query.Condition[Record]{
		query.Words("te ol", query.FieldOf(func(r *Record) *[]string { return &r.Tags })),
		query.Words("ro", query.FieldOf(func(r *Record) *string { return &r.Home.City })),
		query.Words("an", users), query.Words("cafe ann", query.FieldOf(func(r *Record) *string { return &r.Item.Title }), users),
		query.FieldOf(func(r *Record) *int8 { return &r.Home.Floor }).Le(0),
		home.Ne(nil), home.Eq(&Place{"Rome", 0}),
		query.Contains(query.FieldOf(func(r *Record) *[]float32 { return &r.Sizes }), 0.1),
		query.Contains(query.FieldOf(func(r *Record) *[]Place { return &r.Stops }), Place{}),
		query.HasKey(query.FieldOf(func(r *Record) *map[string]int64 { return &r.Scores }), "ann"),
		query.FieldOf(func(r *Record) *[2]byte { return &r.Hash }).Gt([2]byte{}),
	}

	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		records := query.In(c, Filed, "trip")
		require.NoError(t, Records.At(c, "trip").Set(ctx, "full", full))
		require.NoError(t, Records.At(c, "trip").Set(ctx, "empty", Record{}))
		settle()

		for _, condition := range conditions {
			require.Equal(t, []Record{full}, must(records.Page(ctx, query.Where(condition))).Items, condition)
		}

		require.Equal(t, 2, must(records.Page(ctx, query.Where(query.Condition[Record]{}))).Total)
		require.Equal(t, 2, must(query.View(c, Filed).Page(ctx, "")).Total)
		require.ErrorIs(t, records.Check(query.Where(query.Words("ro", home))), query.ErrInvalid)
	})

	require.EqualValues(t, `{"size":1}`, query.Query[Record]("null").Size(1))
	require.PanicsWithValue(t, "query.FieldOf: the function must return the address of a field of its queries.Item, such as &row.Title", func() {
		query.FieldOf(func(*Item) *string { return new("") })
	})
}

func TestEachPlaceAndSource(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		d := device(c)
		cafe := Item{ID: "1", Title: "Café", Place: Place{City: "Rome"}, Secret: "kept"}
		require.NoError(t, ByID.At(c, "trip").Set(ctx, "1", cafe))
		require.NoError(t, ByID.At(c, "trip").Set(ctx, "2", Item{Title: "Cafe"}))
		require.NoError(t, Items.At(c, "trip").Add(ctx, cafe))
		require.NoError(t, Numbers.On(c).Add(ctx, 1, -2, 3))
		require.NoError(t, Tags.On(c).Add(ctx, "b", "a"))

		settle()
		search := query.Where(query.Words("rom CAFE", title, city))
		for _, p := range []grains.Caller{c, c.Silo(2), must(d.Online(ctx))} {
			require.Equal(t, []entry{{Key: "1", Value: cafe}}, must(query.At(p, ByID, "trip").Page(ctx, search)).Items)
			require.Equal(t, []entry{{Key: "trip", Value: cafe}}, must(query.View(p, Listed).Page(ctx, search)).Items)
			require.Equal(t, []Item{cafe}, must(query.In(p, Listed, "trip").Page(ctx, "")).Items)
			require.Equal(t, []int64{3, 1}, must(query.On(p, Numbers).Page(ctx, query.Where(number.Gt(0)).OrderBy(number.Desc()))).Items)
			require.Equal(t, []string{"a", "b"}, must(query.On(p, Tags).Page(ctx, "")).Items)
		}

		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
			require.NoError(t, ByID.At(c, "trip").Remove(ctx, "1"))
			require.Zero(t, must(query.At(c, ByID, "trip").Page(ctx, search)).Total, "a block sees its own change")
			return nil
		}))
	})
}

func TestAQueryInsideAGrain(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		cents := query.FieldOf(func(i *Item) *int64 { return &i.Cents })
		require.NoError(t, Items.At(c, "trip").Add(ctx, Item{Title: "tea", Cents: 3}, Item{Title: "taxi", Cents: 20}, Item{Title: "map", Cents: 1}))
		settle()
		require.Equal(t, []string{"taxi", "tea"}, must(GetClerk(c, "trip").Find(ctx, query.Where(cents.Gt(1)).OrderBy(cents.Desc()))))

		_, err := GetClerk(c, "trip").Find(ctx, `{"order":[{"field":"colour"}]}`)
		require.ErrorContains(t, err, `no field "colour"`)
	})
}

func TestADeviceQueriesAViewThatItComputes(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		d := device(c)
		mine := Record{Tags: []string{"mine"}}
		require.NoError(t, d.Hold(ctx, Records.At(d, "trip")))
		require.False(t, must(query.In(d, Filed, "trip").Page(ctx, "")).Local)

		d.Disconnect()
		records := query.In(d.Local(), Filed, "trip")
		live := watch(ctx, records, "")
		settle()
		require.NoError(t, Records.At(d, "trip").Set(ctx, "1", mine))
		settle()
		want := query.Page[Record]{Items: []Record{mine}, Total: 1, Local: true}
		require.Equal(t, want, must(records.Page(ctx, "")))
		require.Equal(t, want, live.last(t))
	})
}

// The view's own pages say what its order is, also among the many rows that cost the same.
func TestAQueryKeepsTheDeclaredOrder(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		a := apiOf(c, 1)
		d := device(c)
		require.NoError(t, d.Hold(ctx, ByID.At(d, "trip")))
		q := query.Where(query.Words("tea", query.FieldOf(func(l *Line) *string { return &l.Title }))).InDeclaredOrder().Size(2)
		const path = "/queries/dearest?group=trip"
		sources := []*query.Source[Line]{query.In(c, Dearest, "trip"), query.In(d.Local(), Dearest, "trip")}
		inGo := []*watched[Line]{watch(ctx, sources[0], q), watch(ctx, sources[1], q)}
		byHTTP := a.watch(ctx, path, string(q))
		for n := range 16 {
			item := Item{Title: []string{"tea", "Iced tea", "taxi"}[n%3], Cents: int64(n * 7 % 4)}
			require.NoError(t, ByID.At(c, "trip").Set(ctx, fmt.Sprint(n%11), item))
			settle()

			want := slices.DeleteFunc(must(dataflow.In(c, Dearest, "trip").Page(ctx, "", 20)).Items, func(l Line) bool { return l.Title == "taxi" })
			for i, source := range sources {
				checkPage(t, inGo[i].last(t), want, len(want), "live", 2)
				checkPages(t, want, "in Go", 2, func(after string) query.Page[Line] { return must(source.Page(ctx, q.After(after))) })
			}

			require.Contains(t, byHTTP.last(), a.ok(t, "POST", path, string(q)))
			checkPages(t, want, "by HTTP", 2, func(after string) (page query.Page[Line]) {
				require.NoError(t, json.Unmarshal([]byte(a.ok(t, "POST", path, string(q.After(after)))), &page))
				return page
			})
		}
	})
}

func TestErrorsInGo(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		items := query.At(c, ByID, "trip")
		for _, q := range []query.Query[entry]{
			query.Where(secret.Eq("")), query.Where[entry]().OrderBy(secret.Asc()), query.Query[entry]("{").Size(1), query.Where[entry]().After("a"),
		} {
			_, err := items.Page(ctx, q)
			require.ErrorIs(t, err, query.ErrInvalid, q)
			require.ErrorIs(t, items.Check(q), query.ErrInvalid, q)
		}

		require.ErrorIs(t, items.Check(query.Where(title.In(make([]string, eval.MaxValues+1)...))), grains.ErrTooLarge)
		require.ErrorContains(t, query.View(c, flow.Each(Items)).Check(""), "Use query.On or query.At")
		require.ErrorIs(t, query.At(c.DeviceWith("ann", edge.Config{Grains: []grains.Kind{}}), ByID, "").Check(""), grains.ErrNoSuchKind)
	})
}

func TestAWatchTellsOnlyOfChangesOfItsPage(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		q := query.Where(title.Ne("other")).Size(1)
		set := func(key string, item Item) {
			require.NoError(t, ByID.At(c, "trip").Set(ctx, key, item))
			settle()
		}

		set("1", Item{})
		set("2", Item{})
		inGo := watch(ctx, query.At(c, ByID, "trip"), q)
		inJSON := apiOf(c, 0).watch(ctx, "/queries/by-id/trip", string(q))
		settle()
		set("0", Item{Title: "other"})
		set("2", Item{Title: "on the second page"})
		set("1", Item{Secret: "hidden"})
		require.Equal(t, "hidden", inGo.last(t).Items[0].Value.Secret)
		require.Len(t, inGo.pages, 2)
		require.Len(t, inJSON.all(), 1)

		c.Kill(1)
		time.Sleep(time.Minute)
		set("0", Item{})
		time.Sleep(time.Second)
		require.Equal(t, 3, inGo.last(t).Total)
		require.Contains(t, inJSON.last(), `"total":3`)
	})
}

func TestARefusedChangeLeavesTheResult(t *testing.T) {
	refuse := func(context.Context, grains.Call) error { return grains.ErrDenied }
	simulated(t, graintest.Config{Authorize: refuse}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		d := device(c)
		require.NoError(t, d.Hold(ctx, Tags.On(d)))
		d.Disconnect()
		live := watch(ctx, query.On(d, Tags), "")
		require.NoError(t, Tags.On(d).Add(ctx, "mine"))

		settle()
		require.Equal(t, 1, live.last(t).Total)
		d.Connect()
		_ = d.Flush(ctx)
		settle()
		require.Zero(t, live.last(t).Total)
	})
}

func TestRoutes(t *testing.T) {
	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		a := apiOf(c, 0)
		require.NoError(t, Numbers.On(c).Add(t.Context(), 1, 2))
		settle()
		require.Equal(t, `{"items":[2],"total":1,"next":""}`, a.ok(t, "GET", "/queries/numbers?q="+url.QueryEscape(`{"where":{"field":"","gt":1}}`), ""))
		require.Equal(t, `{"items":[1,2],"total":2,"next":""}`, a.ok(t, "POST", "/queries/numbers", ""))
		require.Equal(t, `{"items":[],"total":0,"next":""}`, a.ok(t, "GET", "/queries/items/-?key=", ""))

		for _, r := range []struct {
			path, body string
			status     int
			says       string
		}{
			{"/queries/nothing", "", 404, "Check the name"},
			{"/queries/visits", "", 400, "a set, a map or a view"},
			{"/queries/items", "", 400, "Add one to the path"},
			{"/queries/listed/a", "", 400, "parameter group"},
			{"/queries/numbers?group=a", "", 400, "Leave the group out"},
			{"/queries/numbers?size=1", "", 400, "no such parameter"},
			{"/queries/numbers?q=1", "", 400, "in the body"},
			{"/queries/items/a", `{"order":[{"field":"secret"}]}`, 400, `"field":"order[0].field"`},
			{"/queries/numbers", string(query.Where(number.In(make([]int64, eval.MaxValues+1)...))), 413, "Declare a view"},
		} {
			status, answer := a.ask("POST", r.path, r.body)
			require.Equal(t, r.status, status, answer)
			require.Contains(t, answer, r.says)
			require.Contains(t, answer, `"fate":"not-run"`)
		}
	})
}

func fill(t *testing.T, s *silo.Silo, from, to int64) {
	const batch = 50_000
	for ; from < to; from += batch {
		var all []int64
		for n := from; n < min(from+batch, to); n++ {
			all = append(all, n)
		}
		require.NoError(t, Numbers.On(s).Add(t.Context(), all...))
	}
}

func startSilo(t *testing.T, c silo.Config) *silo.Silo {
	c.Grains = Grains()
	c.Network = silo.NewNetwork()
	c.Memory = silo.NewMemory()
	c.Advertise = "silo:7000"
	c.Logger = slog.New(slog.DiscardHandler)
	s := must(silo.Start(t.Context(), c))
	t.Cleanup(func() { _ = s.Stop(context.Background()) })

	return s
}

func TestALargeSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSilo(t, silo.Config{})
		a := api{s.API(ann, silo.APIConfig{Serve: []string{"*"}})}
		fill(t, s, 0, eval.MaxRows)
		live := a.watch(t.Context(), "/queries/numbers", `{"size":1}`)
		settle()
		require.Contains(t, live.last(), fmt.Sprintf(`"total":%d`, eval.MaxRows))

		fill(t, s, -1, 0)
		settle()
		require.Contains(t, live.last(), "TooLarge")

		status, answer := a.ask("GET", "/queries/numbers", "")
		require.Equal(t, http.StatusRequestEntityTooLarge, status)
		require.Contains(t, answer, "Declare a view")
	})
}

func TestRowsCountAsMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSilo(t, silo.Config{Quota: silo.Quota{Memory: 1 << 20}})
		a := api{s.API(ann, silo.APIConfig{Serve: []string{"*"}})}
		for _, path := range []string{"/queries/items/trip", "/queries/listed?group=trip"} {
			var items []Item
			for n := range 1000 {
				items = append(items, Item{ID: fmt.Sprint(n), Title: strings.Repeat("x", 600)})
			}

			require.NoError(t, Items.At(s, "trip").Add(t.Context(), items[0]))
			live := a.watch(t.Context(), path, `{"size":1}`)
			time.Sleep(time.Second)
			require.Contains(t, live.last(), `"total":1`)

			for from := 0; from < len(items); from += 100 {
				require.NoError(t, Items.At(s, "trip").Add(t.Context(), items[from:from+100]...))
				settle()
			}

			require.Contains(t, live.last(), "OverQuota", path)
			require.NoError(t, Items.At(s, "trip").Remove(t.Context(), items...))
			settle()
		}
	})
}

func TestTheSocket(t *testing.T) {
	t.Parallel()

	server := httptest.NewServer(startSilo(t, silo.Config{}).API(ann, silo.APIConfig{Serve: []string{"*"}}))
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	ws, _, err := websocket.Dial(ctx, server.URL+"/socket", nil)
	require.NoError(t, err)
	defer ws.CloseNow()

	ask := func(message string, answers int) (all string) {
		require.NoError(t, ws.Write(ctx, websocket.MessageText, []byte(message)))
		for range answers {
			_, answer, err := ws.Read(ctx)
			require.NoError(t, err)
			all += string(answer)
		}

		return all
	}

	const ofTags = `"name":"tags","method":"query","body":{"where":{"field":"","words":"te"}}}`
	ask(`{"op":"hello","version":1}`, 1)
	require.Equal(t, `{"id":1,"update":{"value":{"items":[],"total":0,"next":""}}}`, ask(`{"id":1,"op":"watch",`+ofTags, 1))
	require.Contains(t, ask(`{"id":2,"op":"write","name":"tags","body":{"add":["Tea","milk"]}}`, 2),
		`{"id":1,"update":{"value":{"items":["Tea"],"total":1,"next":""}}}`)
	require.Equal(t, `{"id":3,"result":{"items":["Tea"],"total":1,"next":""}}`, ask(`{"id":3,"op":"read",`+ofTags, 1))
	require.Contains(t, ask(`{"id":4,"op":"read","size":1,`+ofTags, 1), "Move them there")
	require.Equal(t, `{"id":1,"result":null}`, ask(`{"id":1,"op":"stop"}`, 1))
}
