package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type entry = flow.Entry[string, string]

var (
	Shelves = variable.By[string](variable.Set[string]("shelves"))
	Wines   = flow.Map("wines", flow.Each(Shelves), func(e entry) string {
		if e.Value == "corked" {
			panic("it is corked")
		}
		return e.Value
	})
	Sorted = flow.OrderBy("sorted", Wines, func(string) string { return "all" }, strings.Compare)

	errNotHeld = errors.New("not held")
)

const every = time.Minute

func kindList(fingerprint uint64) []wire.Kind {
	text := wire.StringCodec[string]()
	return []wire.Kind{variable.SetKindBy(Shelves, text), wire.NewNode(Wines, text, fingerprint), wire.NewNode(Sorted, flow.EntryCodec(text, text), 1)}
}

func kinds(fingerprint uint64) map[string]wire.Kind {
	all := map[string]wire.Kind{}
	for _, k := range kindList(fingerprint) {
		all[k.Name()] = k
	}
	return all
}

// world is real silos, each with the part that serves views, in a time that passes at once.
type world struct {
	*testing.T
	cluster *graintest.Cluster
	parts   []*gateway.Views
	hookErr atomic.Pointer[error] // of the hook
}

func inWorld(t *testing.T, silos int, test func(w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, cluster: graintest.Start(t, silos, kindList(1))}
		w.answer(nil)

		for i := range silos {
			w.parts = append(w.parts, gateway.NewViews(wire.Of(w.cluster.Silo(i)), kinds(1)))
			t.Cleanup(w.parts[i].Close)
		}

		test(w)
	})
}

func (w *world) answer(err error) { w.hookErr.Store(&err) }

// pass lets time pass in the bubble.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// change changes the shelf, and waits until that has arrived everywhere.
func (w *world) change(add, remove []string) {
	w.Helper()
	require.NoError(w, Shelves.At(w.cluster.Silo(0), "shelf").Change(w.Context(), add, remove))
	pass(2 * time.Second)
}

// stock adds many wines, on shelves of their own.
func (w *world) stock(all []string) {
	w.Helper()
	for some := range slices.Chunk(all, 5000) {
		require.NoError(w, Shelves.At(w.cluster.Silo(0), some[0]).Add(w.Context(), some...))
	}
	pass(2 * time.Second)
}

// wines returns names whose encodings have 24 bytes.
func wines(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprintf("wine-%017d", i))
	}
	return all
}

// dial returns the subscriber's side of a new session with a silo.
func (w *world) dial(silo int, wrap func(session.Conn) session.Conn) *session.Session {
	near, far := session.Pipe()
	if wrap != nil {
		near = wrap(near)
	}

	config := session.Config{Silence: time.Hour}
	ours := session.New(near, config)
	theirs := session.New(far, config)
	w.parts[silo].Attach(&gateway.Guest{
		Principal: "alice", Session: theirs, Every: every,
		AuthorizeRead: func(context.Context, wire.Reading) error { return *w.hookErr.Load() },
	})

	ours.Start()
	theirs.Start()

	w.Cleanup(func() {
		ours.Close(nil)
		theirs.Close(nil)
		pass(2 * time.Second)
	})

	return ours
}

type write struct {
	key   string
	value []byte
}

// device is copies with a store that remembers each write.
type device struct {
	wire.Engine
	w       *world
	copies  *mirror.Copies
	session *session.Session
	changes atomic.Int64
	ahead   atomic.Int64 // its clock, in nanoseconds

	mu     sync.Mutex
	writes []write
}

const keep = 24 * time.Hour

func records(writes []write) map[string][]byte {
	all := map[string][]byte{}
	for _, w := range writes {
		all[w.key] = w.value
		if w.value == nil {
			delete(all, w.key)
		}
	}

	return all
}

// device starts one whose store has seen these writes.
func (w *world) device(fingerprint uint64, writes []write) *device {
	d := &device{w: w, writes: slices.Clone(writes)}
	d.copies = mirror.New(mirror.Config{
		Kinds: kinds(fingerprint), Keep: keep, NotHeld: errNotHeld,
		Now:     func() time.Time { return time.Now().Add(time.Duration(d.ahead.Load())) },
		Changed: func(string) { d.changes.Add(1) },
		Contact: func(context.Context) error { return session.ErrOffline },
		Save: func(key string, value []byte) {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.writes = append(d.writes, write{key, value})
		},
	})
	w.Cleanup(d.copies.Close)

	stored := records(writes)
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		require.NoError(w, d.copies.Load(key, stored[key]))
	}

	return d
}

func (d *device) saved() []write {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.writes)
}

func (d *device) connect(silo int) *device {
	d.session = d.w.dial(silo, nil)
	d.copies.Attach(d.session)
	pass(2 * time.Second)
	return d
}

func (d *device) disconnect() {
	d.session.Close(nil)
	synctest.Wait()
}

func (d *device) Follow(ctx context.Context, node string) (wire.Followed, error) {
	return d.copies.Follow(ctx, node)
}

func (d *device) Hosted(name string) (wire.Kind, bool) {
	k, ok := kinds(1)[name]
	return k, ok
}

func (d *device) view() *dataflow.View[string] { return dataflow.On(wire.NewPlace(d), Wines) }

func (d *device) read() ([]string, error) {
	ctx, cancel := context.WithTimeout(d.w.Context(), 20*time.Second)
	defer cancel()
	all, err := d.view().All(ctx)
	return slices.Sorted(all), err
}

func (d *device) shows(want ...string) {
	d.w.Helper()
	got, err := d.read()
	require.NoError(d.w, err)
	require.True(d.w, slices.Equal(slices.Sorted(slices.Values(want)), got), "%d elements, not %d: %q", len(got), len(want), got[:min(len(got), 10)])
}

func (d *device) fails(want error) {
	d.w.Helper()
	_, err := d.read()
	require.ErrorIs(d.w, err, want)
}

// watch collects the changes of the view.
type watch struct {
	mu      sync.Mutex
	changes []dataflow.Change[string]
	err     error
}

func (d *device) watch() func() ([]dataflow.Change[string], error) {
	w := &watch{}
	go func() {
		for c, err := range d.view().Watch(d.w.Context()) {
			w.mu.Lock()
			w.err = err
			if err == nil {
				w.changes = append(w.changes, c)
			}
			w.mu.Unlock()
		}
	}()

	pass(time.Second)
	return func() ([]dataflow.Change[string], error) {
		synctest.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.changes, w.err
	}
}
