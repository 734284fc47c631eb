// Package routers tests the handlers of a silo behind routers and proxies. It is a module of its own, so that nobody who
// uses Martinelli gets those.
package routers

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chiware "github.com/go-chi/chi/v5/middleware"
	"github.com/labstack/echo/v4"
	echoware "github.com/labstack/echo/v4/middleware"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// A front serves edges at /edge, and monitor below /ops, with the middleware that its users are likely to have.
type front func(t *testing.T, edges, monitor http.Handler) http.Handler

func byGin(_ *testing.T, edges, monitor http.Handler) http.Handler {
	gin.SetMode(gin.ReleaseMode)
	r := gin.New()
	r.Use(gin.LoggerWithWriter(io.Discard), gin.Recovery())
	r.GET("/edge", gin.WrapH(edges))
	r.GET("/ops/*path", gin.WrapH(http.StripPrefix("/ops", monitor)))

	return r
}

func byEcho(_ *testing.T, edges, monitor http.Handler) http.Handler {
	e := echo.New()
	e.Use(echoware.Recover(), echoware.RequestID(), echoware.Secure(), echoware.Gzip(), echoware.ContextTimeout(time.Minute))
	e.GET("/edge", echo.WrapHandler(edges))
	e.GET("/ops/*", echo.WrapHandler(http.StripPrefix("/ops", monitor)))
	return e
}

func byChi(_ *testing.T, edges, monitor http.Handler) http.Handler {
	r := chi.NewRouter()
	logger := chiware.RequestLogger(&chiware.DefaultLogFormatter{Logger: log.New(io.Discard, "", 0)})
	r.Use(logger, chiware.Recoverer, chiware.Compress(5), chiware.Timeout(time.Minute))
	r.Handle("/edge", edges)
	r.Mount("/ops", http.StripPrefix("/ops", monitor))

	return r
}

func byMux(_ *testing.T, edges, monitor http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/edge", edges)
	mux.Handle("/ops/", http.StripPrefix("/ops", monitor))
	return mux
}

// proxied puts a reverse proxy before Gin. Change may change what it passes on.
func proxied(change func(*httputil.ProxyRequest)) front {
	return func(t *testing.T, edges, monitor http.Handler) http.Handler {
		behind := httptest.NewServer(byGin(t, edges, monitor))
		t.Cleanup(behind.Close)
		to, err := url.Parse(behind.URL)
		require.NoError(t, err)

		return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.SetXForwarded()
			r.Out.Host = r.In.Host
			change(r)
		}}
	}
}

var quiet = slog.New(slog.DiscardHandler)

func start(t *testing.T) *silo.Silo {
	s, err := silo.Start(t.Context(), silo.Config{
		Grains: bank.Grains(), Logger: quiet, Live: silo.Live{Loopback: true},
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Principal != "ada" {
				return errors.New("only ada may")
			}
			return nil
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Stop(context.Background())) })

	return s
}

// serve serves a silo's handlers by HTTPS. The principal is the token.
func serve(t *testing.T, s *silo.Silo, by front) *httptest.Server {
	who := func(r *http.Request) (string, error) {
		return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
	}
	server := httptest.NewTLSServer(by(t, s.Edges(who), s.Handler()))
	t.Cleanup(server.Close)

	return server
}

// page makes requests as a page of an origin does.
type page struct {
	http.RoundTripper
	origin string
}

func (p page) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Origin", p.origin)
	return p.RoundTripper.RoundTrip(r)
}

func connect(t *testing.T, to *httptest.Server, origin string, within time.Duration) (*cluster.Client, error) {
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()

	return cluster.Connect(ctx, cluster.Config{
		Silos: "wss" + strings.TrimPrefix(to.URL, "https") + "/edge", Grains: bank.Shared(), Logger: quiet,
		HTTPClient: &http.Client{Transport: page{to.Client().Transport, origin}}, Token: func(context.Context) (string, error) { return "ada", nil },
	})
}

func TestHandlersWorkBehind(t *testing.T) {
	t.Parallel()
	s := start(t)
	for name, by := range map[string]front{"ServeMux": byMux, "Gin": byGin, "Echo": byEcho, "chi": byChi, "proxy": proxied(func(*httputil.ProxyRequest) {})} {
		t.Run(name, func(t *testing.T) {
			server := serve(t, s, by)
			c, err := connect(t, server, server.URL, 30*time.Second)
			require.NoError(t, err)
			defer c.Close()

			journal := bank.Journal.At(c, bank.AccountID(name))
			long := strings.Repeat("many frames ", 10_000)
			require.NoError(t, journal.Add(t.Context(), long))
			has, err := journal.Contains(t.Context(), long)
			require.NoError(t, err)
			require.True(t, has)

			_, err = connect(t, server, "https://other.example", 30*time.Second)
			require.ErrorAs(t, err, new(*cluster.SessionRefused))

			type answer struct {
				status int
				has    string
			}

			answers := map[string]answer{
				"/ops/healthz": {200, "ok"}, "/ops/readyz": {200, "ok"}, "/ops/metrics": {200, "martinelli_ready 1"},
				"/ops/live": {200, "<html"}, "/ops/live/state.json": {200, s.Addr()}, "/edge": {426, "Upgrade"},
			}

			if name == "proxy" { // its requests may come from anywhere
				answers["/ops/live"], answers["/ops/live/state.json"] = answer{403, "a proxy"}, answer{403, "a proxy"}
			}

			for path, want := range answers {
				got, err := server.Client().Get(server.URL + path)
				require.NoError(t, err)
				text, err := io.ReadAll(got.Body)
				require.NoError(t, errors.Join(err, got.Body.Close()))
				require.Equal(t, want.status, got.StatusCode, path)
				require.Contains(t, string(text), want.has, path)
			}
		})
	}
}

func TestClientsSayWhatIsInTheWay(t *testing.T) {
	t.Parallel()
	s := start(t)
	for advice, by := range map[string]front{
		"pass on the headers Upgrade and Connection": proxied(func(r *httputil.ProxyRequest) { r.Out.Header.Del("Upgrade") }),
		"http.Hijacker": func(_ *testing.T, edges, _ http.Handler) http.Handler {
			return http.TimeoutHandler(edges, time.Minute, "")
		},
	} {
		t.Run(advice, func(t *testing.T) {
			t.Parallel()
			server := serve(t, s, by)
			_, err := connect(t, server, server.URL, 3*time.Second) // it tries until then
			require.ErrorContains(t, err, advice)
		})
	}
}
