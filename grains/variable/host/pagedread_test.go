package host

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// reader is a client, whose requests a test looks at and changes.
type reader struct {
	wire.Engine
	*Client
	wires
	ask     func(r *request) // before a request is sent
	answers []int            // sizes of the answers
}

func newReader(w *world) *reader {
	r := &reader{wires: wires{w, -1, 0}, ask: func(*request) {}}
	r.Client = NewClient(w.views, kinds(), r, w.limit)
	return r
}

func (r *reader) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	ask, err := decodeRequest(payload)
	require.NoError(r.w.t, err)
	r.ask(&ask)
	b, err := r.wires.Request(ctx, to, ask.append(nil))
	if err == nil {
		r.answers = append(r.answers, len(b))
	}

	return b, err
}

func (r *reader) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return r.Client.Read(ctx, id, use)
}
func (r *reader) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	return r.Client.Mutate(ctx, id, op)
}
func (r *reader) Keys(ctx context.Context, family string) ([]string, error) {
	return r.Client.Keys(ctx, family)
}
func (r *reader) Hosted(name string) (wire.Kind, bool) {
	k, ok := kinds()[name]
	return k, ok
}

// state reads the elements of the bag.
func (r *reader) state() (elems []string) {
	r.answers = nil
	require.NoError(r.w.t, r.Client.Read(r.w.t.Context(), theBag, func(o wire.Object) {
		s, err := crdt.DecodeSet(o.State(), text)
		require.NoError(r.w.t, err)
		elems = slices.Sorted(s.All())
	}))

	return elems
}

// oldSilo makes of requests what the first release reads of them.
func oldSilo(r *request) {
	r.pages = false
	r.version = 0
	r.from = 0
	r.partialRead = nil
}

// fillBag adds elements to the bag whose state then has more than pages messages.
func fillBag(t *testing.T, h *Host, pages int) (elems []string) {
	const length = 100
	for i := range pages * h.cfg.Limit / length / 100 {
		var some []string
		for j := range 100 {
			some = append(some, fmt.Sprintf("element %0*d", length-8, 100*i+j))
		}

		require.NoError(t, h.Mutate(t.Context(), theBag, add(some...)))
		elems = append(elems, some...)
	}

	return elems
}

// A state that is larger than a message is read in pages of one version: a change meanwhile is in all of them or in
// none, also when another replica sends the rest. Nothing is kept of it afterwards.
func TestALargeStateIsReadInPages(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 2, 1)
	w.limit = 4 * messageOverhead
	hosts := w.startAll()
	before := fillBag(t, hosts[0], 5)
	w.synced()
	c := newReader(w)
	pages := len(hosts[0].table.get(theBag).State())/(w.limit-messageOverhead) + 1
	require.Greater(t, pages, 5)
	require.Equal(t, before, c.state())
	require.Len(t, c.answers, pages)
	require.LessOrEqual(t, slices.Max(c.answers), w.limit)

	first := w.views.Current().Replicas(theBag, wire.Everywhere)[0].ID
	nearest := hosts[(wires{w: w}).index(first)]
	both := []string{before[0], before[len(before)-1]} // on the first and on the last page
	after := before[1 : len(before)-1]

	asked := 0
	c.ask = func(*request) {
		asked++
		if asked == 3 {
			require.NoError(t, nearest.Mutate(t.Context(), theBag, remove(both...)))
		}
	}

	require.Equal(t, before, c.state(), "it is what the first page was of")
	require.Len(t, c.answers, pages)
	require.Equal(t, after, c.state())

	w.synced()

	asked = 0
	c.ask = func(*request) {
		asked++
		if asked == 3 {
			w.close((wires{w: w}).index(first))
		}
	}

	require.Equal(t, after, c.state())
	require.Len(t, c.answers, len(nearest.table.get(theBag).State())/(w.limit-messageOverhead)+1, "the other replica goes on with the same version")

	for _, h := range hosts {
		if h != nearest {
			require.Empty(t, h.pagedReads.all)
			require.Zero(t, h.pagedReads.bytes)
		}
	}
}

// A reader that is sent the page of another version starts again.
func TestAReaderBeginsAnew(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	w.limit = 4 * messageOverhead
	h := w.startAll()[0]
	all := fillBag(t, h, 4)
	c := newReader(w)
	asked := 0
	c.ask = func(*request) {
		asked++
		if asked == 3 { // as if the reader had paused for long
			require.NoError(t, h.Mutate(t.Context(), theBag, remove(all[0])))
			h.pagedReads.mu.Lock()
			h.pagedReads.expire(time.Now())
			h.pagedReads.mu.Unlock()
		}
	}

	require.Equal(t, all[1:], c.state())
	require.NoError(t, h.Mutate(t.Context(), theBag, remove(all...)))
	require.Empty(t, c.state())
}

// What is kept for readers is bounded. Those who read go on.
func TestEncodingsAreBounded(t *testing.T) {
	t.Parallel()

	var s pagedReads
	a, b := stateVersion{theBag, 1}, stateVersion{theBag, 2}
	large := make([]byte, maxEncodingsBytes+1)
	require.NoError(t, s.retain(a, large), "one that is larger than the bound is read alone")
	require.NoError(t, s.retain(a, large), "by several readers")
	require.ErrorIs(t, s.retain(b, large[:1]), wire.ErrOverloaded)

	s.all[a].lastUsed = time.Now().Add(-2 * encodingTTLWhenFull)
	require.NoError(t, s.retain(b, large[:1]))
	require.Equal(t, 1, s.bytes)

	s.release(b)
	require.Zero(t, s.bytes)
}

// A partial read of one value costs one small message, however large the state is. An old silo sends the state if a
// message takes it, and an old client gets it.
func TestQuestionsAreAnsweredAtTheReplica(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	w.limit = 4 * messageOverhead
	h := w.startAll()[0]
	all := fillBag(t, h, 4)
	c := newReader(w)
	ctx := t.Context()
	place := wire.NewPlace(c)
	set := bag.On(place)
	counter := count.At(place, "n")
	prices := labels.On(place)
	require.NoError(t, counter.Add(ctx, -7))
	require.NoError(t, prices.Set(ctx, "ale", "3"))

	ask := func(what string, ask func() (any, error), want any) {
		c.answers = nil
		got, err := ask()
		require.NoError(t, err, what)
		require.Equal(t, want, got, what)
		require.Len(t, c.answers, 1, what)
		require.Less(t, c.answers[0], 20, what)
	}

	small := func() {
		ask("a counter", func() (any, error) { return counter.Value(ctx) }, int64(-7))
		ask("an absent counter", func() (any, error) { return count.At(place, "").Value(ctx) }, int64(0))
		ask("a key", func() (any, error) {
			v, held, err := prices.Get(ctx, "ale")
			return fmt.Sprintln(v, held), err
		}, "3 true\n")

		ask("no key", func() (any, error) {
			v, held, err := prices.Get(ctx, "rum")
			return fmt.Sprintln(v, held), err
		}, " false\n")
	}

	ask("an element", func() (any, error) { return set.Contains(ctx, all[7]) }, true)
	ask("no element", func() (any, error) { return set.Contains(ctx, "x") }, false)
	ask("length", func() (any, error) { return set.Len(ctx) }, len(all))
	small()

	c.ask = oldSilo
	_, err := set.Len(ctx)
	require.ErrorIs(t, err, wire.ErrTooLarge)
	require.NoError(t, h.Mutate(ctx, theBag, remove(all[1:]...)))
	n, err := set.Len(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, n)

	held, err := set.Contains(ctx, all[0])
	require.NoError(t, err)
	require.True(t, held)

	v, held, err := prices.Get(ctx, "ale")
	require.NoError(t, err)
	require.Equal(t, "3 true\n", fmt.Sprintln(v, held))

	value, err := counter.Value(ctx)
	require.NoError(t, err)
	require.EqualValues(t, -7, value)

	other := declare.GSet[string](bag.Name)
	c.ask = func(*request) {}
	_, err = other.On(place).Contains(ctx, all[0])
	require.ErrorContains(t, err, "share the name", "a variable of another type")
}
