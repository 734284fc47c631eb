package host

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A turn is the wire.Engine that a process's function gets for one run; scheduler.run makes it. It wraps the silo's engine.
// Each read is noted in the scheduler's indexes, so that a change runs the job again. Each write first checks that the silo
// still holds the key. Calls of grains and atomic blocks are refused: fenced.go has the engine for those. outputs.go,
// doubts.go and deleted.go have more methods of turn.

type engine = wire.Engine

// turn is the engine of one run of a process: it notes what the run reads. It is a wire.Recorder and a
// wire.Sharer.
type turn struct {
	engine
	s       *scheduler
	job     *job
	run     string // names this run in the record; "" before it has put anything there
	hasRead bool   // it has read the record of its outputs
	version string // of the record that it has loaded: see fenced.go
}

func (t *turn) unsupported(what string) error {
	return fmt.Errorf("process %s %s: %w: a process reads variables and views, and writes variables", t.job.p.name, what, wire.ErrUnsupported)
}

// Call implements wire.Engine.
func (t *turn) Call(_ context.Context, to wire.ID, _ wire.Invocation) error {
	return t.unsupported("calls grain " + to.String())
}

// Atomic implements wire.Engine.
func (t *turn) Atomic(context.Context, wire.Closure) error {
	return t.unsupported("begins an atomic block")
}

// Mutate implements wire.Engine: a run whose key is elsewhere, or whose silo has no lease, writes nothing.
func (t *turn) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	if err := t.may(); err != nil {
		return fmt.Errorf("process %s writes variable %s: %w", t.job.p.name, variable, err)
	}

	err := t.write(ctx, variable, op)
	if k := t.job.p.kind; errors.Is(err, wire.ErrDeleted) && (!k.Acts || k.Progress != "") {
		return nil // a deleted variable needs no derived value. Only an action has to know
	}

	return err
}

// may returns an error if the run must have no more effects: the silo has lost the key's slot, or its lease.
func (t *turn) may() error {
	c := &t.s.host.config
	if t.s.host.hooks.unfenced.On() {
		return nil
	}
	return c.Standing().Resume(c.Now(), t.job.grant)
}

// Read implements wire.Engine.
func (t *turn) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) (err error) {
	how := wire.ConsistencyOf(ctx)
	// A read with a Tail waits for the variable's next change.
	if how.Tail != nil {
		return t.unsupported("waits for variable " + variable.String())
	}

	t.s.mu.Lock()

	// With a concern, the job runs again only for the changes that this function accepts.
	if c := wire.ConcernOf(ctx); c != nil {
		note(t.s, t.job, variable, c, t.job.read.concerns, t.job.fresh.concerns, t.s.byConcern)
	} else {
		note(t.s, t.job, variable, struct{}{}, t.job.read.variables, t.job.fresh.variables, t.s.byVariable)
	}
	t.s.mu.Unlock()

	// The scheduler hears only of the variables that this silo follows.
	if variable.Key() == t.job.key {
		err = t.s.followOwn(t.job.p, variable.Kind())
	} else {
		err = t.s.host.variables.Follow(variable.Kind())
	}

	if err != nil {
		return fmt.Errorf("variable %s, for process %s: %w", variable, t.job.p.name, err)
	}

	// A process with an action reads the silo's own copy, unless it asks for a level.
	if t.job.p.kind.Acts && how.Level == wire.One {
		return t.s.host.variables.ReadCopy(variable, use)
	}

	return t.read(ctx, variable, use)
}

// Keys implements wire.Engine.
func (t *turn) Keys(ctx context.Context, family string) ([]string, error) {
	t.s.mu.Lock()
	note(t.s, t.job, family, struct{}{}, t.job.read.families, t.job.fresh.families, t.s.byFamily)
	t.s.mu.Unlock()

	if err := t.s.host.variables.Follow(family); err != nil {
		return nil, fmt.Errorf("keys of %s, for process %s: %w", family, t.job.p.name, err)
	}

	// The list could lack keys whose replicas are all down, and the process would take those for removed (whole.go).
	reached := t.s.host.reachable(family, 0)
	var keys []string
	err := t.access(ctx, subject{family: family}, func(ctx context.Context) (err error) {
		keys, err = t.engine.Keys(ctx, family)
		return err
	})
	if err == nil && !(reached && t.s.host.reachable(family, 0)) {
		return nil, fmt.Errorf("keys of %s, for process %s: %w", family, t.job.p.name, outOfReach(family))
	}

	return keys, err
}

// Follow implements wire.Engine.
func (t *turn) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.unsupported("reads a page of " + node)
	}

	var f wire.Followed
	err := t.waiting(func() (err error) {
		f, err = t.s.host.followFresh(ctx, node, t.job.grant.Token)
		return err
	})
	if err != nil {
		return nil, err
	}

	// A change before this is in what the run will read; one after it counts.
	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	note(t.s, t.job, node, struct{}{}, t.job.read.views, t.job.fresh.views, t.s.byView)
	return f, nil
}

// Shared implements wire.Sharer.
func (t *turn) Shared(ctx context.Context, name string, value func(ctx context.Context, e wire.Engine) (any, error)) (any, error) {
	p := t.job.p
	t.s.mu.Lock()
	v := p.shared[name]

	// A value from before the job has moved here may be older than what its former silo had.
	first := v == nil || v.token < t.job.grant.Token
	if first {
		v = &shared{done: make(chan struct{}), views: map[string]struct{}{}, token: max(p.newestToken.Load(), t.job.grant.Token)}
		p.shared[name] = v
	}
	t.s.mu.Unlock()

	if first {
		// Other runs wait for the value too, so it does not depend on this run.
		t.s.host.work.Go(func() {
			life, cancel := context.WithTimeout(t.s.host.life, t.s.host.timing.run)
			defer cancel()
			defer close(v.done)

			v.value, v.err = t.s.make(life, v, name, p, value)
		})
	}

	err := t.waiting(func() error {
		select {
		case <-v.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("waiting for the shared value %q of process %s: %w", name, p.name, err)
	}

	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	if v.err != nil {
		if p.shared[name] == v {
			delete(p.shared, name)
		}
		return nil, fmt.Errorf("shared value %q of process %s: %w", name, p.name, v.err)
	}

	// A view has changed since the value was computed. The run uses it anyway, and the job runs again in the next round.
	// Otherwise the job depends on the value's views as if it had read them.
	if v.changed {
		t.s.markDirty(t.job)
		return v.value, nil
	}

	for view := range v.views {
		note(t.s, t.job, view, struct{}{}, t.job.read.views, t.job.fresh.views, t.s.byView)
	}

	return v.value, nil
}

// make computes a shared value. A panic becomes an error.
func (s *scheduler) make(ctx context.Context, v *shared, name string, p *process, value func(context.Context, wire.Engine) (any, error)) (_ any, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("it panicked: %v\n%s", r, debug.Stack())
		}
	}()

	return value(ctx, &sharedTurn{s.host.config.Engine, s, v, fmt.Sprintf("shared value %q of process %s", name, p.name)})
}

// sharedTurn is the engine of the function that computes a shared value. It can only read views.
type sharedTurn struct {
	engine
	s    *scheduler
	of   *shared
	name string
}

func (t *sharedTurn) unsupported(what string) error {
	return fmt.Errorf("%s %s: %w: it may depend on views alone", t.name, what, wire.ErrUnsupported)
}

// Call implements wire.Engine.
func (t *sharedTurn) Call(_ context.Context, to wire.ID, _ wire.Invocation) error {
	return t.unsupported("calls grain " + to.String())
}

// Mutate implements wire.Engine.
func (t *sharedTurn) Mutate(_ context.Context, variable wire.ID, _ []byte) error {
	return t.unsupported("writes variable " + variable.String())
}

// Read implements wire.Engine.
func (t *sharedTurn) Read(_ context.Context, variable wire.ID, _ func(wire.Object)) error {
	return t.unsupported("reads variable " + variable.String())
}

// Keys implements wire.Engine.
func (t *sharedTurn) Keys(_ context.Context, family string) ([]string, error) {
	return nil, t.unsupported("lists the keys of " + family)
}

// Atomic implements wire.Engine.
func (t *sharedTurn) Atomic(context.Context, wire.Closure) error {
	return t.unsupported("begins an atomic block")
}

// Follow implements wire.Engine.
func (t *sharedTurn) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.unsupported("reads a page of " + node)
	}

	f, err := t.s.host.followFresh(ctx, node, t.of.token)
	if err != nil {
		return nil, err
	}

	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	t.of.views[node] = struct{}{}
	add(t.s.sharedBy, node, t.of)
	return f, nil
}
