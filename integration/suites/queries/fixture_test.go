package queries

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
)

type entry = flow.Entry[string, Item]

// must is the value of a call that has to succeed.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// settle lets replicas, views and watches follow the writes. A silo combines the changes of a view for 200 ms.
func settle() {
	time.Sleep(250 * time.Millisecond)
	synctest.Wait()
}

func device(c *graintest.Cluster) *graintest.Device {
	return c.DeviceWith("ann", edge.Config{Grains: Shared()})
}

// watched is what a watch in Go has yielded.
type watched[E any] struct {
	mu    sync.Mutex
	pages []query.Page[E]
	err   error
}

func watch[E any](ctx context.Context, s *query.Source[E], q query.Query[E]) *watched[E] {
	w := new(watched[E])
	go s.Watch(ctx, q)(func(page query.Page[E], err error) bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pages = append(w.pages, page)
		w.err = err
		return true
	})

	return w
}

func (w *watched[E]) last(t *testing.T) query.Page[E] {
	w.mu.Lock()
	defer w.mu.Unlock()
	require.NoError(t, w.err)
	require.NotEmpty(t, w.pages)
	return w.pages[len(w.pages)-1]
}

// api is the handler of a silo.
type api struct{ http.Handler }

func ann(*http.Request) (string, error) { return "ann", nil }

func apiOf(c *graintest.Cluster, i int) api {
	return api{c.Silo(i).API(ann, silo.APIConfig{Serve: []string{"*"}})}
}

func (a api) ask(method, path, body string) (status int, answer string) {
	w := httptest.NewRecorder()
	a.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w.Code, strings.TrimSpace(w.Body.String())
}

func (a api) ok(t *testing.T, method, path, body string) string {
	status, answer := a.ask(method, path, body)
	require.Equal(t, http.StatusOK, status, answer)
	return answer
}

// events is a ResponseWriter that keeps the data of server-sent events.
type events struct {
	*httptest.ResponseRecorder
	mu   sync.Mutex
	data []string
}

func (a api) watch(ctx context.Context, path, body string) *events {
	r := httptest.NewRequestWithContext(ctx, "POST", path, strings.NewReader(body))
	e := &events{ResponseRecorder: httptest.NewRecorder()}
	r.Header.Set("Accept", "text/event-stream")
	go a.ServeHTTP(e, r)
	return e
}

func (e *events) Write(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if _, data, isEvent := strings.Cut(string(b), "data: "); isEvent {
		e.data = append(e.data, strings.TrimSpace(data))
	}

	return len(b), nil
}

func (e *events) all() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.data
}

func (e *events) last() string {
	all := append([]string{"no event"}, e.all()...)
	return all[len(all)-1]
}

// checkPages compares all pages of a query.
func checkPages[E any](t *testing.T, want []E, about string, size int, read func(after string) query.Page[E]) {
	for rest, after := want, ""; ; rest = rest[size:] {
		page := read(after)
		checkPage(t, page, rest, len(want), about, size)
		after = page.Next
		if after == "" {
			return
		}
	}
}

func checkPage[E any](t *testing.T, page query.Page[E], rest []E, total int, about string, size int) {
	require.Equal(t, rest[:min(size, len(rest))], page.Items, about)
	require.Equal(t, total, page.Total, about)
	require.Equal(t, len(rest) > size, page.Next != "", about)
}
