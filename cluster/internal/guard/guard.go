package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Guard.ask makes each decision, on the goroutine of the request. It first lets the rules and hooks read at the nearest
// replicas. If they refuse after such a read, it catches up with the ledger and asks once more, with fresh reads. Rules and
// hooks read through a hookEngine, which also adds the earlier changes of the same block or group to what they see.

// Guard is the rules and hooks of one incarnation of a silo. Its exported fields do not change.
type Guard struct {
	// Each of these may be nil.
	Rules     *rules.Book
	WriteHook func(context.Context, wire.Access) error
	ReadHook  func(context.Context, wire.Reading) error
	// Events says that ReadHook is asked about reading events.
	Events bool
	// Ranges says that ReadHook sees the prefix of a range.
	Ranges bool

	Engine wire.Engine
	Kinds  map[string]wire.Kind
	// ReadAt is that of the silo's host of variables.
	ReadAt func(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)
	// HighestLevel is that of the same host.
	HighestLevel func(variable wire.ID) wire.Level
	// CatchUp returns a position of the ledger that is not before any commit so far, when the silo has applied it.
	CatchUp func(context.Context) (uint64, error)
	// Life ends with the incarnation.
	Life context.Context
	// Activity is told of each denial. It may be nil.
	Activity *activity.Log

	mu     sync.Mutex
	next   *round // has askers, and has not begun
	asking bool   // a goroutine makes rounds
}

// round is one call of CatchUp, for all who have come before it began. So a flood of refusals costs the ledger's leader one
// question at a time from each silo.
type round struct {
	done chan struct{}
	pos  uint64
	err  error
}

// join returns the next round that will begin, and sees to it that a goroutine makes it.
func (g *Guard) join() *round {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.next == nil {
		g.next = &round{done: make(chan struct{})}
	}

	if !g.asking {
		g.asking = true
		go g.makeRounds()
	}

	return g.next
}

func (g *Guard) makeRounds() {
	for {
		g.mu.Lock()
		r := g.next
		g.next = nil
		g.asking = r != nil
		g.mu.Unlock()

		if r == nil {
			return
		}

		ctx, cancel := context.WithTimeout(g.Life, catchUpTime)
		r.pos, r.err = g.CatchUp(ctx)
		cancel()
		close(r.done)
	}
}

// Hooks returns what the silo asks in place of the application's hooks. One is nil if it would allow everything. Reading
// events and watching a room are calls, so they come to write, which then asks ReadHook too.
func (g *Guard) Hooks() (write func(context.Context, wire.Access) error, read func(context.Context, wire.Reading) error) {
	if g.Rules != nil || g.WriteHook != nil || g.Events || g.ReadHook != nil && g.hasRooms() {
		write = g.mayAccess
	}
	if g.Rules != nil || g.ReadHook != nil {
		read = g.mayRead
	}

	return write, read
}

func (g *Guard) hasRooms() bool {
	for _, k := range g.Kinds {
		if k.Presence() != nil {
			return true
		}
	}

	return false
}

// isReading says whether ReadHook is asked about a call too.
func (g *Guard) isReading(k wire.Kind, method string) bool {
	return g.Events && k.Events() != nil && method == "Events" || g.ReadHook != nil && k.Presence() != nil && method == "Watch"
}

func (g *Guard) mayAccess(ctx context.Context, access wire.Access) error {
	byRules := false
	err := g.ask(ctx, access.Principal, func(ctx context.Context, a *wire.Asked) (err error) {
		a.Variable = access.Variable
		if g.Rules != nil && !a.Judged {
			err = g.Rules.MayAccess(ctx, access)
		}

		byRules = err != nil
		if a.Early { // hooks expect to be asked once, and about the whole request
			return err
		}

		if err == nil && g.WriteHook != nil {
			err = g.WriteHook(ctx, access)
		}
		if err == nil && g.isReading(a.Kind, access.Method) {
			err = g.ReadHook(ctx, wire.Reading{Principal: access.Principal, Variable: access.Grain})
		}

		return err
	})
	if g.logs(ctx, err) {
		g.logAccess(access, byRules, err)
	}

	return err
}

func (g *Guard) mayRead(ctx context.Context, r wire.Reading) error {
	byRules := false
	err := g.ask(ctx, r.Principal, func(ctx context.Context, a *wire.Asked) (err error) {
		a.View = r.View
		if g.Rules != nil {
			err = g.Rules.MayRead(ctx, r)
		}

		byRules = err != nil
		if !byRules && g.ReadHook != nil {
			err = g.askReadHook(ctx, r)
		}

		return err
	})
	if g.logs(ctx, err) {
		g.logRead(r, byRules, err)
	}

	return err
}

// askReadHook asks ReadHook. Unless Ranges is set, it asks about a range as about the list of the whole family: such a hook
// might take the prefix for the key of one variable.
func (g *Guard) askReadHook(ctx context.Context, r wire.Reading) error {
	if isRange := r.Keys && r.Variable.Key() != ""; !isRange || g.Ranges {
		return g.ReadHook(ctx, r)
	}

	r.Variable = wire.NewID(r.Variable.Kind(), "")
	if err := g.ReadHook(ctx, r); err != nil {
		return fmt.Errorf("%w (a range requires the right to list all keys, unless the silos set Config.AuthorizeRanges)", err)
	}

	return nil
}

var errNoWrite = errors.New("the principal may only read")

// Grant asks the hook that gives grants to friends. A grant lasts for days, so one for reading alone is doubted like a refusal.
func (g *Guard) Grant(ctx context.Context, principal string, hook func(context.Context) (write bool, err error)) (bool, error) {
	err := g.ask(ctx, principal, func(ctx context.Context, _ *wire.Asked) error {
		write, err := hook(ctx)
		if err == nil && !write {
			return errNoWrite
		}
		return err
	})
	if errors.Is(err, errNoWrite) && !errors.Is(err, errUnsure) {
		return false, nil
	}

	return err == nil, err
}

var errUnsure = fmt.Errorf("the silo cannot reach the ledger or a replica, so that may be out of date. Try again: %w", wire.ErrNotExecuted)

// ask calls decide with reads at the nearest replicas, which are cheap but may lag. A device gives a refused change up for
// good. So a refusal that rests on such reads counts only if decide repeats it with fresh reads.
func (g *Guard) ask(ctx context.Context, principal string, decide func(context.Context, *wire.Asked) error) error {
	a := wire.AskedOf(ctx)
	if a == nil {
		a = &wire.Asked{Origin: wire.Origin{Principal: principal, Client: true, Direct: true}}
		ctx = wire.Asking(ctx, a)
	}

	a.Place = &hookEngine{Engine: g.Engine, guard: g, asked: a}
	admits := a.Admits
	a.Admits = nil // What the nearest replica lacks is not lost: another may have it.
	err := decide(ctx, a)

	// The first answer stands if it allows, has read no replica, or is no refusal but a failure to decide.
	a.Admits = admits
	if err == nil || !a.Doubt.Load() || rules.Undecided(err) || ctx.Err() != nil {
		return err
	}

	fresh := &hookEngine{Engine: g.Engine, guard: g, asked: a, fresh: true}
	fresh.catchUp(ctx)
	a.Place = fresh
	err = decide(ctx, a)
	if err != nil && fresh.unsure.Load() {
		return fmt.Errorf("%w; %w", err, errUnsure)
	}

	return err
}

// catchUpTime bounds the wait for the ledger. Variables are written without it, so rules must not depend on it for long.
const catchUpTime = time.Second

// hookEngine is the wire.HookPlace at which the rules and hooks of one decision read. It refuses writes.
type hookEngine struct {
	wire.Engine
	guard *Guard
	asked *wire.Asked
	fresh bool // every read shows all that was committed

	caughtUp sync.Once
	pos      uint64
	unsure   atomic.Bool // a fresh read has failed, and the nearest replica has answered in its place
}

func (p *hookEngine) catchUp(ctx context.Context) {
	p.caughtUp.Do(func() {
		r := p.guard.join()
		select {
		case <-r.done:
			if r.err == nil {
				p.pos = r.pos
				return
			}
		case <-ctx.Done():
		}

		p.unsure.Store(true)
	})
}

// Read implements wire.Engine. It shows the variable as the request would find it: with the session's recent writes, and
// with the earlier operations of its block, which LateLattice.With applies to a copy. Without a wire.Question in its
// context, a read gets the whole state, and not just a replica's answer.
func (p *hookEngine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	a := p.asked
	if a.Reads != nil {
		a.Reads(id)
	}

	fresh := p.fresh || a.Written.Has(id)
	var before [][]byte
	if a.Before != nil {
		before = a.Before(id)
	}

	k, _ := p.Hosted(id.Kind())
	if len(before) == 0 || k.Variable() == nil {
		return p.read(ctx, id, fresh, use)
	}

	l, ok := k.Variable().Lattice.(wire.LateLattice)
	if !ok {
		return p.read(ctx, id, fresh, use)
	}

	var wrong error
	err := p.read(wire.WithQuestion(ctx, nil), id, fresh, func(o wire.Object) { // a replica's answer would lack the changes
		o, wrong = l.With(o, before)
		if wrong == nil {
			use(o)
		}
	})

	return errors.Join(err, wrong)
}

// Peek implements wire.HookPlace. It is Read without the session's recent writes and the block's earlier operations. Rules
// use it to see which elements an operation would remove or change.
func (p *hookEngine) Peek(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if p.fresh && p.guard.HighestLevel(id) != wire.All { // a device may have seen what only the silo has that is down
		p.unsure.Store(true)
	}
	return p.read(ctx, id, p.fresh, use)
}

type earlierKey struct{}

// WithEarlier returns a context in which hooks see variables joined with some deltas: those of the earlier changes of a group.
// The map must not change.
func WithEarlier(ctx context.Context, deltas map[wire.ID][][]byte) context.Context {
	return context.WithValue(ctx, earlierKey{}, deltas)
}

// read reads a replica, and joins the earlier changes of a device's group to a copy: see WithEarlier.
func (p *hookEngine) read(ctx context.Context, id wire.ID, fresh bool, use func(wire.Object)) error {
	earlier, _ := p.asked.Value(earlierKey{}).(map[wire.ID][][]byte)
	if len(earlier[id]) == 0 {
		return p.readReplica(ctx, id, fresh, use)
	}

	var state wire.Object
	err := p.readReplica(wire.WithQuestion(ctx, nil), id, fresh, func(o wire.Object) { state = o.(wire.Copyable).Clone() })
	for i := 0; err == nil && i < len(earlier[id]); i++ {
		_, err = state.Join(earlier[id][i])
	}

	if err == nil {
		use(state)
	}

	return err
}

// readReplica makes a fresh read at all replicas, or at a majority if one is down, and asks for the ledger's changes up to
// pos. If that fails, it marks the decision as unsure, and reads the nearest replica, as it does without fresh. So during an
// outage a request may still be allowed, and is not refused for good.
func (p *hookEngine) readReplica(ctx context.Context, id wire.ID, fresh bool, use func(wire.Object)) error {
	p.asked.Doubt.Store(true)
	if fresh {
		p.catchUp(ctx)
		all := wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = p.guard.HighestLevel(id) })
		at, err := p.guard.ReadAt(all, id, p.pos, use)
		if err != nil || at < p.pos {
			p.unsure.Store(true)
		}

		if err == nil {
			return nil
		}
	}

	_, err := p.guard.ReadAt(ctx, id, 0, use)
	if errors.Is(err, wire.ErrUnknown) { // a read has no effect
		err = fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return err
}

// Hosted implements wire.Engine, also while the silo starts.
func (p *hookEngine) Hosted(name string) (wire.Kind, bool) {
	k, ok := p.guard.Kinds[name]
	return k, ok
}

var errReadsOnly = errors.New("a rule or a hook changes nothing. Make the change in a grain's method")

// Mutate implements wire.Engine.
func (p *hookEngine) Mutate(context.Context, wire.ID, []byte) error { return errReadsOnly }

// Atomic implements wire.Engine.
func (p *hookEngine) Atomic(context.Context, wire.Closure) error { return errReadsOnly }
