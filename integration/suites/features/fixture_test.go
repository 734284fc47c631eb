package features

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const silos = 3

// world is a cluster of three silos under simulated time.
type world struct {
	*graintest.Cluster
	t     *testing.T
	ctx   context.Context
	notes *Notes
}

func run(t *testing.T, config graintest.Config, test func(t *testing.T, w *world)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		notes := new(Notes)
		config.Silos = silos
		config.Grains = Grains(notes)

		test(t, &world{Cluster: graintest.StartWith(t, config), t: t, ctx: t.Context(), notes: notes})
	})
}

// callers returns the client and all silos. One of them has any given grain, so its calls are local.
func (w *world) callers() []grains.Caller {
	return []grains.Caller{w, w.Silo(0), w.Silo(1), w.Silo(2)}
}

// crashAll ends every activation without its hooks, one silo after the other.
func (w *world) crashAll() {
	for i := range silos {
		w.Kill(i)
		w.Restart(i)
		w.Settle()
	}
}

func (w *world) data() *cluster.Data {
	data, err := w.Operator().Data(w.ctx)
	require.NoError(w.t, err)

	return data
}

// record returns a state as siloctl get shows it.
func (w *world) record(kind, key, state string) cluster.Record {
	for r, err := range w.data().Get(w.ctx, kind, key) {
		require.NoError(w.t, err)
		require.Empty(w.t, r.Problem)

		if r.State == state {
			return r
		}
	}

	require.FailNow(w.t, "no such state", "%s of %s/%s", state, kind, key)
	return cluster.Record{}
}

// put stores a record under another key, as siloctl import does.
func (w *world) put(r cluster.Record, key string) error {
	r.Key = key
	_, err := w.data().Put(w.ctx, r, cluster.PutOptions{Overwrite: true})

	return err
}

// post calls a method through the JSON API of a silo, in memory.
func (w *world) post(i int, path, body string) *httptest.ResponseRecorder {
	api := w.Silo(i).API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"*"}})

	request := httptest.NewRequestWithContext(w.ctx, http.MethodPost, "/grains/"+path, strings.NewReader(body))
	request.Header.Set("Content-Type", "application/json")

	response := httptest.NewRecorder()
	api.ServeHTTP(response, request)

	return response
}

// must returns the result of a call that has to succeed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}

	return result
}
