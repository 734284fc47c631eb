package dashboard

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
)

type table struct {
	Rows     []cluster.Record
	Next     string
	Total    int
	Position string
	Columns  []struct {
		Path []string
		Type string
	}
}

// edited returns a row as the body of a request, with another value unless that is "".
func edited(row cluster.Record, value string) string {
	if value != "" {
		row.Value = []byte(value)
	}
	return string(must(json.Marshal(row)))
}

func TestStatesArePagedAndEdited(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			r := start(t, 4, func(_ int, c *silo.Config) { c.Ledgers = ledgers })
			for i := range 60 {
				must(GetCustomer(r, fmt.Sprintf("c%02d", i)).Credit(r.ctx, int64(i)))
			}
			must(GetCustomer(r, "odd \xff").Credit(r.ctx, 1<<62))
			first := get[table](r, "rows?kind=Customer&state=balance")
			require.Len(t, first.Rows, 50)
			last := get[table](r, "rows?kind=Customer&state=balance&from="+first.Next).Rows
			require.Len(t, last, 11)
			require.Equal(t, []string{"odd \xff", `"4611686018427387904"`}, []string{last[10].Key, string(last[10].Value)})

			r.post("put", edited(last[10], "5"))
			require.EqualValues(t, 6, must(GetCustomer(r, "odd \xff").Credit(r.ctx, 1)))
			r.expect(http.StatusConflict, "put", edited(last[10], "7"))
			require.Contains(t, r.expect(http.StatusBadRequest, "put", edited(last[0], `"much"`)), "much")

			// These grains are on all silos, and each has its name in memory.
			for _, row := range get[table](r, "rows?kind=Customer&state=name&prefix=c0").Rows {
				require.Empty(t, must(GetCustomer(r, row.Key).Name(r.ctx)))
				r.post("put", edited(row, `"=1+1"`))
				require.Equal(t, "=1+1", must(GetCustomer(r, row.Key).Name(r.ctx)))
				r.expect(http.StatusConflict, "put", edited(row, `"again"`))
			}
			require.Regexp(t, `^\x{feff}key,value,tag\n(c0\d,'=1\+1,t\w+\n){10}$`, r.text("csv?kind=Customer&state=name"))
			require.Regexp(t, `action=put kind=helpdesk.Customer key=c00 principal="a browser on the silo's machine" from=127.0.0.1`, r.logged())
		})
	}
}

func TestAMapIsSearchedFollowedAndEdited(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		tickets := Tickets.At(r.silos[1], "ada")
		for i := range 120 {
			require.NoError(t, tickets.Set(r.ctx, fmt.Sprint(i), Ticket{Title: fmt.Sprintf("printer n%dx", i)}))
		}
		time.Sleep(time.Second)
		require.Equal(t, "ada", get[table](r, "rows?kind=tickets").Rows[0].Key)
		search := "entries?kind=tickets&key=ada&q=" + url.QueryEscape(`{"where":{"field":"value.title","words":"N77X"}}`)
		found := get[table](r, search)
		require.Len(t, found.Rows, 1)
		require.Equal(t, "[{[key] text} {[value title] text} {[value cost cents] integer} {[value due] time} {[value tags] json}]", fmt.Sprint(found.Columns))

		began := time.Now()
		require.Equal(t, found, get[table](r, search+"&after="+found.Position))
		require.InDelta(t, 20, time.Since(began).Seconds(), 1, "it waits for a change")
		time.AfterFunc(time.Second, func() { _ = tickets.Set(r.ctx, "77", Ticket{Title: "n77x, urgent"}) })
		changed := get[table](r, search+"&after="+found.Position).Rows[0]
		require.Contains(t, string(changed.Value), "urgent")

		value := `{"key":"77","value":{"title":"n77x, fixed","cost":{"cents":5},"due":null,"tags":["a"]}}`
		r.expect(http.StatusConflict, "put", edited(found.Rows[0], value))
		r.expect(http.StatusConflict, "remove", edited(found.Rows[0], ""))
		r.post("put", edited(changed, value))
		time.Sleep(time.Second)
		stored, _, err := tickets.Get(r.ctx, "77")
		require.NoError(t, err)
		require.Equal(t, "n77x, fixed", stored.Title)
		require.Contains(t, r.text("csv?kind=tickets&key=ada"), "\nada,'77,\"n77x, fixed\",5,,")

		r.post("remove", edited(get[table](r, search).Rows[0], ""))
		time.Sleep(time.Second)
		require.Len(t, maps.Collect(must(tickets.All(r.ctx))), 119)
		changed.Tag = cluster.Absent
		r.post("put", edited(changed, ""))
		r.expect(http.StatusConflict, "put", edited(changed, value))
		require.Contains(t, r.expect(http.StatusBadRequest, "entries?kind=tickets&key=ada&q="+url.QueryEscape(`{"order":[{"field":"colour"}]}`), ""), "colour")
	})
}

func TestSetsRegistersAndViews(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		require.NoError(t, Labels.On(r).Add(r.ctx, "bug", "question"))
		long := get[table](r, "entries?kind=long")
		for long.Total == 0 {
			long = get[table](r, "entries?kind=long&after="+long.Position)
		}

		require.JSONEq(t, `{"value":"question"}`, string(long.Rows[0].Value))
		time.AfterFunc(time.Second, func() {
			r.send("put", `{"kind":"labels","key":"","is":"entry","tag":"none","value":{"value":"urgent"}}`)
		})
		require.Equal(t, 2, get[table](r, "entries?kind=long&after="+long.Position).Total)

		r.post("remove", edited(get[table](r, "entries?kind=labels&q="+url.QueryEscape(`{"where":{"field":"","eq":"question"}}`)).Rows[0], ""))
		time.Sleep(time.Second)
		require.Equal(t, "\ufeffvalue\nurgent\n", r.text("csv?kind=long"))
		require.Contains(t, r.text("graph"), `{"name":"long","inputs":["labels"]}`)

		r.post("put", `{"kind":"mottos","key":"ada","tag":"none","value":"hello"}`)
		motto := get[table](r, "rows?kind=mottos").Rows[0]
		require.Equal(t, `"hello"`, string(motto.Value))

		r.post("put", edited(motto, `"bye"`))
		r.expect(http.StatusConflict, "put", edited(motto, `"again"`))
		require.Contains(t, r.text("csv?kind=mottos"), "bye")
	})
}

func TestFilesAreListedServedSafelyAndRemoved(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		const key, markup = "<b>a</b>.html", "<script>alert(1)</script>"
		upload := func() {
			must(Attachments.At(r, key).Put(r.ctx, strings.NewReader(markup), files.Options{Type: "text/html"}))
		}
		upload()
		require.Contains(t, r.text("kinds"), `"is":"files"`)

		list := "rows?state=file&kind=attachments"
		row := get[table](r, list).Rows[0]
		w := r.send("file?kind="+row.Kind+"&key="+url.QueryEscape(key), "")
		require.Equal(t, markup, w.Body.String())
		require.NotContains(t, w.Header().Get("Content-Type"), "html")

		r.expect(http.StatusBadRequest, "put", edited(row, ""))

		upload()
		r.expect(http.StatusConflict, "remove", edited(row, ""))
		r.post("remove", edited(get[table](r, list).Rows[0], ""))
		require.Empty(t, get[table](r, list).Rows)

		r.expect(http.StatusNotFound, "file?kind="+row.Kind+"&key="+url.QueryEscape(key), "")
	})
}

func TestChangesAreRefused(t *testing.T) {
	t.Parallel()

	const credit = `{"kind":"helpdesk.Customer","key":"ada","method":"Credit","args":{"cents":1}}`
	posts := []string{"put", "remove", "call", "run", "cancel-reminder", "letters"}
	synctest.Test(t, func(t *testing.T) {
		r := start(t, 1, func(int, *silo.Config) {})
		for name, change := range map[string]func(*http.Request){
			"another site":    func(q *http.Request) { q.Header.Set("Sec-Fetch-Site", "cross-site") },
			"another port":    func(q *http.Request) { q.Header.Set("Sec-Fetch-Site", "same-site") },
			"another origin":  func(q *http.Request) { q.Header.Set("Origin", "https://other.example") },
			"another host":    func(q *http.Request) { q.Host = "rebound.example" },
			"another machine": func(q *http.Request) { q.RemoteAddr = "192.0.2.1:5000" },
			"the form of another site": func(q *http.Request) {
				q.Header = http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Dest": {"document"}}
			},
		} {
			for _, path := range posts {
				require.Equal(t, http.StatusForbidden, r.send(path, credit, change).Code, "%s from %s", path, name)
			}
		}

		require.JSONEq(t, `{"result":1}`, r.post("call", credit), "none of those has run")
	})

	synctest.Test(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Live = silo.Live{Loopback: true, Keys: true, Values: true} })
		for _, path := range posts {
			require.Contains(t, r.expect(http.StatusForbidden, path, credit), "Config.Live.Changes")
		}

		for _, path := range []string{"letters", "file", "requests"} {
			r.expect(http.StatusForbidden, path, "")
		}

		require.NotContains(t, r.text("kinds"), "Credit")
	})

	synctest.Test(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Live = silo.Live{Loopback: true, Keys: true} })
		for _, path := range []string{"kinds", "rows", "entries", "csv", "runs", "run", "reminders"} {
			require.Contains(t, r.expect(http.StatusForbidden, path, ""), "Config.Live.Values")
		}
	})

	_, err := silo.Start(t.Context(), silo.Config{Live: silo.Live{Loopback: true, Changes: true}})
	require.ErrorContains(t, err, "Set Live.Values too")
}
