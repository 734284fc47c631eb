package derive

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the wire.Engine that a process gets for one run on a device. Each read first records a dependency, so that a
// later change runs the job again. Each write goes to an overlay, or nowhere in a dry run. Calls of grains and atomic blocks
// are refused. A run may use its turn from several goroutines, but not after it has returned.

// refusing is the engine that refuses everything. Turns embed it.
type refusing struct {
	kinds map[string]wire.Kind
	who   string
	rule  string
}

func (r refusing) refuse(what string) error {
	return fmt.Errorf("%s %s: %w: %s", r.who, what, wire.ErrUnsupported, r.rule)
}

func (r refusing) Call(_ context.Context, to wire.ID, _ wire.Invocation) error {
	return r.refuse("calls grain " + to.String())
}

func (r refusing) Mutate(_ context.Context, variable wire.ID, _ []byte) error {
	return r.refuse("writes variable " + variable.String())
}

func (r refusing) Read(_ context.Context, variable wire.ID, _ func(wire.Object)) error {
	return r.refuse("reads variable " + variable.String())
}

func (r refusing) Keys(_ context.Context, family string) ([]string, error) {
	return nil, r.refuse("lists the keys of " + family)
}

func (r refusing) Atomic(context.Context, wire.Closure) error {
	return r.refuse("begins an atomic block")
}

func (r refusing) Outcome(context.Context, wire.BlockID) (wire.Outcome, error) {
	return 0, r.refuse("asks about an atomic block")
}

func (r refusing) Hosted(name string) (wire.Kind, bool) {
	k, ok := r.kinds[name]
	return k, ok
}

// turn is the engine of one run. It is a wire.Recorder and a wire.Sharer.
type turn struct {
	refusing
	s     *scheduler
	job   *job
	dry   bool // its writes are discarded
	depth int

	// scheduler.mu guards these.
	wrote  map[wire.ID]uint64   // a hash of its operations
	echoes map[wire.ID][]string // the variables that it has changed, with the views of each
	writes wire.ID              // the variable that it is writing, during Node.Overlay
	heard  bool                 // the node has reported the change of that write
}

// guarded returns a panic of f as an error.
func guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
		}
	}()

	return f()
}

// locked calls do under the scheduler's lock, unless the run has ended.
func (t *turn) locked(do func()) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	if t.s.running != t {
		return fmt.Errorf("%s uses its Turn after the run has ended: %w: finish all work before returning", t.who, wire.ErrUnsupported)
	}

	do()
	return nil
}

// depend comes before the reading, so that no change is missed. With always, a change runs the job again even while the node
// is settled. Without it, a settled node may skip that run.
func (t *turn) depend(d dependency, always bool) error {
	return t.locked(func() { t.s.depend(t.job, d, always) })
}

// Read implements wire.Engine.
func (t *turn) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	// A read with a Tail waits for the next change, and would hold up all other jobs.
	if wire.ConsistencyOf(ctx).Tail != nil {
		return t.refuse("waits for variable " + variable.String())
	}

	// Assign of a set reads the record, and reads the set with a wire.Concern. The silos' own runs keep changing both. That
	// is no reason for a dry run.
	byAssign := variable.Kind() == record.Name || wire.ConcernOf(ctx) != nil
	if err := t.depend(dependency{variable, onVariable}, !byAssign); err != nil {
		return err
	}

	return t.s.node.Read(ctx, variable, use)
}

// Keys implements wire.Engine.
func (t *turn) Keys(ctx context.Context, family string) ([]string, error) {
	if err := t.depend(dependency{wire.NewID(family, ""), onKeys}, true); err != nil {
		return nil, err
	}
	return t.s.node.Keys(ctx, family)
}

// Follow implements wire.Engine.
func (t *turn) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.refuse("reads a page of " + node)
	}
	if err := t.depend(viewDependency(node), false); err != nil {
		return nil, err
	}

	return t.s.host.Follow(ctx, node)
}

// hold makes the node hold a variable that the run writes. If it cannot, the run depends on the variable.
func (t *turn) hold(ctx context.Context, variable wire.ID) error {
	read := func() error { return t.s.node.Read(ctx, variable, func(wire.Object) {}) }
	if read() == nil {
		return nil
	}
	if err := t.depend(dependency{variable, onVariable}, false); err != nil {
		return err
	}

	return read() // it may have arrived in between
}

// Mutate implements wire.Engine.
func (t *turn) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	if err := t.hold(ctx, variable); err != nil {
		return err
	}
	if t.dry {
		return t.locked(func() {}) // This only refuses a write after the run has ended.
	}

	t.s.writing.Lock()
	defer t.s.writing.Unlock()

	err := t.locked(func() {
		t.overlaid(variable)
		t.writes, t.heard, t.wrote[variable] = variable, false, xxh3.HashSeed(op, t.wrote[variable])
	})
	if err != nil {
		return err
	}
	defer func() { _ = t.locked(func() { t.writes = wire.ID{} }) }()

	return t.s.node.Overlay(variable, op)
}

// overlaid notes that the job writes a variable, and returns its additions to the record. The caller holds the lock.
func (t *turn) overlaid(variable wire.ID) map[string]bool {
	o := t.s.overlays[variable]
	if o == nil {
		o = &overlay{writers: map[*job]struct{}{}}
		t.s.overlays[variable] = o
	}

	o.writers[t.job] = struct{}{}
	o.until = time.Time{}
	if t.job.output[variable] == nil {
		t.job.output[variable] = map[string]bool{}
	}

	return t.job.output[variable]
}

// Outputs implements wire.Recorder: the silos' record, with what runs on this device have done since.
// Assign of a set asks for it, so that it writes only the difference from the last run. Written elements are those that the
// job has added. Doubtful ones may be in the set or not, and Assign removes them unless the run outputs them.
func (t *turn) Outputs(ctx context.Context, variable wire.ID) (written, doubtful map[string]struct{}, err error) {
	if err := t.hold(ctx, variable); err != nil {
		return nil, nil, err
	}

	entries, err := record.Read(ctx, t, t.job.p.name, t.job.key)
	if err != nil {
		return nil, nil, err
	}

	written, doubtful = record.Outputs(entries, variable)
	return written, doubtful, t.locked(func() {
		for elem, done := range t.job.output[variable] {
			if done {
				written[elem] = struct{}{}
			} else {
				doubtful[elem] = struct{}{}
				delete(written, elem)
			}
		}
	})
}

// RecordOutputs implements wire.Recorder. Before it writes the set, Assign names the elements that it will add (Begun) and
// remove (Doubted), which become doubtful. Afterwards it names those that it has added (Written). The device keeps that only
// in job.output, which is forgotten with the overlay.
func (t *turn) RecordOutputs(_ context.Context, variable wire.ID, c wire.OutputChange) error {
	return t.locked(func() {
		if t.dry {
			return
		}

		own := t.overlaid(variable)
		for _, elems := range [][]string{c.Begun, c.Doubted} {
			for _, elem := range elems {
				own[elem] = false
			}
		}

		for _, elem := range c.Written {
			own[elem] = true
		}
	})
}

// Shared implements wire.Sharer. The first run that asks for a name computes the value. Each job that gets it depends on the
// views that it was made of. A value that is out of date is still returned, and the job runs again in the next round, which
// renews the value. A failure is not kept.
func (t *turn) Shared(ctx context.Context, name string, value func(context.Context, wire.Engine) (any, error)) (any, error) {
	p, who := t.job.p, fmt.Sprintf("shared value %q of %s", name, t.who)
	var v *shared
	first := false
	err := t.locked(func() {
		first = p.shared[name] == nil
		if first {
			p.shared[name] = &shared{done: make(chan struct{}), views: map[string]struct{}{}}
		}
		v = p.shared[name]
	})
	if err != nil {
		return nil, err
	}

	if first {
		v.err = guarded(func() (err error) {
			v.value, err = value(ctx, &sharedTurn{refusing{t.kinds, who, "it may depend on views alone"}, t, v})
			return err
		})
		close(v.done)
	}

	select {
	case <-v.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the %s: %w", who, context.Cause(ctx))
	}

	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	if v.err != nil {
		if p.shared[name] == v {
			delete(p.shared, name)
		}
		return nil, fmt.Errorf("%s: %w", who, v.err)
	}

	if t.s.running == t {
		for node := range v.views {
			t.s.depend(t.job, viewDependency(node), false)
		}

		if v.changed {
			t.job.add(p.dirty, t.depth)
		}
	}

	return v.value, nil
}

// sharedTurn is the engine of the function that computes a shared value. It may only read views.
type sharedTurn struct {
	refusing
	turn *turn
	of   *shared
}

// Follow implements wire.Engine.
func (t *sharedTurn) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if err := t.turn.locked(func() { t.of.views[node] = struct{}{} }); err != nil {
		return nil, err
	}
	return t.turn.Follow(ctx, node)
}
