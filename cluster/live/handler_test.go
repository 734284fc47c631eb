package live_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/samples/browser"
)

func TestWhoSeesThePage(t *testing.T) {
	t.Parallel()

	const here, site = "127.0.0.1:5000", "Sec-Fetch-Site: cross-site"
	ask := func(g live.Guard, from, host, path string, headers ...string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequest("GET", path, nil)
		r.RemoteAddr = from
		r.Host = host

		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			r.Header.Set(name, value)
		}

		live.HandlerWith(g, func() *live.Snapshot { return &live.Snapshot{} }, notes{}).ServeHTTP(w, r)
		return w
	}

	for _, c := range []struct {
		from, host string
		headers    []string
		refusal    string
	}{
		{here, "localhost:8080", nil, ""},
		{here, "127.0.0.1", []string{"Sec-Fetch-Site: same-origin"}, ""},
		{"[::1]:5000", "[::1]:8080", nil, ""},
		{"[::1]:5000", "[::1]", nil, ""},
		{here, "localhost", []string{site, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document"}, ""},
		{"192.0.2.1:5000", "localhost", nil, "from another machine"},
		{"", "localhost", nil, "from another machine"},
		{here, "rebound.example:8080", nil, "names another host"},
		{here, "localhost.example", nil, "names another host"},
		{here, "127.0.0.1.example", nil, "names another host"},
		{here, "", nil, "names another host"},
		{here, "localhost", []string{"X-Forwarded-For: 192.0.2.1"}, "a proxy"},
		{here, "localhost", []string{"Forwarded: for=192.0.2.1"}, "a proxy"},
		{here, "localhost", []string{site, "Sec-Fetch-Mode: no-cors"}, "another site"},
		{here, "localhost", []string{site, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: iframe"}, "another site"},
	} {
		for _, path := range []string{"/live/", "/live/state.json", "/live/app.js", "/live/values.json"} {
			w := ask(live.Guard{Loopback: true}, c.from, c.host, path, c.headers...)
			require.Equal(t, c.refusal == "", w.Code == http.StatusOK, "%s %+v: %s", path, c, w.Body)
			require.Contains(t, w.Body.String(), c.refusal)
			require.Contains(t, w.Header().Get("Content-Security-Policy"), "default-src 'none'")
		}
	}

	require.Equal(t, http.StatusForbidden, ask(live.Guard{}, here, "localhost", "/live/").Code)
	for _, path := range []string{"/live/nothing.js", "/live/..%2Fguard.go", "/live/page/app.js"} {
		require.Equal(t, http.StatusNotFound, ask(live.Guard{Loopback: true}, here, "localhost", path).Code, path)
	}
}

// SCREENSHOTS=DIR keeps pictures of the page.
func TestFiftySilosInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), time.Minute)
	defer cancel()

	m := newModel(50)
	m.began = m.began.Add(-time.Minute)

	for i := range m.members {
		m.members[i].Addr = fmt.Sprintf("shop-%d.shop.default.svc:7000", i)
	}

	m.lost[[2]int{17, 31}], m.older[8], m.hung[23], m.members[23].State = true, true, true, "dead"
	m.change = func(i int, f *live.Figures) {
		f.Outputs = []live.Output{{Name: "shop.likes", Lag: 0.2 + 9*float64(i/49), Elements: f.Calls}}
	}
	server := httptest.NewServer(http.StripPrefix("/admin", live.Handler(live.Guard{Loopback: true}, live.NewWatcher(ctx, m).Look)))
	defer server.Close()

	p, err := browser.New(t).Open(ctx, server.URL+"/admin/live")
	require.NoError(t, err)

	for name, size := range map[string][2]int{"fifty": {1400, 1080}, "fifty-narrow": {420, 1500}} {
		require.NoError(t, p.Call(ctx, "Emulation.setDeviceMetricsOverride", map[string]any{
			"width":             size[0],
			"height":            size[1],
			"deviceScaleFactor": 1,
			"mobile":            false,
		}, nil))

		require.NoError(t, p.Wait(ctx,
			`verdict.textContent == "3 problems" && document.querySelectorAll("#graph circle").length == 50 && /4,[78]\d\d/.test(totals.innerText)`))
		require.NoError(t,
			p.Wait(ctx,
				`document.documentElement.scrollWidth <= innerWidth && graph.getBBox().width > 0.6 * graph.clientWidth && graph.getBBox().width <= graph.clientWidth`))
		if dir := os.Getenv("SCREENSHOTS"); dir != "" {
			png, err := p.Screenshot(ctx)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600))
		}

		if name == "fifty" {
			var overlaps int
			require.NoError(t, p.Eval(ctx, `[...document.querySelectorAll("#graph circle")].map(c => c.getBoundingClientRect())
				.flatMap((a, i, all) => all.slice(0, i).filter(b => Math.hypot(a.x - b.x, a.y - b.y) < (a.width + b.width) / 2)).length`, &overlaps))
			require.Zero(t, overlaps, "silos hide each other")
		}
	}

	require.Empty(t, p.Errors())
}
