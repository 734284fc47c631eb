package mesh

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the engine through which a process uses its node during one run. A worker of the scheduler calls
// runEngine.run, without Node.mu. Each read first records a dependency, so that the scheduler runs the job (the process for one
// key) again when that variable changes. A runEngine also loads and saves the record of an invariant, and caches the values that
// the runs of a process share.

// runEngine is the engine of one run of a process: it records what the run reads. It implements wire.Fenced, which gives a process
// a durable record for its key, and wire.Sharer, which lets the runs of a process share a computed value.
//
// It is not a wire.Recorder, which would record the elements that the process has written to a set. Many nodes run a process
// concurrently, and any of them may leave, so a record of this node's earlier writes would not tell which elements a set's Assign
// has to remove. Only the set itself can.
type runEngine struct {
	engine
	job   *job
	ended bool // guarded by Node.mu
}

func (t *runEngine) run() (err error) {
	ctx := t.n.lifetime
	kind := t.job.process.kind
	if !kind.Stays { // a process with Stays is long-running, so it gets no timeout
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, runTimeout)
		defer cancel()
	}

	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v", p)
			if t.job.failures == 0 {
				t.n.config.Logger.Error("mesh: a process has panicked", "process", t.job.process.name, "panic", p, "stack", string(debug.Stack()))
			}
		}
	}()

	return kind.Run(ctx, t, t.job.key)
}

func (t *runEngine) unsupportedError(action string) error {
	return fmt.Errorf("process %s %s: %w", t.job.process.name, action, wire.ErrUnsupported)
}

// locked calls f under mu, unless the run has ended.
func (t *runEngine) locked(f func(s *scheduler)) error {
	return t.n.locked(func() error {
		if t.ended {
			return t.unsupportedError("uses its Turn after the run has ended")
		}
		f(&t.n.scheduler)
		return nil
	})
}

// Read implements wire.Engine. The dependency is recorded before the read, so that no change is missed.
func (t *runEngine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if wire.ConsistencyOf(ctx).Tail != nil {
		return t.unsupportedError("waits for variable " + id.String())
	}
	if err := t.locked(func(s *scheduler) { s.addDependency(t.job, dependency{id: id}) }); err != nil {
		return err
	}

	return t.engine.Read(ctx, id, use)
}

// Mutate implements wire.Engine.
func (t *runEngine) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	if err := t.locked(func(*scheduler) {}); err != nil {
		return err
	}
	return t.engine.Mutate(ctx, id, op)
}

// Keys implements wire.Engine.
func (t *runEngine) Keys(ctx context.Context, family string) ([]string, error) {
	if err := t.locked(func(s *scheduler) { s.addDependency(t.job, kindDependency(family)) }); err != nil {
		return nil, err
	}
	return t.engine.Keys(ctx, family)
}

// Follow implements wire.Engine.
func (t *runEngine) Follow(ctx context.Context, view string) (wire.Followed, error) {
	err := t.locked(func(s *scheduler) {
		for _, kind := range s.sourcesOf(view) {
			s.addDependency(t.job, kindDependency(kind))
		}
	})
	if err != nil {
		return nil, err
	}

	return t.engine.Follow(ctx, view)
}

func (s *scheduler) sourcesOf(view string) []string {
	if s.sources[view] == nil {
		s.sources[view] = s.n.sourcesOf(view)
	}
	return s.sources[view]
}

func (t *runEngine) id() wire.ID { return wire.NewID(t.job.process.name, t.job.key) }

// Load implements wire.Fenced, by which an invariant remembers its threshold crossings for one key. On silos that record is
// shared and fenced. Here each node has its own record, in its store.
func (t *runEngine) Load(context.Context) (record []byte, err error) {
	err = t.locked(func(*scheduler) { record = t.n.writeBuffer.invariantRecords[t.id()] })
	return record, err
}

// Save implements wire.Fenced.
func (t *runEngine) Save(ctx context.Context, record []byte) error {
	var stored *commit
	err := t.locked(func(*scheduler) {
		t.n.writeBuffer.setInvariantRecord(t.id(), record)
		stored = t.n.writeBuffer.nextCommit()
	})
	if err != nil {
		return err
	}

	return t.n.await(ctx, stored)
}

// Finish implements wire.Fenced.
func (t *runEngine) Finish(ctx context.Context, record []byte) error { return t.Save(ctx, record) }

// Caller implements wire.Fenced. It returns the engine for an invariant's action, whose reads record no dependency.
func (t *runEngine) Caller() wire.Engine { return t.engine }

// CrossingSuffix makes the ID of a threshold crossing unique. Each node numbers the crossings of a threshold by itself, so one
// number may stand for different crossings.
func (t *runEngine) CrossingSuffix() string { return "@" + t.n.incarnationID }

// sharedValue is a value that the runs of a process share.
type sharedValue struct {
	value     func() (any, error)
	createdAt time.Duration
	versions  map[string]uint64 // the versions of the kinds that the value was computed from; guarded by Node.mu
}

// outdated reports whether a kind has changed since v was computed from it.
func (s *scheduler) outdated(v *sharedValue) bool {
	for kind, version := range v.versions {
		if s.versions[kind] != version {
			return true
		}
	}

	return false
}

// Shared implements wire.Sharer: the runs of a process, one for each key, share a single computation of the named value. Each run
// that uses the value then depends on the kinds that it was computed from. An outdated value is computed again only when it is as
// old as the process's Round (its minimum interval between runs). A job that gets an outdated value is run again at that time. A
// failed computation is not kept.
func (t *runEngine) Shared(ctx context.Context, name string, compute func(context.Context, wire.Engine) (any, error)) (value any, err error) {
	p := t.job.process
	var v *sharedValue
	err = t.locked(func(s *scheduler) {
		v = p.shared[name]
		if v == nil || s.outdated(v) && s.now >= v.createdAt+p.kind.Round {
			v = &sharedValue{createdAt: s.now, versions: map[string]uint64{}}
			v.value = sync.OnceValues(func() (any, error) { return compute(ctx, sharedValueEngine{t.engine, v}) })
			p.shared[name] = v
		}
	})
	if err != nil {
		return nil, err
	}

	failed := true // stays true if the computation panics
	defer func() {
		_ = t.locked(func(s *scheduler) {
			for kind := range v.versions {
				s.addDependency(t.job, kindDependency(kind))
			}

			if failed {
				delete(p.shared, name)
			} else if s.outdated(v) {
				s.requestRun(t.job, v.createdAt+p.kind.Round)
			}
		})
	}()

	value, err = v.value()
	failed = err != nil
	return value, err
}

// sharedValueEngine is the engine of the function that computes a shared value. It allows only views, and records the versions of their
// sources.
type sharedValueEngine struct {
	engine
	target *sharedValue
}

var errViewsOnly = fmt.Errorf("%w: a shared value may depend on views alone", wire.ErrUnsupported)

func (sharedValueEngine) Read(context.Context, wire.ID, func(wire.Object)) error { return errViewsOnly }
func (sharedValueEngine) Mutate(context.Context, wire.ID, []byte) error          { return errViewsOnly }
func (sharedValueEngine) Keys(context.Context, string) ([]string, error)         { return nil, errViewsOnly }

func (t sharedValueEngine) Follow(ctx context.Context, view string) (wire.Followed, error) {
	s := &t.n.scheduler
	t.n.mu.Lock()
	for _, kind := range s.sourcesOf(view) {
		if _, read := t.target.versions[kind]; !read {
			t.target.versions[kind] = s.versions[kind]
		}
	}
	t.n.mu.Unlock()

	return t.engine.Follow(ctx, view)
}
