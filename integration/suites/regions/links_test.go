package regions

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
)

const otherSecret = "fedcba9876543210fedcba9876543210"

func secrets(all ...string) func(*silo.Config) {
	return func(c *silo.Config) { c.Region.Secrets = all }
}

func TestTheSecretChangesWithoutAStop(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		var total int64
		for _, step := range [][]string{{secret, otherSecret}, {otherSecret}} {
			for _, r := range []*region{eu, us} {
				require.NoError(t, r.restart(0, secrets(step...)))
				require.NoError(t, Total.On(eu.silos[0]).Add(w.ctx, 1))
				require.NoError(t, Total.On(us.silos[0]).Add(w.ctx, 1))
				total += 2
				w.awaitTotal(total, eu, us)
			}
		}

		w.locked(func() { require.Zero(t, w.refusals) })
	})
}

func TestAStrangerGetsAndGivesNothing(t *testing.T) {
	for name, change := range map[string]func(*silo.Config){
		"another secret":  secrets(otherSecret),
		"another cluster": func(*silo.Config) {},
		"another name":    func(c *silo.Config) { c.Region.Name = "asia" },
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 1)
				if name == "another cluster" {
					first := w.start("us", 1)
					require.NoError(t, Tags.On(first).Add(w.ctx, "first"))
					w.eventually("eu knows the first", func() bool { return must(Tags.On(eu).Contains(w.ctx, "first")) })
					first.destroy()
				}

				w.cut("eu", "us") // a new region that is refused would not serve
				w.cut("us", "us") // under another name, it finds itself at this address
				stranger := w.start("us", 1, change)
				w.awaitTotal(0, eu, stranger)
				w.heal()
				eu.comment("eu", 1)
				stranger.comment("stranger", 2)
				time.Sleep(20 * time.Second)
				require.Equal(t, []int{1, 2}, []int{eu.wines(), stranger.wines()})
			})
		})
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// The test is a proxy that has no secret.
func TestAProxyCanNeitherReadNorWrite(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		type recorded struct{ header, body string }
		var last atomic.Pointer[recorded]
		var replay atomic.Pointer[httptest.ResponseRecorder]
		eu := w.start("eu", 1)

		us := w.start("us", 1, func(c *silo.Config) {
			c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				last.Store(&recorded{r.Header.Get("Martinelli-Region"), string(must(io.ReadAll(must(r.GetBody()))))})
				if old := replay.Load(); old != nil {
					return &http.Response{StatusCode: http.StatusOK, Header: old.Header(), Body: io.NopCloser(strings.NewReader(old.Body.String()))}, nil
				}
				return nil, io.ErrClosedPipe
			})
		})

		require.NoError(t, Tags.On(eu).Add(w.ctx, "confidential"))
		w.eventually("us has asked", func() bool { return last.Load() != nil })
		seen := *last.Load()

		ask := func(header string, body io.Reader) *httptest.ResponseRecorder {
			ctx, cancel := context.WithTimeout(w.ctx, time.Second)
			defer cancel()

			request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", body)
			answer := httptest.NewRecorder()
			request.Header.Set("Martinelli-Region", header)
			eu.silos[0].RegionHandler().ServeHTTP(answer, request)

			return answer
		}

		require.NotContains(t, seen.header+seen.body, secret)
		for _, header := range []string{"", strings.Replace(seen.header, "from=us", "from=eu", 1), seen.header + strings.Repeat("&", 1<<10)} {
			require.Equal(t, http.StatusForbidden, ask(header, iotest.ErrReader(io.ErrNoProgress)).Code, "the body is not read")
		}

		require.Equal(t, http.StatusBadRequest, ask(seen.header, strings.NewReader(seen.body+"x")).Code)

		second := make(chan int, 1)
		time.AfterFunc(time.Second/2, func() { second <- ask(seen.header, strings.NewReader(seen.body)).Code })
		answer := ask(seen.header, strings.NewReader(seen.body))
		require.Equal(t, []int{http.StatusOK, http.StatusConflict}, []int{answer.Code, <-second})
		require.Greater(t, answer.Body.Len(), 100)
		require.NotContains(t, answer.Body.String(), "confidential")

		w.awaitTotal(0, us)
		replay.Store(answer)
		time.Sleep(10 * time.Second)
		require.Empty(t, sorted(Tags.On(us).All(w.ctx)), "the answer to one request is none to another")

		us.destroy()
		w.time.Advance(16 * time.Minute)
		require.Contains(t, ask(seen.header, strings.NewReader(seen.body)).Body.String(), "clocks")
	})
}

// Each region is behind a reverse proxy that ends TLS. Time is real. The servers' own timeouts are shorter than a stream.
func TestBehindReverseProxies(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	names := []string{"eu", "us"}
	addresses := map[string]string{}
	var servers, proxies []*httptest.Server
	var muxes []*http.ServeMux
	for i, name := range names {
		mux := http.NewServeMux()
		server := httptest.NewUnstartedServer(mux)
		server.Config.ReadTimeout = time.Second / 2
		server.Config.WriteTimeout = time.Second / 2
		server.Start()
		defer server.Close()

		reverse := httputil.NewSingleHostReverseProxy(must(url.Parse(server.URL)))
		reverse.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		proxy := httptest.NewUnstartedServer(reverse)
		proxy.EnableHTTP2 = i == 0
		proxy.StartTLS()
		defer proxy.Close()

		muxes = append(muxes, mux)
		servers = append(servers, server)
		proxies = append(proxies, proxy)
		addresses[name] = proxy.URL + "/region"
	}

	var silos []*silo.Silo
	for i, name := range names {
		region := &silo.Region{Name: name, Addresses: addresses, Secrets: []string{secret}, Transport: proxies[1-i].Client().Transport}
		s := must(silo.Start(ctx, silo.Config{Grains: Grains(), Region: region, Logger: slog.New(slog.DiscardHandler)}))
		defer func() { require.NoError(t, s.Stop(ctx)) }()
		muxes[i].Handle("POST /region", s.RegionHandler())
		silos = append(silos, s)
	}

	var session variable.Session
	for i := range 6 {
		inSession := variable.WithSession(ctx, &session)
		require.EqualValues(t, i, must(Total.On(silos[i%2]).Value(inSession)))
		require.NoError(t, Total.On(silos[i%2]).Add(inSession, 1))
	}

	answer := must(proxies[0].Client().Post(addresses["eu"], "text/plain", strings.NewReader("hello")))
	require.NoError(t, answer.Body.Close())
	require.Equal(t, http.StatusForbidden, answer.StatusCode)
	require.NoError(t, servers[0].Config.Shutdown(ctx), "a stream does not hold up its server")
}
