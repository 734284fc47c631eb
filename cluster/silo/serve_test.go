package silo_test

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// fetched is the status and the text of an answer, or the error.
func fetched(client *http.Client, url string) string {
	answer, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()

	text, _ := io.ReadAll(answer.Body) // what is missing shows
	return answer.Status[:4] + string(text)
}

// unpooled leaves no connection open that a server would wait for.
var unpooled = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func awaitAnswer(t *testing.T, client *http.Client, url, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) { require.Contains(t, fetched(client, url), want) }, 30*time.Second, 5*time.Millisecond)
}

// startServer calls Serve until cancel. Wait returns its error.
func startServer(t *testing.T, c silo.Config, h silo.HTTP) (cancel func(), wait func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	c.Logger = slog.New(slog.DiscardHandler)
	ended := make(chan error, 1) // one: Serve returns once
	go func() { ended <- silo.Serve(ctx, c, h) }()
	return cancel, func() error { return <-ended }
}

func TestServeLetsRequestsEndBeforeTheSiloStops(t *testing.T) {
	t.Parallel()

	began, goOn := make(chan struct{}), make(chan struct{})
	h := silo.HTTP{Monitor: porttest.Addr(t), Addr: porttest.Addr(t), Routes: func(s *silo.Silo, mux *http.ServeMux) {
		mux.Handle("/edge", s.Edges(func(*http.Request) (string, error) { return "ada", nil }))
		mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
			close(began)
			<-goOn
			if err := bank.Sent.At(s, "a").Add(r.Context(), 1); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}}

	stop, wait := startServer(t, silo.Config{Grains: bank.Grains()}, h)
	awaitAnswer(t, unpooled, "http://"+h.Monitor+"/readyz", "200 ok")
	require.Contains(t, fetched(unpooled, "http://"+h.Monitor+"/metrics"), "martinelli_ready 1")
	require.Contains(t, fetched(unpooled, "http://"+h.Addr+"/metrics"), "404", "the internet may reach that address")

	device, err := cluster.Connect(within(t, 30*time.Second), cluster.Config{
		Silos:  "ws://" + h.Addr + "/edge",
		Grains: bank.Shared(),
		Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer device.Close()

	require.NoError(t, bank.Sent.At(device, "a").Add(t.Context(), 1))

	answered := make(chan string, 1) // one: it is sent once
	go func() { answered <- fetched(unpooled, "http://"+h.Addr+"/slow") }()
	<-began
	stop()
	awaitAnswer(t, unpooled, "http://"+h.Monitor+"/readyz", "503 the server is being stopped")
	require.Equal(t, "200 ok\n", fetched(unpooled, "http://"+h.Monitor+"/healthz"))

	close(goOn)
	require.Equal(t, "200 ", <-answered)
	require.NoError(t, wait())
	require.Contains(t, fetched(unpooled, "http://"+h.Monitor+"/healthz"), "refused")
}

func TestServeAnswersWhileTheSiloWaitsForOthers(t *testing.T) {
	t.Parallel()

	example := httptest.NewTLSServer(nil) // for its certificate
	defer example.Close()

	h := silo.HTTP{
		Monitor: porttest.Addr(t), Addr: porttest.Addr(t), TLS: &tls.Config{Certificates: example.TLS.Certificates},
		Routes: func(*silo.Silo, *http.ServeMux) { t.Error("the silo does not serve") },
	}

	stop, wait := startServer(t, silo.Config{Network: silo.NewNetwork(), Advertise: "a:1", Join: "file:" + t.TempDir() + "/silos", Expect: 3}, h)
	awaitAnswer(t, unpooled, "http://"+h.Monitor+"/readyz", "it yields 1: [a:1]")
	require.Equal(t, "200 ok\n", fetched(unpooled, "http://"+h.Monitor+"/healthz"))
	require.Equal(t, "503 the server is starting\n", fetched(example.Client(), "https://"+h.Addr))

	stop()
	require.NoError(t, wait())
}

func TestARequestWaitsForTheStart(t *testing.T) {
	t.Parallel()

	listens, sent := make(chan struct{}), make(chan struct{})
	h := silo.HTTP{Addr: porttest.Addr(t), StartWait: time.Hour, Routes: func(_ *silo.Silo, mux *http.ServeMux) {
		close(listens)
		<-sent
		mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	}}

	stop, wait := startServer(t, silo.Config{}, h)
	<-listens // On a busy machine, a request can also time out before that.
	impatient := &http.Client{Transport: unpooled.Transport, Timeout: 50 * time.Millisecond}
	awaitAnswer(t, impatient, "http://"+h.Addr, "Timeout")
	trace := &httptrace.ClientTrace{WroteHeaders: func() { close(sent) }}
	r, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), http.MethodGet, "http://"+h.Addr, nil)
	require.NoError(t, err)

	answer, err := unpooled.Do(r)
	require.NoError(t, err)
	require.NoError(t, answer.Body.Close())
	require.Equal(t, http.StatusOK, answer.StatusCode)

	stop()
	require.NoError(t, wait())
}

func TestServeSaysWhatItCannotServe(t *testing.T) {
	t.Parallel()

	serve := func(c silo.Config, h silo.HTTP) error {
		_, wait := startServer(t, c, h)
		return wait()
	}

	routes := func(*silo.Silo, *http.ServeMux) {}
	twice := porttest.Addr(t)
	require.ErrorContains(t, serve(silo.Config{}, silo.HTTP{Routes: routes}), "belong together")
	require.ErrorContains(t, serve(silo.Config{}, silo.HTTP{Monitor: twice, Addr: twice, Routes: routes}), "HTTP.Addr: listen")
	require.ErrorContains(t, serve(silo.Config{}, silo.HTTP{Addr: porttest.Addr(t), Routes: routes, TLS: &tls.Config{}}), "HTTP.Addr", "it has no certificate")
	require.ErrorAs(t, serve(silo.Config{Expect: -1}, silo.HTTP{}), new(*silo.ConfigError))
}
