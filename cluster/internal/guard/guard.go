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

// Guard.decide makes each decision, on the goroutine of the request. It first lets the rules and hooks read from the nearest
// replicas. If they refuse after such a read, it catches up with the ledger and evaluates them once more, with fresh reads. Rules
// and hooks read through a hookEngine, which also applies the earlier changes of the same transaction or group to what they see.
//
// The hooks are the application's authorization functions. A fresh read reflects everything that was committed. A wire.Asked is the
// context of one decision: it holds the details of the request, and records what the decision has used. A range is the keys of a
// family that begin with a prefix, and a room is a presence room (package presence).

// Guard holds the rules and hooks of one incarnation of a silo. Its exported fields must not change.
type Guard struct {
	// Each of these three fields may be nil.
	Rules     *rules.Book
	WriteHook func(context.Context, wire.Access) error
	ReadHook  func(context.Context, wire.Reading) error
	// Events is true if ReadHook also authorizes the reading of events.
	Events bool
	// Ranges is true if ReadHook is given the prefix of a range.
	Ranges bool

	Engine wire.Engine
	Kinds  map[string]wire.Kind
	// ReadAt is the ReadAt method of the silo's variable host. It reads a state that should include the ledger's changes up to the
	// position after, and returns the position that the state does include.
	ReadAt func(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)
	// HighestLevel is the HighestLevel method of the same host. It returns wire.All unless a replica of the variable is down, and
	// then wire.Majority.
	HighestLevel func(variable wire.ID) wire.Level
	// CatchUp returns a position of the ledger that covers all commits so far, once the silo has applied that position.
	CatchUp func(context.Context) (uint64, error)
	// Life is a context that ends with the incarnation.
	Life context.Context
	// Activity records each denial. It may be nil.
	Activity *activity.Log

	mu             sync.Mutex
	nextBatch      *catchUpBatch // a batch that has waiters, and has not begun
	runningBatches bool          // a goroutine is in runBatches
}

// catchUpBatch is one call of CatchUp, shared by all callers that arrived before it began. So even a flood of refusals costs the
// ledger's leader only one request at a time from each silo.
type catchUpBatch struct {
	done chan struct{}
	pos  uint64
	err  error
}

// joinBatch returns the next batch that will begin, and ensures that a goroutine runs it.
func (g *Guard) joinBatch() *catchUpBatch {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.nextBatch == nil {
		g.nextBatch = &catchUpBatch{done: make(chan struct{})}
	}

	if !g.runningBatches {
		g.runningBatches = true
		go g.runBatches()
	}

	return g.nextBatch
}

func (g *Guard) runBatches() {
	for {
		g.mu.Lock()
		r := g.nextBatch
		g.nextBatch = nil
		g.runningBatches = r != nil
		g.mu.Unlock()

		if r == nil {
			return
		}

		ctx, cancel := context.WithTimeout(g.Life, catchUpTimeout)
		r.pos, r.err = g.CatchUp(ctx)
		cancel()
		close(r.done)
	}
}

// Hooks returns the functions that the silo calls in place of the application's hooks. A function is nil if it would allow
// everything. Reading events and watching a room are calls, so they go to write, which then calls ReadHook too.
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

// needsReadHook reports whether a call must also be authorized by ReadHook.
func (g *Guard) needsReadHook(k wire.Kind, method string) bool {
	return g.Events && k.Events() != nil && method == "Events" || g.ReadHook != nil && k.Presence() != nil && method == "Watch"
}

func (g *Guard) mayAccess(ctx context.Context, access wire.Access) error {
	byRules := false
	err := g.decide(ctx, access.Principal, func(ctx context.Context, a *wire.Asked) (err error) {
		a.Variable = access.Variable
		if g.Rules != nil && !a.Judged { // Judged: the rules have already allowed each part of the transaction
			err = g.Rules.MayAccess(ctx, access)
		}

		byRules = err != nil
		// Early means that the body of the request has not arrived yet.
		if a.Early { // hooks expect to be called once, and with the whole request
			return err
		}

		if err == nil && g.WriteHook != nil {
			err = g.WriteHook(ctx, access)
		}
		if err == nil && g.needsReadHook(a.Kind, access.Method) {
			err = g.ReadHook(ctx, wire.Reading{Principal: access.Principal, Variable: access.Grain})
		}

		return err
	})
	if g.shouldLog(ctx, err) {
		g.logAccess(access, byRules, err)
	}

	return err
}

func (g *Guard) mayRead(ctx context.Context, r wire.Reading) error {
	byRules := false
	err := g.decide(ctx, r.Principal, func(ctx context.Context, a *wire.Asked) (err error) {
		a.View = r.View
		if g.Rules != nil {
			err = g.Rules.MayRead(ctx, r)
		}

		byRules = err != nil
		if !byRules && g.ReadHook != nil {
			err = g.callReadHook(ctx, r)
		}

		return err
	})
	if g.shouldLog(ctx, err) {
		g.logRead(r, byRules, err)
	}

	return err
}

// callReadHook calls ReadHook. Unless Ranges is set, it presents a range as a request to list the whole family, because such a
// hook might mistake the prefix for the key of one variable.
func (g *Guard) callReadHook(ctx context.Context, r wire.Reading) error {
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

// Grant calls the hook that issues grants: signed permissions to share variables with friends (devices of other principals). A
// grant lasts for days, so a read-only result is checked again with fresh reads, like a refusal.
func (g *Guard) Grant(ctx context.Context, principal string, hook func(context.Context) (write bool, err error)) (bool, error) {
	err := g.decide(ctx, principal, func(ctx context.Context, _ *wire.Asked) error {
		write, err := hook(ctx)
		if err == nil && !write {
			return errNoWrite
		}
		return err
	})
	if errors.Is(err, errNoWrite) && !errors.Is(err, errMaybeStale) {
		return false, nil
	}

	return err == nil, err
}

var errMaybeStale = fmt.Errorf("the silo cannot reach the ledger or a replica, so that may be out of date. Try again: %w", wire.ErrNotExecuted)

// decide calls evaluate with reads from the nearest replicas, which are cheap but may lag. A device permanently discards a
// refused change. So a refusal that is based on such reads counts only if evaluate repeats it with fresh reads.
func (g *Guard) decide(ctx context.Context, principal string, evaluate func(context.Context, *wire.Asked) error) error {
	a := wire.AskedOf(ctx)
	if a == nil {
		a = &wire.Asked{Origin: wire.Origin{Principal: principal, Client: true, Direct: true}}
		ctx = wire.Asking(ctx, a)
	}

	a.Place = &hookEngine{Engine: g.Engine, guard: g, asked: a}
	admits := a.Admits // returns the reason why replicas would refuse a device's operation
	a.Admits = nil     // Data that the nearest replica lacks is not necessarily lost, because another replica may have it.
	err := evaluate(ctx, a)

	// The first result stands if it allows the request, involved no read from a replica (Doubt is not set), or is a failure to
	// decide rather than a refusal.
	a.Admits = admits
	if err == nil || !a.Doubt.Load() || rules.Undecided(err) || ctx.Err() != nil {
		return err
	}

	fresh := &hookEngine{Engine: g.Engine, guard: g, asked: a, fresh: true}
	fresh.catchUp(ctx)
	a.Place = fresh
	err = evaluate(ctx, a)
	if err != nil && fresh.maybeStale.Load() {
		return fmt.Errorf("%w; %w", err, errMaybeStale)
	}

	return err
}

// catchUpTimeout limits the wait for the ledger. Variables can be written without the ledger, so rules must not depend on it for
// long.
const catchUpTimeout = time.Second

// hookEngine is the wire.HookPlace through which the rules and hooks of one decision read. It refuses writes.
type hookEngine struct {
	wire.Engine
	guard *Guard
	asked *wire.Asked
	fresh bool // every read reflects everything that was committed

	caughtUp   sync.Once
	pos        uint64
	maybeStale atomic.Bool // a fresh read has failed, and the nearest replica has answered instead
}

func (p *hookEngine) catchUp(ctx context.Context) {
	p.caughtUp.Do(func() {
		r := p.guard.joinBatch()
		select {
		case <-r.done:
			if r.err == nil {
				p.pos = r.pos
				return
			}
		case <-ctx.Done():
		}

		p.maybeStale.Store(true)
	})
}

// Read implements wire.Engine. It returns the variable as the request would find it: with the session's recent writes, and with
// the earlier operations of its transaction, which LateLattice.With applies to a copy. For that it removes any wire.Question (a
// partial read) from the context, so that it gets the whole state, and not just a replica's answer to the question.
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

	var applyErr error
	err := p.read(wire.WithQuestion(ctx, nil), id, fresh, func(o wire.Object) { // a replica's answer would lack the changes
		o, applyErr = l.With(o, before)
		if applyErr == nil {
			use(o)
		}
	})

	return errors.Join(err, applyErr)
}

// Peek implements wire.HookPlace. It is like Read, but without the session's recent writes and the transaction's earlier
// operations. Rules use it to see which elements an operation would remove or change.
func (p *hookEngine) Peek(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if p.fresh && p.guard.HighestLevel(id) != wire.All { // a device may have seen data that only an unavailable silo has
		p.maybeStale.Store(true)
	}
	return p.read(ctx, id, p.fresh, use)
}

type earlierKey struct{}

// WithEarlier returns a context in which hooks see variables joined with deltas, which are the earlier changes of a group. The
// map must not change afterwards.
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

// readReplica reads a variable. A fresh read goes to all replicas, or to a majority if one is down, and requires the ledger's
// changes up to pos. If that fails, it sets maybeStale, and reads from the nearest replica, as it does without
// fresh. So during an outage a request may still be allowed, and is never refused permanently.
func (p *hookEngine) readReplica(ctx context.Context, id wire.ID, fresh bool, use func(wire.Object)) error {
	p.asked.Doubt.Store(true)
	if fresh {
		p.catchUp(ctx)
		all := wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = p.guard.HighestLevel(id) })
		at, err := p.guard.ReadAt(all, id, p.pos, use)
		if err != nil || at < p.pos {
			p.maybeStale.Store(true)
		}

		if err == nil {
			return nil
		}
	}

	_, err := p.guard.ReadAt(ctx, id, 0, use)
	if errors.Is(err, wire.ErrUnknown) { // a read has no effect
		// WithoutFate removes the part of the text that says that the outcome is unknown.
		err = fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return err
}

// Hosted implements wire.Engine. It also works while the silo is starting.
func (p *hookEngine) Hosted(name string) (wire.Kind, bool) {
	k, ok := p.guard.Kinds[name]
	return k, ok
}

var errReadsOnly = errors.New("a rule or a hook changes nothing. Make the change in a grain's method")

// Mutate implements wire.Engine.
func (p *hookEngine) Mutate(context.Context, wire.ID, []byte) error { return errReadsOnly }

// Atomic implements wire.Engine.
func (p *hookEngine) Atomic(context.Context, wire.Closure) error { return errReadsOnly }
