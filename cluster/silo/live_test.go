package silo_test

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// askLocally is a request of a browser on the silo's machine.
func askLocally(h http.Handler, path string) (code int, text string) {
	w := httptest.NewRecorder()
	r := httptest.NewRequest("GET", "http://localhost"+path, nil)
	r.RemoteAddr = "127.0.0.1:50000"
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// Keys are shown only by a silo that is told to, and never in metrics. Clients cannot ask for the page's statistics.
func TestLivePageAndKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := silo.NewNetwork()
		var silos []*silo.Silo
		for _, c := range []silo.Config{
			{Advertise: "a:1"},
			{Advertise: "b:1", Live: silo.Live{Loopback: true}},
			{Advertise: "c:1", Live: silo.Live{Loopback: true, Keys: true}},
		} {
			c.Grains = bank.Grains()
			c.Join = "a:1"
			c.Network = network
			c.Logger = slog.New(slog.DiscardHandler)
			s, err := silo.Start(ctx, c)
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Stop(ctx)) }()

			silos = append(silos, s)
		}

		time.Sleep(5 * time.Second) // the slots move
		for i := range 300 {
			for _, key := range []bank.AccountID{"secret-1", "secret-2", "secret-3", "secret-4"} {
				_, err := bank.GetAccount(silos[i%3], key).Balance(ctx)
				require.NoError(t, err)
			}
		}

		code, text := askLocally(silos[0].Handler(), "/live/state.json")
		require.Equal(t, http.StatusNotFound, code)
		require.Contains(t, text, "set Config.Live")

		for i, keys := range map[int]bool{1: false, 2: true} {
			_, text := askLocally(silos[i].Handler(), "/live/state.json")
			var s live.Snapshot
			require.NoError(t, json.Unmarshal([]byte(text), &s), text)
			require.Len(t, s.Hot, 4)

			if keys {
				require.Contains(t, s.Hot[0].Key, "secret")
			} else {
				require.NotContains(t, text, "secret")
			}
		}

		metrics := ""
		for _, s := range silos {
			_, text := ask(s.Handler(), "GET", "/metrics")
			metrics += text
		}

		require.Regexp(t, `(?m)^martinelli_hottest_grain_calls_per_second\{kind="bank.Account"\} [1-9]`, metrics)
		require.Regexp(t, `(?m)^martinelli_received_messages_total\{from="b:1"\} [1-9]`, metrics)
		require.Regexp(t, `(?m)^martinelli_received_bytes_total\{from="b:1"\} [1-9]`, metrics)
		require.NotContains(t, metrics, "secret")

		client, err := actor.Start(actor.Config{Network: network.Messages, Addr: "client:1"})
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Stop(ctx)) }()

		_, err = client.Request(ctx, "c:1", link.ServiceReport, link.ReportRequest{Live: true, Keys: true}.Append(nil))
		require.ErrorContains(t, err, "only silos may ask this")
	})
}

func TestLivePageForOperators(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	ours, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	others, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	cert, key, err := ours.Issue("silo", actor.DefaultSiloName)
	require.NoError(t, err)

	config := silo.Config{
		Listen: porttest.Addr(t), TLS: silo.TLS{Cert: cert, Key: key, CA: ours.File}, Logger: slog.New(slog.DiscardHandler),
		Live: silo.Live{Operators: true},
	}

	_, err = silo.Start(ctx, config)
	require.ErrorContains(t, err, "Config.Operators names none")
	_, err = silo.Start(ctx, silo.Config{Live: silo.Live{Keys: true}})
	require.ErrorContains(t, err, "opens the page to nobody")

	config.Operators = []string{"ada"}
	s, err := silo.Start(ctx, config)
	require.NoError(t, err)

	server := httptest.NewUnstartedServer(s.Handler())
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	defer server.Close()

	get := func(by *certtest.Authority, name string) string {
		transport := server.Client().Transport.(*http.Transport).Clone()
		defer transport.CloseIdleConnections()

		if by != nil {
			cert, key, err := by.Issue(name)
			require.NoError(t, err)
			pair, err := tls.LoadX509KeyPair(cert, key)
			require.NoError(t, err)
			transport.TLSClientConfig.Certificates = []tls.Certificate{pair}
		}

		answer, err := (&http.Client{Transport: transport}).Get(server.URL + "/live/state.json")
		require.NoError(t, err)
		defer answer.Body.Close()

		body, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		return answer.Status + " " + string(body)
	}
	require.Regexp(t, `^200 .*"condition":"serving"`, get(ours, "ada"))
	require.Regexp(t, `^403 .*"bob" is not an administrator`, get(ours, "bob"))
	require.Regexp(t, `^403 .*not valid in this cluster`, get(others, "ada"))
	require.Regexp(t, `^403 .*no administrator's certificate`, get(nil, ""), "a loopback address does not suffice")

	require.NoError(t, s.Stop(ctx))
	require.Eventually(t, func() bool {
		return regexp.MustCompile(`^200 .*the silo has been stopped`).MatchString(get(ours, "ada"))
	}, 10*time.Second, 200*time.Millisecond)
}
