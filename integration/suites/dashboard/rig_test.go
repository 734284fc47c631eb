package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

var everything = silo.Live{Loopback: true, Values: true, Requests: true, Changes: true}

// rig is a cluster in memory. It calls through its first silo, whose dashboard it opens.
type rig struct {
	*silo.Silo
	t       *testing.T
	ctx     context.Context
	network *silo.Network
	silos   []*silo.Silo
	page    http.Handler

	mu  sync.Mutex
	log bytes.Buffer
}

func (r *rig) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(b)
}

func (r *rig) logged() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.String()
}

// onThreeSilos runs a test under simulated time, with all settings on.
func onThreeSilos(t *testing.T, test func(*testing.T, *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, start(t, 3, func(int, *silo.Config) {})) })
}

func start(t *testing.T, silos int, change func(i int, c *silo.Config)) *rig {
	r := &rig{t: t, ctx: t.Context(), network: silo.NewNetwork(), silos: make([]*silo.Silo, silos)}
	var addrs []string
	for i := range silos {
		addrs = append(addrs, fmt.Sprintf("silo-%d:7000", i))
	}

	errs := make([]error, silos)
	stored := silo.FilesIn(t.TempDir())
	var starts sync.WaitGroup
	for i := range silos {
		c := silo.Config{
			Grains: Grains(), Rules: Rules(), Advertise: addrs[i], Join: strings.Join(addrs, ","), Network: r.network, Memory: silo.NewMemory(),
			Logger: slog.New(slog.NewTextHandler(r, nil)), Live: everything, Files: stored,
		}

		change(i, &c)
		starts.Go(func() { r.silos[i], errs[i] = silo.Start(r.ctx, c) })
	}

	starts.Wait()
	require.Equal(t, make([]error, silos), errs)

	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()

		var stops sync.WaitGroup
		for _, s := range r.silos {
			stops.Go(func() { _ = s.Stop(ctx) }) // The last ones have nobody to hand over to.
		}

		stops.Wait()
	})

	r.Silo, r.page = r.silos[0], r.silos[0].Handler()
	if silos > 1 {
		time.Sleep(5 * time.Second) // Slots and replicas spread.
	}

	return r
}

// send makes a request as the dashboard's page does. It is a POST if it has a body.
func (r *rig) send(path, body string, change ...func(*http.Request)) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	q := httptest.NewRequest("GET", "http://localhost/live/api/"+path, strings.NewReader(body))
	q.RemoteAddr = "127.0.0.1:50000"

	if body != "" {
		q.Method = "POST"
	}

	for _, f := range change {
		f(q)
	}

	r.page.ServeHTTP(w, q)
	return w
}

// expect returns the body of a response that must have a status.
func (r *rig) expect(status int, path, body string) string {
	r.t.Helper()
	w := r.send(path, body)
	require.Equal(r.t, status, w.Code, "%s %s: %s", path, body, w.Body)
	return w.Body.String()
}

func (r *rig) post(path, body string) string {
	r.t.Helper()
	return r.expect(http.StatusOK, path, body)
}

func (r *rig) text(path string) string {
	r.t.Helper()
	return r.expect(http.StatusOK, path, "")
}

func get[T any](r *rig, path string) (answer T) {
	r.t.Helper()
	require.NoError(r.t, json.Unmarshal([]byte(r.text(path)), &answer))
	return answer
}

// apiOf returns a silo's API, for which the header Authorization is the principal.
func apiOf(s *silo.Silo) func(principal, path, body string) *httptest.ResponseRecorder {
	api := s.API(func(r *http.Request) (string, error) { return r.Header.Get("Authorization"), nil }, silo.APIConfig{Serve: []string{"*"}})
	return func(principal, path, body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		q := httptest.NewRequest("POST", path, strings.NewReader(body))
		q.Header.Set("Authorization", principal)
		api.ServeHTTP(w, q)
		return w
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
