package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/host/internal/guess"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how blocks without a plan get one; see package guess.

// mostStudied bounds the arguments that are searched for keys, in bytes.
const mostStudied = 8 << 10

// guessers has one for each method whose blocks have run again on this silo.
type guessers struct {
	adding sync.Mutex
	all    atomic.Pointer[map[*wire.GrainKind][]*guesser] // is replaced, and never changed
}

// guesser hosts a guess.Method.
type guesser struct {
	name    string
	studied atomic.Bool
	mu      sync.Mutex
	method  guess.Method
}

func (gs *guessers) find(kind *wire.GrainKind, name string) *guesser {
	if all := gs.all.Load(); all != nil {
		for _, g := range (*all)[kind] {
			if g.name == name {
				return g
			}
		}
	}
	return nil
}

func (gs *guessers) add(kind *wire.GrainKind, name string) *guesser {
	gs.adding.Lock()
	defer gs.adding.Unlock()
	if g := gs.find(kind, name); g != nil {
		return g
	}
	g, all := &guesser{name: name}, map[*wire.GrainKind][]*guesser{}
	if old := gs.all.Load(); old != nil {
		maps.Copy(all, *old)
	}
	all[kind] = append(slices.Clip(all[kind]), g)
	gs.all.Store(&all)
	return g
}

// studied is the method of a turn, with the keys among its arguments. The turn has no room for them.
type studied struct {
	wire.Handler
	call guess.Call
}

// study keeps the keys among the arguments of a call that has the turn, if they are wanted.
func (a *activation) study(t *turn, r *running) {
	if g := a.host.guessers.find(a.kind, r.name); g == nil || !g.studied.Load() || r.in != nil || tuning.Get().GuessAfter == 0 {
		return
	}
	method, ok := r.method.(interface{ DecodeArgs([]byte) (any, error) })
	if !ok {
		return
	}
	_ = a.guard(r.name, func() error { // a type may encode itself. If that fails, the call runs without a plan
		var encoded []byte
		switch what := r.what.(type) {
		case *served:
			encoded = what.args
		case wire.Invocation:
			encoded = what.AppendArgs(nil)
		}
		var args any
		if len(encoded) <= mostStudied {
			args, _ = method.DecodeArgs(encoded) // the call itself reports bad ones
		}
		s := &studied{r.method, guess.NewCall(a.id(), args)}
		a.wake()
		defer a.rest()
		t.method = s
		return nil
	})
}

// Guess implements Opener.
func (t *turn) Guess() Planner {
	s, ok := t.method.(*studied)
	if !ok {
		return nil
	}
	g := t.activation.host.guessers.add(t.activation.kind, s.Info().Name)
	g.mu.Lock()
	defer g.mu.Unlock()
	if plan := g.method.Plan(s.call); plan != nil {
		return &guessed{planner{turn: t, plan: plan}}
	}
	return nil
}

// Learn implements Opener.
func (t *turn) Learn(c Course) {
	a := t.activation
	if t.method == nil || a.anywhere() {
		return
	}
	info := t.method.Info()
	g := a.host.guessers.find(a.kind, info.Name)
	if g == nil {
		if c.Tries == 1 || a.kind.Method(info.Number) == nil { // a timer is no method, and may have any name
			return
		}
		g = a.host.guessers.add(a.kind, info.Name)
	}
	b := guess.Block{Tries: c.Tries, Committed: c.Committed, Planned: c.Planned, Busy: c.Busy}
	if s, ok := t.method.(*studied); ok {
		b.Call = &s.call
		for i := range c.Records {
			if r := &c.Records[i]; len(r.Reads) > 0 && r.Participant.Grain != a.id() {
				b.Called = append(b.Called, r.Participant.Grain)
			}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.method.Ended(b, time.Now)
	g.studied.Store(g.method.Studied())
}

// Course is how a block went for which a plan could be guessed.
type Course struct {
	Tries     int
	Committed bool
	// Records are those of its last attempt.
	Records []commit.Record
	// Planned says that it had a plan. Busy is link.PlanReply.Busy of its last request for places.
	Planned bool
	Busy    int
}

// guessed is the Planner of a txn.Atomic. As without a plan, the block gives up its turn before a try only if an earlier block
// needs the grain.
type guessed struct{ planner }

func (g *guessed) Away() {
	if g.activation.host.lines.length(g.activation.id()) > 0 {
		g.planner.Away()
	}
}

func (g *guessed) Await(ctx context.Context, a commit.Attempt) {
	if g.activation.host.lines.first(commit.Place{Attempt: a, Grain: g.activation.id()}) != nil {
		g.planner.Away()
		g.planner.Await(ctx, a)
	}
}
