package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// released makes requests what they are if the asker is a client of 2d1121a. That knows neither codes nor roles.
type released struct{ Transport }

func (r released) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	m, _ := decodeMessage(payload)
	m.Build.Code = 0
	m.Role = 0
	return r.Transport.Request(ctx, to, m.append(nil))
}

// shelf is an application with enough views for each silo to own some.
type shelf struct {
	kinds  map[string]wire.Kind
	sorted []flow.Node[entry]
}

var bottles = variable.By[string](variable.Set[string]("bottles", variable.Everywhere))

// newShelf returns the build that keeps the names that are longer than least. Its generated code has codes if coded is set.
func newShelf(least int, coded bool, options ...variable.Option) shelf {
	bottles := variable.By[string](variable.Set[string]("bottles", append(options, variable.Everywhere)...))
	entries := flow.EntryCodec(text, text)
	all := []wire.Kind{variable.SetKindBy(bottles, text)}
	var s shelf
	for i := range 8 {
		long := flow.Filter(fmt.Sprint("long", i), flow.Each(bottles), func(e entry) bool { return len(e.Value) > least })
		names := flow.Map(fmt.Sprint("names", i), long, func(e entry) string { return e.Value })
		sorted := flow.OrderBy(fmt.Sprint("sorted", i), names, func(string) string { return "" }, func(a, b string) int { return len(a) - len(b) })
		all = append(all, wire.NewNode(long, entries, uint64(least)), wire.NewNode(names, text, 1), wire.NewNode(sorted, entries, 1))
		s.sorted = append(s.sorted, sorted)
	}

	for i := 0; coded && i < len(all); i++ {
		all[i].WithCode(100 + all[i].Node().Bound.Fingerprint())
	}

	s.kinds = kinds(all...)
	return s
}

// mixed returns silos with the builds, and a client of 2d1121a.
func mixed(t *testing.T, reader shelf, builds ...shelf) (*world, *node) {
	w := newWorld(t, 0, 1)
	for i := range builds {
		w.view = append(w.view, view.Member{
			Run:   view.Run{ID: view.SiloID(fmt.Sprint("silo-", i)), Incarnation: 1},
			State: view.Active,
			Addr:  fmt.Sprint("addr-", i),
		})
	}

	w.kinds = reader.kinds
	w.setView()
	w.tune = func(c *Config) {
		c.Kinds = builds[slices.IndexFunc(w.view, func(m view.Member) bool { return m.ID == c.Self })].kinds
	}

	for _, m := range w.view {
		w.add(m)
	}

	client := w.addClient("client")
	client.client.messenger.transport = released{client.client.messenger.transport}
	return w, client
}

func (s shelf) shows(t *testing.T, at *node, n int) {
	t.Helper()
	for _, sorted := range s.sorted {
		size, err := dataflow.On(at.place(), sorted).Len(t.Context())
		require.NoError(t, err)
		require.Equal(t, n, size)

		page, err := dataflow.In(at.place(), sorted, "").Page(t.Context(), "", 10)
		require.NoError(t, err)
		require.Len(t, page.Items, n)
	}
}

func (w *world) stock(key string) {
	require.NoError(w.t, bottles.At(w.at(2).place(), key).Change(w.t.Context(), []string{key + "ab", key + "abc"}, nil))
	time.Sleep(time.Second)
}

func (w *world) relays() (n int) {
	for i := range w.view {
		h := w.at(i).host
		h.instancesMu.Lock()
		for s := range maps.Values(h.instances) {
			if s.relay != nil {
				n++
			}
		}
		h.instancesMu.Unlock()
	}

	return n
}

func TestReadersOfAnEarlierReleaseGoOn(t *testing.T) {
	before := newShelf(2, false)
	split := newShelf(2, false, variable.Split(2))
	for name, c := range map[string]struct {
		builds  []shelf
		newest  int // elements that the last silo shows for each key
		relayed bool
	}{
		"only the generator has changed":             {[]shelf{before, before, newShelf(2, true)}, 2, false},
		"only silos with old generated code have it": {[]shelf{before, before, newShelf(3, true)}, 1, true},
		"another split":                         {[]shelf{split, split, newShelf(2, true, variable.Split(3))}, 2, false},
		"a silo with new generated code has it": {[]shelf{newShelf(2, true), newShelf(3, true), newShelf(3, true)}, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, client := mixed(t, before, c.builds...)
				for i, key := range []string{"x", "y"} {
					w.stock(key)
					before.shows(t, client, 2*(i+1))
					c.builds[0].shows(t, w.at(0), 2*(i+1))
					c.builds[2].shows(t, w.at(2), c.newest*(i+1))
				}

				require.Equal(t, c.relayed, w.relays() > 0)
			})
		})
	}
}

// A source would drop the fields that its build does not know, and only a code tells whether it knows them.
func TestASourceWithACodeIsNotSharedWithOneWithout(t *testing.T) {
	t.Parallel()
	before, after := newShelf(2, false), newShelf(2, true)
	for odd := range 3 {
		for _, pair := range [][2]shelf{{before, after}, {after, before}} {
			synctest.Test(t, func(t *testing.T) {
				builds := []shelf{pair[0], pair[0], pair[0]}
				builds[odd] = pair[1]
				w, _ := mixed(t, before, builds...)
				h := w.at(odd).host
				_, err := h.Follow(t.Context(), "bottles")
				require.NoError(t, err)
				require.NotZero(t, h.placedHere("bottles"))
			})
		}
	}
}

func TestAReaderOfAnEarlierReleaseIsToldThatItsBuildIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		before, after := newShelf(2, false), newShelf(3, true)
		w, client := mixed(t, before, before, after, after)
		w.stock("x")
		before.shows(t, client, 2)
		w.kill(0)
		time.Sleep(2 * time.Second)

		for _, sorted := range before.sorted {
			_, err := dataflow.On(client.place(), sorted).Len(t.Context())
			require.ErrorAs(t, err, new(*wire.OperatorError))
			require.ErrorContains(t, err, "Upgrade this program")
		}

		w.restart(0)
		w.stock("y")
		before.shows(t, client, 4)
		client.client.Stop()
		time.Sleep(time.Second)
		require.Zero(t, w.relays())
	})
}

// Silos are asked whether a reader with a session may read a view by its name. The name of an instance would get past that.
func TestAGuestCannotNameASite(t *testing.T) {
	t.Parallel()

	h := newWorld(t, 1, 1).at(0).host
	ctx := wire.WithBuild(t.Context(), wire.Build{})
	_, err := h.Follow(ctx, "likes")
	require.NoError(t, err)
	_, err = h.Follow(ctx, instanceID{node: "likes", local: true}.name())
	require.ErrorAs(t, err, new(*wire.BuildError))
}
