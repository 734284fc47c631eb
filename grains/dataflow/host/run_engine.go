package host

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A runEngine is the wire.Engine that a process's function gets for one run. scheduler.run creates it, and it wraps the silo's
// engine. Each read is registered in the scheduler's indexes, so that a change runs the job (this key of the process) again. Each
// write first checks that the silo still holds the key. Grain calls and transactions are refused: run_engine_fenced.go has the
// engine for them. More methods of runEngine are in outputs.go, outputs_uncertain.go and deletion.go.

type engine = wire.Engine

// runEngine is the engine of one run of a process: it tracks what the run reads. It is a wire.Recorder and a wire.Sharer.
type runEngine struct {
	engine
	scheduler     *scheduler
	job           *job
	runID         string // identifies this run in the job's record (outputs.go); "" until the run has added an entry
	hasReadRecord bool   // the run has read the record of its outputs
	recordVersion string // the version of the record that the run has loaded; see run_engine_fenced.go
}

func (t *runEngine) unsupported(operation string) error {
	return fmt.Errorf("process %s %s: %w: a process reads variables and views, and writes variables", t.job.process.name, operation, wire.ErrUnsupported)
}

// Call implements wire.Engine.
func (t *runEngine) Call(_ context.Context, grain wire.ID, _ wire.Invocation) error {
	return t.unsupported("calls grain " + grain.String())
}

// Atomic implements wire.Engine.
func (t *runEngine) Atomic(context.Context, wire.Closure) error {
	return t.unsupported("begins a transaction")
}

// Mutate implements wire.Engine: a run whose key is elsewhere, or whose silo has no lease, writes nothing.
func (t *runEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	if err := t.checkGrant(); err != nil {
		return fmt.Errorf("process %s writes variable %s: %w", t.job.process.name, variable, err)
	}

	err := t.write(ctx, variable, op)
	if k := t.job.process.kind; errors.Is(err, wire.ErrDeleted) && (!k.Acts || k.Progress != "") {
		return nil // a deleted variable needs no derived value, so only an action has to see the error
	}

	return err
}

// checkGrant returns an error if the run must not cause any more side effects, because the silo has lost the key's slot or its
// lease.
func (t *runEngine) checkGrant() error {
	c := &t.scheduler.host.config
	if t.scheduler.host.hooks.unfenced.On() {
		return nil
	}
	return c.Standing().Resume(c.Now(), t.job.grant) // checks the lease and the slot's fencing token
}

// Read implements wire.Engine.
func (t *runEngine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) (err error) {
	consistency := wire.ConsistencyOf(ctx)
	// A read with a wire.Tail is a long poll: it waits for the variable's next change.
	if consistency.Tail != nil {
		return t.unsupported("waits for variable " + variable.String())
	}

	t.scheduler.mu.Lock()

	// With a change filter (wire.Concern), the job runs again only for the changes that the filter accepts.
	if c := wire.ConcernOf(ctx); c != nil {
		addDependency(t.scheduler, t.job, variable, c, t.job.deps.changeFilters, t.job.runDeps.changeFilters, t.scheduler.byChangeFilter)
	} else {
		addDependency(t.scheduler, t.job, variable, struct{}{}, t.job.deps.variables, t.job.runDeps.variables, t.scheduler.byVariable)
	}
	t.scheduler.mu.Unlock()

	// The scheduler is notified only about the variables of which this silo keeps an up-to-date copy.
	if variable.Key() == t.job.key {
		err = t.scheduler.followJobKeys(t.job.process, variable.Kind())
	} else {
		err = t.scheduler.host.variables.Follow(variable.Kind())
	}

	if err != nil {
		return fmt.Errorf("variable %s, for process %s: %w", variable, t.job.process.name, err)
	}

	// A process with side effects (Acts) reads the silo's own copy, unless it asks for a higher consistency level than One.
	if t.job.process.kind.Acts && consistency.Level == wire.One {
		return t.scheduler.host.variables.ReadCopy(variable, use)
	}

	return t.read(ctx, variable, use)
}

// Keys implements wire.Engine.
func (t *runEngine) Keys(ctx context.Context, family string) ([]string, error) {
	t.scheduler.mu.Lock()
	addDependency(t.scheduler, t.job, family, struct{}{}, t.job.deps.families, t.job.runDeps.families, t.scheduler.byFamily)
	t.scheduler.mu.Unlock()

	if err := t.scheduler.host.variables.Follow(family); err != nil {
		return nil, fmt.Errorf("keys of %s, for process %s: %w", family, t.job.process.name, err)
	}

	// The list could lack keys whose replicas are all down, and the process would treat them as removed (partial.go).
	wasReachable := t.scheduler.host.reachable(family, 0)
	var keys []string
	err := t.access(ctx, catchUpSubject{family: family}, func(ctx context.Context) (err error) {
		keys, err = t.engine.Keys(ctx, family)
		return err
	})
	if err == nil && !(wasReachable && t.scheduler.host.reachable(family, 0)) {
		return nil, fmt.Errorf("keys of %s, for process %s: %w", family, t.job.process.name, unreachableError(family))
	}

	return keys, err
}

// Follow implements wire.Engine.
func (t *runEngine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.unsupported("reads a page of " + node)
	}

	var f wire.Followed
	err := t.waitInterruptibly(func() (err error) {
		f, err = t.scheduler.host.followFresh(ctx, node, t.job.grant.Token)
		return err
	})
	if err != nil {
		return nil, err
	}

	// The run will read every change made before this point. A later change triggers another run.
	t.scheduler.mu.Lock()
	defer t.scheduler.mu.Unlock()

	addDependency(t.scheduler, t.job, node, struct{}{}, t.job.deps.views, t.job.runDeps.views, t.scheduler.byView)
	return f, nil
}

// Shared implements wire.Sharer.
func (t *runEngine) Shared(ctx context.Context, name string, value func(ctx context.Context, e wire.Engine) (any, error)) (any, error) {
	p := t.job.process
	t.scheduler.mu.Lock()
	v := p.shared[name]

	// A value computed before the job moved here may be older than the value on its previous silo.
	first := v == nil || v.token < t.job.grant.Token
	if first {
		v = &sharedValue{done: make(chan struct{}), views: map[string]struct{}{}, token: max(p.newestToken.Load(), t.job.grant.Token)}
		p.shared[name] = v
	}
	t.scheduler.mu.Unlock()

	if first {
		// Other runs wait for the value too, so its computation must not depend on this run's context.
		t.scheduler.host.tasks.Go(func() {
			computeCtx, cancel := context.WithTimeout(t.scheduler.host.lifetime, t.scheduler.host.timing.run)
			defer cancel()
			defer close(v.done)

			v.value, v.err = t.scheduler.computeShared(computeCtx, v, name, p, value)
		})
	}

	err := t.waitInterruptibly(func() error {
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

	t.scheduler.mu.Lock()
	defer t.scheduler.mu.Unlock()

	if v.err != nil {
		if p.shared[name] == v {
			delete(p.shared, name)
		}
		return nil, fmt.Errorf("shared value %q of process %s: %w", name, p.name, v.err)
	}

	// A view has changed since the value was computed. The run uses it anyway, and the job runs again in the next round.
	// Otherwise the job depends on the value's views as if it had read them.
	if v.changed {
		t.scheduler.markDirty(t.job)
		return v.value, nil
	}

	for view := range v.views {
		addDependency(t.scheduler, t.job, view, struct{}{}, t.job.deps.views, t.job.runDeps.views, t.scheduler.byView)
	}

	return v.value, nil
}

// computeShared computes a shared value. A panic becomes an error.
func (s *scheduler) computeShared(ctx context.Context, v *sharedValue, name string,
	p *process, value func(context.Context, wire.Engine) (any, error)) (_ any, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("it panicked: %v\n%s", r, debug.Stack())
		}
	}()

	return value(ctx, &sharedValueEngine{s.host.config.Engine, s, v, fmt.Sprintf("shared value %q of process %s", name, p.name)})
}

// sharedValueEngine is the engine of the function that computes a shared value. It can only read views.
type sharedValueEngine struct {
	engine
	scheduler *scheduler
	value     *sharedValue
	name      string
}

func (t *sharedValueEngine) unsupported(operation string) error {
	return fmt.Errorf("%s %s: %w: it may depend on views alone", t.name, operation, wire.ErrUnsupported)
}

// Call implements wire.Engine.
func (t *sharedValueEngine) Call(_ context.Context, grain wire.ID, _ wire.Invocation) error {
	return t.unsupported("calls grain " + grain.String())
}

// Mutate implements wire.Engine.
func (t *sharedValueEngine) Mutate(_ context.Context, variable wire.ID, _ []byte) error {
	return t.unsupported("writes variable " + variable.String())
}

// Read implements wire.Engine.
func (t *sharedValueEngine) Read(_ context.Context, variable wire.ID, _ func(wire.Object)) error {
	return t.unsupported("reads variable " + variable.String())
}

// Keys implements wire.Engine.
func (t *sharedValueEngine) Keys(_ context.Context, family string) ([]string, error) {
	return nil, t.unsupported("lists the keys of " + family)
}

// Atomic implements wire.Engine.
func (t *sharedValueEngine) Atomic(context.Context, wire.Closure) error {
	return t.unsupported("begins a transaction")
}

// Follow implements wire.Engine.
func (t *sharedValueEngine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.unsupported("reads a page of " + node)
	}

	f, err := t.scheduler.host.followFresh(ctx, node, t.value.token)
	if err != nil {
		return nil, err
	}

	t.scheduler.mu.Lock()
	defer t.scheduler.mu.Unlock()

	t.value.views[node] = struct{}{}
	addToIndex(t.scheduler.sharedByView, node, t.value)
	return f, nil
}
