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

// This file implements the wire.Engine that a process gets for one run on a device. Each read first records a dependency, so that
// a later change runs the job again. Each write goes to an overlay, or nowhere in a dry run. Grain calls and transactions are
// refused. A run may use its engine from several goroutines, but not after it has returned.
//
// A job is the instance of a process for one key. An overlay is an in-memory layer over a variable, which is never pushed to the
// silos. The node (the device) is synced while it is online and has no pending changes, and its runs are then dry runs.

// refusingEngine is an engine that refuses every operation. runEngine and sharedEngine embed it.
type refusingEngine struct {
	kinds       map[string]wire.Kind
	subject     string
	explanation string
}

func (r refusingEngine) refuse(action string) error {
	return fmt.Errorf("%s %s: %w: %s", r.subject, action, wire.ErrUnsupported, r.explanation)
}

func (r refusingEngine) Call(_ context.Context, target wire.ID, _ wire.Invocation) error {
	return r.refuse("calls grain " + target.String())
}

func (r refusingEngine) Mutate(_ context.Context, variable wire.ID, _ []byte) error {
	return r.refuse("writes variable " + variable.String())
}

func (r refusingEngine) Read(_ context.Context, variable wire.ID, _ func(wire.Object)) error {
	return r.refuse("reads variable " + variable.String())
}

func (r refusingEngine) Keys(_ context.Context, family string) ([]string, error) {
	return nil, r.refuse("lists the keys of " + family)
}

func (r refusingEngine) Atomic(context.Context, wire.Closure) error {
	return r.refuse("begins a transaction")
}

func (r refusingEngine) Outcome(context.Context, wire.BlockID) (wire.Outcome, error) {
	return 0, r.refuse("asks about a transaction")
}

func (r refusingEngine) Hosted(name string) (wire.Kind, bool) {
	k, ok := r.kinds[name]
	return k, ok
}

// runEngine is the engine of one run. It is a wire.Recorder and a wire.Sharer.
type runEngine struct {
	refusingEngine
	s     *scheduler
	job   *job
	dry   bool // its writes are discarded
	depth int

	// scheduler.mu guards these fields.
	writeHashes      map[wire.ID]uint64   // for each variable, a hash of the run's operations
	changedVariables map[wire.ID][]string // the variables that the run has changed, each with the views that depend on it
	currentWrite     wire.ID              // the variable that the run is writing, during Node.Overlay
	writeReported    bool                 // the node has reported the change of that write
}

// catchPanic calls f, and converts a panic into an error.
func catchPanic(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
		}
	}()

	return f()
}

// locked calls do under the scheduler's lock, unless the run has ended.
func (t *runEngine) locked(do func()) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	if t.s.running != t {
		return fmt.Errorf("%s uses its Turn after the run has ended: %w: finish all work before returning", t.subject, wire.ErrUnsupported)
	}

	do()
	return nil
}

// depend must be called before the read, so that no change is missed. If always is true, a change runs the job again even while
// the node is synced. Otherwise a synced node may skip that run.
func (t *runEngine) depend(d dependency, always bool) error {
	return t.locked(func() { t.s.depend(t.job, d, always) })
}

// Read implements wire.Engine.
func (t *runEngine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	// A read with a Tail waits for the next change, and would block all other jobs.
	if wire.ConsistencyOf(ctx).Tail != nil {
		return t.refuse("waits for variable " + variable.String())
	}

	// A set's Assign method, which makes the set equal to a process's output, reads the output record (package record), which
	// lists the elements that the job has added. It also reads the set itself, with a wire.Concern, a filter for the changes that
	// matter to the reader. The silos' own runs keep changing both, which should not trigger a dry run.
	byAssign := variable.Kind() == record.Name || wire.ConcernOf(ctx) != nil
	if err := t.depend(dependency{variable, onVariable}, !byAssign); err != nil {
		return err
	}

	return t.s.node.Read(ctx, variable, use)
}

// Keys implements wire.Engine.
func (t *runEngine) Keys(ctx context.Context, family string) ([]string, error) {
	if err := t.depend(dependency{wire.NewID(family, ""), onKeys}, true); err != nil {
		return nil, err
	}
	return t.s.node.Keys(ctx, family)
}

// Follow implements wire.Engine.
func (t *runEngine) Follow(ctx context.Context, viewName string) (wire.Followed, error) {
	if wire.QueryOf(ctx) != nil {
		return nil, t.refuse("reads a page of " + viewName)
	}
	if err := t.depend(viewDependency(viewName), false); err != nil {
		return nil, err
	}

	return t.s.host.Follow(ctx, viewName)
}

// hold makes the node hold a variable that the run writes. If it cannot, the run depends on the variable.
func (t *runEngine) hold(ctx context.Context, variable wire.ID) error {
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
func (t *runEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	if err := t.hold(ctx, variable); err != nil {
		return err
	}
	if t.dry {
		return t.locked(func() {}) // This only refuses a write after the run has ended.
	}

	t.s.writing.Lock()
	defer t.s.writing.Unlock()

	err := t.locked(func() {
		t.markOverlay(variable)
		t.currentWrite, t.writeReported, t.writeHashes[variable] = variable, false, xxh3.HashSeed(op, t.writeHashes[variable])
	})
	if err != nil {
		return err
	}
	defer func() { _ = t.locked(func() { t.currentWrite = wire.ID{} }) }()

	return t.s.node.Overlay(variable, op)
}

// markOverlay records that the job writes a variable, and returns the job's additions to the output record. The caller holds the
// lock.
func (t *runEngine) markOverlay(variable wire.ID) map[string]bool {
	o := t.s.overlays[variable]
	if o == nil {
		o = &overlay{writers: map[*job]struct{}{}}
		t.s.overlays[variable] = o
	}

	o.writers[t.job] = struct{}{}
	o.expiresAt = time.Time{}
	if t.job.output[variable] == nil {
		t.job.output[variable] = map[string]bool{}
	}

	return t.job.output[variable]
}

// Outputs implements wire.Recorder. It returns the silos' output record, updated with what the runs on this device have done
// since. A set's Assign calls it in order to write only the difference from the last run. written holds the elements that the job
// has added. uncertain holds the elements that may or may not be in the set, which Assign removes unless the run outputs them.
func (t *runEngine) Outputs(ctx context.Context, variable wire.ID) (written, uncertain map[string]struct{}, err error) {
	if err := t.hold(ctx, variable); err != nil {
		return nil, nil, err
	}

	entries, err := record.Read(ctx, t, t.job.p.name, t.job.key)
	if err != nil {
		return nil, nil, err
	}

	written, uncertain = record.Outputs(entries, variable)
	return written, uncertain, t.locked(func() {
		for elem, isWritten := range t.job.output[variable] {
			if isWritten {
				written[elem] = struct{}{}
			} else {
				uncertain[elem] = struct{}{}
				delete(written, elem)
			}
		}
	})
}

// RecordOutputs implements wire.Recorder. Before Assign writes the set, it reports the elements that it will add (Begun) and
// remove (Doubted), which become uncertain. Afterwards it reports the elements that it has added (Written). The device stores this
// information only in job.output, which is discarded with the overlay.
func (t *runEngine) RecordOutputs(_ context.Context, variable wire.ID, c wire.OutputChange) error {
	return t.locked(func() {
		if t.dry {
			return
		}

		output := t.markOverlay(variable)
		for _, elems := range [][]string{c.Begun, c.Doubted} {
			for _, elem := range elems {
				output[elem] = false
			}
		}

		for _, elem := range c.Written {
			output[elem] = true
		}
	})
}

// Shared implements wire.Sharer. The first run that asks for a name computes the value. Each job that gets it depends on the views
// that it was computed from. A value that is out of date is still returned, and the job runs again in the next round (a
// rate-limited batch of reruns: see dataflow.Round), which recomputes the value. A failure is not cached.
func (t *runEngine) Shared(ctx context.Context, name string, value func(context.Context, wire.Engine) (any, error)) (any, error) {
	p, subject := t.job.p, fmt.Sprintf("shared value %q of %s", name, t.subject)
	var v *sharedValue
	first := false
	err := t.locked(func() {
		first = p.shared[name] == nil
		if first {
			p.shared[name] = &sharedValue{done: make(chan struct{}), views: map[string]struct{}{}}
		}
		v = p.shared[name]
	})
	if err != nil {
		return nil, err
	}

	if first {
		v.err = catchPanic(func() (err error) {
			v.value, err = value(ctx, &sharedEngine{refusingEngine{t.kinds, subject, "it may depend on views alone"}, t, v})
			return err
		})
		close(v.done)
	}

	select {
	case <-v.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the %s: %w", subject, context.Cause(ctx))
	}

	t.s.mu.Lock()
	defer t.s.mu.Unlock()

	if v.err != nil {
		if p.shared[name] == v {
			delete(p.shared, name)
		}
		return nil, fmt.Errorf("%s: %w", subject, v.err)
	}

	if t.s.running == t {
		for viewName := range v.views {
			t.s.depend(t.job, viewDependency(viewName), false)
		}

		if v.changed {
			t.job.addTo(p.dirty, t.depth)
		}
	}

	return v.value, nil
}

// sharedEngine is the engine of the function that computes a shared value. It may only read views.
type sharedEngine struct {
	refusingEngine
	runEngine *runEngine
	value     *sharedValue
}

// Follow implements wire.Engine.
func (t *sharedEngine) Follow(ctx context.Context, viewName string) (wire.Followed, error) {
	if err := t.runEngine.locked(func() { t.value.views[viewName] = struct{}{} }); err != nil {
		return nil, err
	}
	return t.runEngine.Follow(ctx, viewName)
}
