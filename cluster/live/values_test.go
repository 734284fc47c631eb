package live_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// notes has two pages of keys, and two of records under oddKey.
type notes struct{}

const oddKey, oddKeyJSON = "<b>a</b> &\xff", `"<b>a</b> &\udcff"`

func (notes) Kinds(context.Context) ([]live.Kind, error) {
	return []live.Kind{{Name: "shop.Note", Is: "grain"}}, nil
}

func (notes) Keys(_ context.Context, _, _, from string) (live.KeyPage, error) {
	if from == "" {
		return live.KeyPage{Keys: []string{""}, Next: url.QueryEscape(oddKey)}, nil
	}
	return live.KeyPage{Keys: []string{url.QueryEscape(from)}}, nil
}

func (notes) Records(_ context.Context, _, key string, skip int) (live.RecordPage, error) {
	if key == "editable" {
		const record = `{"kind":"shop.Note","key":"editable","is":"txn.State","state":"text","version":2,"tag":"t3",
			"value":{"<b>body</b>":"c9f2a7d1e04b","count":"900719925474"}}`
		const old = `{"kind":"shop.Note","key":"editable","is":"txn.State","state":"text","version":1,"tag":"t4","value":"old"}`
		return live.RecordPage{Records: []json.RawMessage{[]byte(record), []byte(old)}}, nil
	}

	if key != oddKey {
		return live.RecordPage{}, live.BadQuery{Cause: errors.New("<b>that</b> is no key")}
	}
	all := []json.RawMessage{
		[]byte(`{"is":"txn.State","state":"text","value":{"body":"<b>hi</b>"}}`),
		[]byte(`{"is":"unknown","problem":"no schema","encoded":"AQ=="}`),
	}
	return live.RecordPage{Records: all[skip : skip+1], More: skip == 0}, nil
}

// notesAPI has the keys of notes, a store of files and a set, with markup wherever an application or its users can choose a text.
// It sends the path and the body of each change to changes.
func notesAPI(changes chan<- string) http.Handler {
	const note = `{"kind":"shop.Note","key":` + oddKeyJSON + `,"state":"text","tag":%q,"value":{"<b>body</b>":%q,"count":"9007199254740993"}}`
	const kinds = `[
		{"name":"shop.Note","is":"grain","key":"string","methods":[{"name":"Read","args":{"columns":[],"zero":{}}}],"states":[{"name":"text",
			"is":"txn.State","version":2,"isEditable":true,"columns":[{"path":["<b>body</b>"],"type":"text"},{"path":["count"],"type":"integer"}]}]},
		{"name":"files:scans","is":"files","key":"string","states":[{"name":"file","version":1,"columns":[{"path":["name"],"type":"text"}]}]},
		{"name":"tags","is":"variable","lattice":"Set","hasEntries":true}]`

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodPost {
			changes <- r.URL.Path + " " + string(body)
		}

		switch path, q := r.URL.Path, r.URL.Query(); {
		case path == "/config":
			fmt.Fprint(w, `{"values":true,"changes":true}`)
		case path == "/kinds":
			fmt.Fprint(w, kinds)
		case path == "/entries":
			fmt.Fprint(w, `{"columns":[{"path":["value"],"type":"text"}],"total":1,"position":"p",
				"rows":[{"kind":"tags","key":"","is":"entry","tag":"r1","value":{"value":"<b>red</b>"}}]}`)
		case q.Get("kind") == "files:scans":
			fmt.Fprint(w, `{"rows":[{"kind":"files:scans","key":"<b>scan</b>.png","value":{"name":"<b>name</b>"}}]}`)
		case q.Get("prefix") == oddKey: // The page asks for the present value after a conflict.
			fmt.Fprintf(w, `{"rows":[`+note+`]}`, "t2", "<b>theirs</b>")
		case q.Get("from") == oddKey:
			fmt.Fprintf(w, `{"rows":[`+note+`]}`, "t1", "<b>first</b>")
		case path == "/rows":
			fmt.Fprint(w, `{"rows":[{"key":"","version":1,"value":"<b>old</b>","problem":"<b>flaw</b>"}],"next":`+oddKeyJSON+`}`)
		case path == "/call":
			http.Error(w, "<b>failed</b>", http.StatusUnprocessableEntity)
		case strings.Contains(string(body), `"t1"`):
			http.Error(w, "<b>conflict</b>", http.StatusConflict)
		case strings.Contains(string(body), `"<b>red</b>"`):
			fmt.Fprint(w, `{"tag":"r1"}`)
		default:
			fmt.Fprint(w, `{"tag":"r2"}`)
		}
	})
}

// tab is a page in which no text may become markup.
type tab struct {
	*testing.T
	ctx  context.Context
	page *browser.Page
}

func (t tab) shows(texts ...string) {
	t.Helper()

	for _, text := range texts {
		require.NoError(t, t.page.Wait(t.ctx, fmt.Sprintf(`document.body.innerText.includes(%q)`, text)))
	}

	var hasMarkup bool
	require.NoError(t, t.page.Eval(t.ctx, `!!document.querySelector("b")`, &hasMarkup))
	require.False(t, hasMarkup)
	require.Empty(t, t.page.Errors())
}

func (t tab) click(selector string, thenShows ...string) {
	t.Helper()
	require.NoError(t, t.page.Click(t.ctx, selector))
	t.shows(thenShows...)
}

func (t tab) visit(hash string, thenShows ...string) {
	t.Helper()
	require.NoError(t, t.page.Eval(t.ctx, fmt.Sprintf(`location.hash = %q`, hash), new(string)))
	t.shows(thenShows...)
}

func (t tab) save() {
	t.Helper()
	t.click("dialog .primary")
	require.NoError(t, t.page.Wait(t.ctx, `!document.querySelector("dialog")`))
}

func TestValuesInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), 2*time.Minute)
	defer cancel()

	chromium := browser.New(t)
	guard := live.Guard{Loopback: true}

	open := func(t *testing.T, h http.Handler) tab {
		server := httptest.NewServer(http.StripPrefix("/admin", h))
		t.Cleanup(server.Close)
		p, err := chromium.Open(ctx, server.URL+"/admin/live/values.html")
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Close(ctx)) })

		return tab{t, ctx, p}
	}

	changes := make(chan string, 16)
	next := func(t *testing.T) string {
		select {
		case change := <-changes:
			return change
		case <-ctx.Done():
			require.FailNow(t, "the page has sent no change")
			return ""
		}
	}

	dashboard := live.Dashboard(guard, nil, notes{}, notesAPI(changes))

	for name, h := range map[string]http.Handler{"with the API": dashboard, "without the API": live.HandlerWith(guard, nil, notes{})} {
		t.Run("keys and records "+name, func(t *testing.T) {
			p := open(t, h)
			p.click(".side a", "(the empty key)")
			p.click("td a", "<b>that</b> is no key")
			p.click("h1 a", "Next page")
			p.click("[rel=next]", "<b>a</b> &")
			p.click("td a", `"body": "<b>hi</b>"`)
			p.click("[rel=next]", "no schema", "AQ==")
		})
	}

	t.Run("without the setting", func(t *testing.T) {
		open(t, live.Handler(guard, nil)).shows("LIVE_VALUES")
	})

	t.Run("a conflict keeps the input", func(t *testing.T) {
		p := open(t, dashboard)
		p.click(".side a", "<b>body</b>", "version 1", "<b>old</b>", "<b>flaw</b>")
		p.click("[rel=next]", "<b>first</b>", "9007199254740993")
		p.click("td button", "Edit a row")
		require.NoError(t, p.page.Wait(ctx, `!document.querySelector("dialog textarea").select()`))
		require.NoError(t, p.page.Type(ctx, "dialog textarea", "mine"))

		p.click("dialog .primary", "<b>conflict</b>", "<b>theirs</b>")
		p.save()

		for _, tag := range []string{"t1", "t2"} {
			require.Contains(t, next(t), `"key":`+oddKeyJSON+`,"state":"text","tag":"`+tag+`","value":{"<b>body</b>":"mine","count":"9007199254740993"}`)
		}
	})

	t.Run("the page of a record links its ids and edits it", func(t *testing.T) {
		p := open(t, dashboard)
		p.visit("#/data/shop.Note?key=editable", "c9f2a7d1e04b")

		var controls []string
		require.NoError(t, p.page.Eval(ctx, `[...document.querySelectorAll(".record a, .record button")].map((e) => e.textContent)`, &controls))
		require.Equal(t, []string{"c9f2a7d1e04b", "Edit"}, controls)

		p.click(".record button", "Edit a row")
		require.NoError(t, p.page.Wait(ctx, `!document.querySelector("dialog textarea").select()`))
		require.NoError(t, p.page.Type(ctx, "dialog textarea", "mine"))
		p.save()
		require.Contains(t, next(t), `"tag":"t3","value":{"<b>body</b>":"mine","count":"900719925474"}`)
	})

	t.Run("an element is added before the old one is removed", func(t *testing.T) {
		p := open(t, dashboard)
		p.visit("#/data/tags", "<b>red</b>")
		p.click("td button", "Edit a row")
		p.save()
		require.Empty(t, changes, "an element that has not changed must stay")

		p.click("td button", "Edit a row")
		require.NoError(t, p.page.Type(ctx, "dialog textarea", "x"))
		p.save()
		require.Regexp(t, `^/put .*"none".*x`, next(t))
		require.Regexp(t, `^/remove .*"r1"`, next(t))
	})

	t.Run("files and calls", func(t *testing.T) {
		p := open(t, dashboard)
		p.visit("#/data/files:scans", "<b>scan</b>.png", "<b>name</b>")
		p.click("td button", "Its key is <b>scan</b>.png")
		require.Empty(t, changes)

		p.save()
		require.Contains(t, next(t), "/remove")
		p.visit("#/calls/shop.Note/Read?key="+url.PathEscape("a\xff"), "shop.Note.Read")
		p.click("form .primary", "<b>failed</b>")
		require.Contains(t, next(t), `"key":"a\udcff"`)
	})
}
