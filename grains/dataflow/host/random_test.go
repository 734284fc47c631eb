package host

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var seeds = flag.Uint64("seeds", 8, "how many random graphs and histories to run")

// The seed decides the graph, the writes and the faults. The order of goroutines is Go's, so a failure may take several runs to
// come again.
func TestRandomGraphsOverRandomHistories(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t, seed)
				for range 2 { // the second round goes on from copies that have returned to their operators
					h.disturb(0.2 * h.rng.Float64())
					for range 50 {
						oneOf(h.rng, h.write, h.write, h.write, h.replicate, h.replicate, h.fault, h.learn)()
						time.Sleep(oneOf(h.rng, 0, time.Millisecond, quick.tick, quick.heartbeat, 3*quick.heartbeat))
						synctest.Wait()
						h.read()
					}

					h.heal()
					h.check()
				}
			})
		})
	}
}

// history drives a world in which each silo has its own version of the membership and of the variables.
type history struct {
	*world
	rng     *rand.Rand // the world's is for its network
	graph   *randomGraph
	client  *node
	writes  []written
	own     map[string][]byte // by silo and variable
	session variable.Session
	seen    map[string][]int64 // by the session, of each view
}

type written struct {
	id    wire.ID
	delta []byte
}

const randomSilos = 3

var randomKeys = []string{"a", "b", "c", "d"}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{rng: rand.New(rand.NewPCG(seed, 3)), own: map[string][]byte{}, seen: map[string][]int64{}}
	h.graph = newRandomGraph(h.rng, h.converged)
	h.world = newWorld(t, randomSilos, seed, h.graph.kinds...)

	h.tune = func(c *Config) {
		c.Views = &view.Holder{}
		c.Views.Set(h.views.Current())
		if seed%2 == 1 {
			c.Mailbox = slowMailbox
		}
	}

	for i := range randomSilos {
		h.kill(i)
		h.restart(i)
	}

	h.client = h.addClient("client")
	h.heal()
	return h
}

// slowMailbox takes a while for each message.
func slowMailbox(ctx context.Context) func(func()) {
	queue := make(chan func(), 256) // what is more is lost
	go func() {
		for backoff.Sleep(ctx, time.Millisecond/2) {
			select {
			case f := <-queue:
				f()
			case <-ctx.Done():
			}
		}
	}()

	return func(f func()) {
		select {
		case queue <- f:
		default:
		}
	}
}

func (h *history) alive() (all []*node) {
	for i := range randomSilos {
		if n := h.at(i); !n.dead {
			all = append(all, n)
		}
	}

	return all
}

func (h *history) disturb(rate float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loss, h.dup, h.swap, h.mute = rate, rate, rate, rate
}

func (h *history) partition(side map[string]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.apart = side
}

// writer is an engine whose writes reach other silos only by chance.
type writer struct {
	*testEngine
	h *history
}

func (w writer) Mutate(_ context.Context, id wire.ID, op []byte) (err error) {
	h := w.h
	key := w.n.addr + id.String()
	require.NoError(h.t, w.n.vars.ReadCopy(id, func(o wire.Object) { op, err = o.Prepare(0, op) }))
	require.NoError(h.t, err)
	actor := crdt.Actor(1 + slices.IndexFunc(h.view, func(m view.Member) bool { return m.ID == w.n.id }))
	delta, own, err := h.kinds[id.Kind()].Variable().Lattice.Effect(actor, h.own[key], op)
	h.own[key] = own

	if len(delta) == 0 {
		return err
	}

	h.writes = append(h.writes, written{id, delta})
	for _, n := range h.alive() {
		if n == w.n || h.apart[n.addr] == h.apart[w.n.addr] && h.rng.IntN(3) > 0 {
			n.vars.join(id, delta)
		}
	}

	return err
}

func (h *history) write() {
	s := oneOf(h.rng, h.graph.springs...)
	set := s.family.At(wire.NewPlace(writer{&testEngine{oneOf(h.rng, h.alive()...)}, h}), oneOf(h.rng, randomKeys...))
	all, err := set.All(h.t.Context())
	require.NoError(h.t, err)

	switch held := slices.Sorted(all); {
	case s.grows:
		// An add replaces the dots that it has seen. Out of order, that would look like a removal.
		if n := h.rng.Int64N(domain); !slices.Contains(held, n) {
			err = set.Add(h.t.Context(), n)
		}
	case len(held) > 0 && h.rng.IntN(5) < 2:
		err = set.Remove(h.t.Context(), oneOf(h.rng, held...))
	default:
		err = set.Add(h.t.Context(), h.rng.Int64N(domain/4))
	}

	require.NoError(h.t, err)
}

// replicate brings some writes to a silo: late, out of order, or again.
func (h *history) replicate() {
	n := oneOf(h.rng, h.alive()...)
	for range len(h.writes) / 2 {
		w := oneOf(h.rng, h.writes...)
		n.vars.join(w.id, w.delta)
	}
}

// learn tells one silo the newest membership. Until all know it, an operator may run twice.
func (h *history) learn() { oneOf(h.rng, h.alive()...).host.config.Views.Set(h.views.Current()) }

func (h *history) fault() {
	i := h.rng.IntN(randomSilos)
	others := slices.ContainsFunc(h.view, func(m view.Member) bool { return m.ID != h.view[i].ID && m.State == view.Active })
	switch kind := h.rng.IntN(4); {
	case h.view[i].State != view.Active:
		h.revive(i)
	case kind == 0 && others:
		h.kill(i)
	case kind == 1 && others: // its operators move, and it runs on
		h.view[i].State = view.Dead
		h.setView()
	case kind == 2:
		h.partition(map[string]bool{h.view[i].Addr: true, "client": h.rng.IntN(2) == 0})
	default:
		h.partition(nil)
	}

	h.learn()
}

func (h *history) revive(i int) {
	if h.at(i).dead {
		h.restart(i)
	} else if h.view[i].State != view.Active {
		h.view[i].State = view.Active
		h.setView()
	}
}

// read has one session read each view on several nodes.
func (h *history) read() {
	ctx, cancel := context.WithCancel(variable.WithSession(h.t.Context(), &h.session))
	cancel() // a read does not wait, so it meets the copies as they are

	for _, v := range slices.Repeat(h.graph.vertices, 4) {
		name := v.Spec().Name
		switch all, err := dataflow.On(oneOf(h.rng, append(h.alive(), h.client)...).place(), v.Node).All(ctx); {
		case errors.Is(err, dataflow.ErrReset):
			delete(h.seen, name)
		case errors.Is(err, variable.ErrBehind):
		case err != nil:
			require.ErrorContains(h.t, err, "waiting for its first snapshot")
		case v.grows:
			now := slices.Sorted(all)
			for _, n := range h.seen[name] {
				require.True(h.t, slices.Contains(now, n), "%s (%s) went back from %v to %v", name, v.Spec().Op, h.seen[name], now)
			}
			h.seen[name] = now
		}
	}
}

func (h *history) heal() {
	h.disturb(0)
	h.partition(nil)

	for i := range randomSilos {
		h.revive(i)
	}

	for _, n := range h.alive() {
		n.host.config.Views.Set(h.views.Current())
		for _, w := range h.writes {
			n.vars.join(w.id, w.delta)
		}
	}
}

func (h *history) converged(s spring) numbers {
	out := numbers{}
	for _, key := range randomKeys {
		all, err := s.family.At(h.at(0).place(), key).All(h.t.Context())
		require.NoError(h.t, err)
		for n := range all {
			out[n] = true
		}
	}

	return out
}

// check waits until every copy equals the computation from scratch, and follows its primary instance.
func (h *history) check() {
	for _, v := range h.graph.vertices {
		want := v.batch()
		for _, n := range append(h.alive(), h.client) {
			eventually(h.t, func() error {
				if err := sameView(dataflow.On(n.place(), v.Node), want); err != nil {
					return fmt.Errorf("%s at %s: %w", v.Spec().Name, n.addr, err)
				}
				if isLocal(h.t, n.place(), v.Spec().Name) {
					return fmt.Errorf("%s at %s is still computed locally", v.Spec().Name, n.addr)
				}

				return nil
			})
		}
	}
}
