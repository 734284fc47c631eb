package host

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file changes the stored state of a grain without running the grain's code: for migrations, indexes and administrators'
// commands. The change takes a turn, so it cannot race with a save of the grain. If the grain is active, the version that it
// remembers is then out of date. rewrittenRecords notes that for the grain's next save (durable.go).

// Rewrite loads a record of a grain's durable state, passes its value to change, and saves the result unless that is nil. change
// is not called if there is no value. Rewrite takes a turn of the grain, so no save runs concurrently. It does not activate the
// grain, and leaves nothing in memory. The error is a *view.Refusal if this silo does not serve the grain.
func (h *Host) Rewrite(ctx context.Context, id wire.ID, field states.Field, change func(value []byte) ([]byte, error)) error {
	return h.rewrite(ctx, id, "the backfill", rewrite{field: field, change: func(value []byte, found bool) ([]byte, error) {
		if !found {
			return nil, nil
		}
		return change(value)
	}})
}

// Replace is Rewrite for a change that gives the value another meaning. It calls change even if there is no value. An active
// grain is then deactivated, and can no longer save the field.
func (h *Host) Replace(ctx context.Context, id wire.ID, field states.Field, change func(value []byte, found bool) ([]byte, error)) error {
	return h.rewrite(ctx, id, "an administrator", rewrite{field: field, change: change, replaces: true})
}

func (h *Host) rewrite(ctx context.Context, id wire.ID, requester string, r rewrite) error {
	return h.runWithoutGrain(ctx, id, requester, func(a *activation) runner {
		r.a = a
		return r
	})
}

// runWithoutGrain takes a turn of a grain without activating it. requester names the caller, for errors and the log.
func (h *Host) runWithoutGrain(ctx context.Context, id wire.ID, requester string, newRunner func(*activation) runner) error {
	kind := h.Kinds[id.Kind()].Grain()
	if kind.ChoosesSlot() {
		// State from before //grain:place is in the slot of the grain's hash. Record that slot, unless one is recorded.
		if err := h.Directory.Record(ctx, id, view.Slot(id)); err != nil {
			return err
		}
	}

	for {
		a, err := h.findOrCreate(id, kind)
		if err != nil {
			return err
		}

		v, err := a.run(ctx, &request{method: hostMethod, name: requester, runner: newRunner(a), internal: true, withoutGrain: true})
		if v == notRun {
			err = h.afterNotRun(a, err)
		}

		if err != errEnded {
			if a.scheduler.endIfUnused() {
				h.discard(a, "only "+requester+" has used it")
			}
			return err
		}

		h.awaitSuccessor(ctx, a)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// rewrite is the runner for the turn of a Rewrite.
type rewrite struct {
	a        *activation
	field    states.Field
	change   func(value []byte, found bool) ([]byte, error)
	replaces bool
}

// Run implements runner.
func (r rewrite) Run(ctx context.Context, _ any) error {
	a := r.a
	owner := r.a.owner()
	a.scheduler.lock()
	active := a.scheduler.impl != nil
	a.scheduler.unlock()

	if active { // even a load may change the version
		// The argument false means that the value keeps its meaning, so the grain's next save only has to load the version.
		a.host.durable.rewritten.add(a, r.field.Number, false)
	}

	records, err := a.host.States.Load(ctx, owner, []states.Field{r.field})
	if err != nil {
		return err
	}

	value, err := r.change(records[0].Value, records[0].Version != "")
	if err != nil || value == nil {
		return err
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	if active && r.replaces { // even if the save fails, because the provider may have applied it
		a.host.durable.rewritten.add(a, r.field.Number, true)
		defer a.DeactivateFor(wire.DeactivatedStateChanged)
	}

	_, err = a.host.States.Save(ctx, owner, r.field, states.Record{Version: records[0].Version, Value: value})
	return err
}

// rewrittenRecords tracks the records that Rewrite has touched while their grain was active. The grain's next save then reloads
// the version, or fails if the value was replaced. Few activations have such a record, so they have no field for it.
type rewrittenRecords struct {
	count        atomic.Int64 // the length of byActivation
	mu           sync.Mutex
	byActivation map[stateOwner]map[uint32]bool // for each record, whether its value was replaced
}

func (s *rewrittenRecords) add(a stateOwner, record uint32, replaced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byActivation == nil {
		s.byActivation = map[stateOwner]map[uint32]bool{}
	}
	if s.byActivation[a] == nil {
		s.byActivation[a] = map[uint32]bool{}
	}

	s.byActivation[a][record] = s.byActivation[a][record] || replaced
	s.count.Store(int64(len(s.byActivation)))
}

// take reports whether a record was rewritten. It forgets that, unless the value was replaced.
func (s *rewrittenRecords) take(a stateOwner, record uint32) (wasRewritten, replaced bool) {
	if s.count.Load() == 0 {
		return false, false
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	replaced, wasRewritten = s.byActivation[a][record]
	if replaced {
		return true, true
	}

	delete(s.byActivation[a], record)
	if len(s.byActivation[a]) == 0 {
		s.forget(a)
	}

	return wasRewritten, false
}

// end forgets an activation that is gone.
func (s *rewrittenRecords) end(a stateOwner) {
	if s.count.Load() > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget(a)
	}
}

func (s *rewrittenRecords) forget(a stateOwner) {
	delete(s.byActivation, a)
	if len(s.byActivation) == 0 {
		s.byActivation = nil // a map does not shrink
	}
	s.count.Store(int64(len(s.byActivation)))
}
