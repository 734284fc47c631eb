package sagas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// world executes each key once, and refuses a request that comes after its compensation.
type world struct {
	mu      sync.Mutex
	keys    map[string]bool
	effects map[string][]string // by run
	asked   map[string][]time.Time
	// then is called after each effect, and its error is the answer.
	then func(ctx context.Context, run, what string) error
}

func newWorld() *world {
	return &world{keys: map[string]bool{}, effects: map[string][]string{}, asked: map[string][]time.Time{}}
}

var errLost = errors.New("the answer was lost")

func (w *world) Serve(ctx context.Context, r Request) error {
	w.mu.Lock()
	if !w.keys[r.Key] {
		w.effects[r.Run] = append(w.effects[r.Run], r.What)
	}
	w.keys[r.Key], w.keys[r.StepKey] = true, true
	w.mu.Unlock()

	return w.after(ctx, r.Run, r.What)
}

func (w *world) Noted(ctx context.Context, run, what string) { _ = w.after(ctx, run, what) }

func (w *world) after(ctx context.Context, run, what string) error {
	w.mu.Lock()
	w.asked[run+" "+what] = append(w.asked[run+" "+what], time.Now())
	then := w.then
	w.mu.Unlock()

	if then == nil {
		return nil
	}

	return then(ctx, run, what)
}

func (w *world) answer(then func(ctx context.Context, run, what string) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.then = then
}

// loses loses the answers to those requests, and gives all others.
func (w *world) loses(these ...string) {
	w.answer(func(_ context.Context, _, what string) error {
		if slices.Contains(these, what) {
			return errLost
		}
		return nil
	})
}

func (w *world) of(run string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.effects[run])
}

// pauses returns the times between the tries of a function, in whole seconds.
func (w *world) pauses(run, what string) (all []int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	at := w.asked[run+" "+what]
	for i := 1; i < len(at); i++ {
		all = append(all, int(at[i].Sub(at[i-1]).Round(time.Second)/time.Second))
	}

	return all
}

// bench is a cluster and its world.
type bench struct {
	*graintest.Cluster
	*world
	t     *testing.T
	kinds []grains.Kind
}

// with runs a test in simulated time, on silos that have the package's grains and more sagas.
func with(t *testing.T, silos int, sagas []txn.SagaOf[Trip], test func(t *testing.T, b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{world: newWorld(), t: t}
		b.kinds = b.build(sagas...)
		b.Cluster = graintest.Start(t, silos, b.kinds)
		test(t, b)
	})
}

func (b *bench) build(sagas ...txn.SagaOf[Trip]) []grains.Kind {
	kinds := Grains(b.world)
	for _, s := range sagas {
		kinds = append(kinds, txn.SagaKinds(s, codecTrip, errorTable, Approved.Codec(codecString))...)
	}
	return kinds
}

// upgrade replaces a silo by one whose sagas have the same names and other declarations.
func (b *bench) upgrade(silo int, sagas ...txn.SagaOf[Trip]) {
	require.NoError(b.t, b.Stop(b.t.Context(), silo))
	copy(b.kinds, b.build(sagas...)) // a silo reads the list when it starts
	b.Restart(silo)
	b.Settle()
}

// holder returns the silo that has a grain.
func (b *bench) holder(kind, key string) int {
	m, ok := b.View().Owner(wire.NewID(kind, key))
	require.True(b.t, ok)
	return b.number(m.Addr)
}

func (b *bench) number(addr string) (silo int) {
	_, err := fmt.Sscanf(addr, "silo-%d:", &silo)
	require.NoError(b.t, err)
	return silo
}

// idAt returns an id whose run and diary are on one silo.
func (b *bench) idAt(silo int, saga, prefix string) string {
	for n := 0; ; n++ {
		if id := fmt.Sprint(prefix, "-", n); b.holder(txn.SagaPrefix+saga, id) == silo && b.holder("sagas.Diary", id) == silo {
			return id
		}
	}
}

func (b *bench) start(s txn.SagaOf[Trip], id string, data Trip) txn.Run[Trip] {
	b.t.Helper()
	run := s.At(b, id)
	require.NoError(b.t, run.Start(b.t.Context(), data))
	return run
}

func (b *bench) wait(run txn.Run[Trip]) (Trip, error) {
	ctx, cancel := context.WithTimeout(b.t.Context(), 10*time.Minute)
	defer cancel()
	return run.Wait(ctx)
}

func (b *bench) completes(run txn.Run[Trip], made ...string) {
	b.t.Helper()
	data, err := b.wait(run)
	require.NoError(b.t, err)
	require.Equal(b.t, made, data.Made)
}

func (b *bench) fails(run txn.Run[Trip], step string, cause error, made ...string) {
	b.t.Helper()
	data, err := b.wait(run)
	var f *txn.Failure
	require.ErrorAs(b.t, err, &f)
	require.Equal(b.t, step, f.Step)

	if cause != nil {
		require.ErrorIs(b.t, err, cause)
	}

	require.Equal(b.t, made, data.Made)
}

// status returns the status of a run that has had a moment to go on.
func (b *bench) status(run txn.Run[Trip]) txn.Status {
	b.t.Helper()
	time.Sleep(100 * time.Millisecond)
	s, err := run.Status(b.t.Context())
	require.NoError(b.t, err)
	return s
}

func (b *bench) notes(id string) []string {
	b.t.Helper()
	notes, err := GetDiary(b, id).Notes(b.t.Context())
	require.NoError(b.t, err)
	return notes
}

// listed returns the ids in a list, which it reads in pages of two.
func (b *bench) listed(s txn.SagaOf[Trip], which txn.Selection) (ids []string) {
	b.t.Helper()
	time.Sleep(time.Second)

	for after := ""; ; {
		page, err := s.List(b.t.Context(), b, which, after, 2)
		require.NoError(b.t, err)

		for _, run := range page.Runs {
			ids = append(ids, run.ID)
		}

		after = page.Next
		if after == "" {
			require.Len(b.t, ids, page.Total)
			return ids
		}
	}
}

// outcome is what a run of Travel leaves behind.
type outcome struct{ made, notes, effects []string }

// outcomes by the step that fails.
var outcomes = map[string]outcome{
	"":     {[]string{"seat", "pay", "room", "mail", "confirm"}, []string{"seat", "room", "confirm"}, []string{"pay", "mail"}},
	"seat": {},
	"pay":  {[]string{"seat", "refund", "unseat"}, []string{"seat", "unseat"}, []string{"pay", "refund"}},
	"room": {[]string{"seat", "pay", "refund", "unseat"}, []string{"seat", "unseat"}, []string{"pay", "refund"}},
	"mail": {
		[]string{"seat", "pay", "room", "unmail", "unroom", "refund", "unseat"},
		[]string{"seat", "room", "unroom", "unseat"},
		[]string{"pay", "mail", "unmail", "refund"},
	},
	"confirm": {
		[]string{"seat", "pay", "room", "mail", "unmail", "unroom", "refund", "unseat"},
		[]string{"seat", "room", "unroom", "unseat"},
		[]string{"pay", "mail", "unmail", "refund"},
	},
}

// ended checks a run of Travel, without waiting for it.
func (b *bench) ended(id, fails string) {
	b.t.Helper()
	run := Travel.At(b, id)
	want := outcomes[fails]
	require.Equal(b.t, want.notes, b.notes(id), id) // first: a call of the run would activate it
	require.Equal(b.t, want.effects, b.of(id), id)

	switch fails {
	case "":
		b.completes(run, want.made...)
	case "pay", "mail":
		b.fails(run, fails, ErrDeclined, want.made...)
	default:
		b.fails(run, fails, ErrSoldOut, want.made...)
	}
}
