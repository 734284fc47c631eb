package host

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file changes the stored state of a grain without running the grain's code: for migrations, indexes and
// administrators' commands. The change takes a turn, so it cannot race with a save of the grain. If the grain is active, the
// version that it remembers is then out of date. The table rewritten notes that for the grain's next save (durable.go).

// Rewrite loads a record of a grain's durable state, and saves what change makes of its value, unless that is nil.
// Change is not called where there is no value. Rewrite takes a turn of the grain, so no save runs beside it. It does not
// activate the grain, and leaves nothing in memory. The error is a *view.Refusal if this silo does not serve the grain.
func (h *Host) Rewrite(ctx context.Context, id wire.ID, field states.Field, change func(value []byte) ([]byte, error)) error {
	return h.rewrite(ctx, id, "the backfill", rewrite{field: field, change: func(value []byte, found bool) ([]byte, error) {
		if !found {
			return nil, nil
		}
		return change(value)
	}})
}

// Replace is Rewrite for a change that gives the value another meaning. It calls change also if there is no value. An
// active grain then leaves memory, and cannot save the field any more.
func (h *Host) Replace(ctx context.Context, id wire.ID, field states.Field, change func(value []byte, found bool) ([]byte, error)) error {
	return h.rewrite(ctx, id, "an administrator", rewrite{field: field, change: change, replaces: true})
}

func (h *Host) rewrite(ctx context.Context, id wire.ID, by string, r rewrite) error {
	return h.runWithoutGrain(ctx, id, by, func(a *activation) runner {
		r.a = a
		return r
	})
}

// runWithoutGrain takes a turn of a grain without activating it. By names who asks, for errors and the log.
func (h *Host) runWithoutGrain(ctx context.Context, id wire.ID, by string, at func(*activation) runner) error {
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

		v, err := a.run(ctx, &request{method: hostMethod, name: by, what: at(a), internal: true, withoutGrain: true})
		if v == notRun {
			err = h.afterNotRun(a, err)
		}

		if err != errEnded {
			if a.gate.endIfUnused() {
				h.discard(a, "only "+by+" has used it")
			}
			return err
		}

		h.awaitSuccessor(ctx, a)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// rewrite is the turn of a Rewrite.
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
	a.gate.lock()
	active := a.gate.impl != nil
	a.gate.unlock()

	if active { // even a load may change the version
		// false: the value keeps its meaning, so the grain's next save only has to load the version.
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

	if active && r.replaces { // also if the save fails, because it may have arrived
		a.host.durable.rewritten.add(a, r.field.Number, true)
		defer a.DeactivateFor(wire.DeactivatedStateChanged)
	}

	_, err = a.host.States.Save(ctx, owner, r.field, states.Record{Version: records[0].Version, Value: value})
	return err
}

// rewritten notes the records that Rewrite has touched under an active grain. The grain's next save then loads the
// version anew, or fails if the value was replaced. Few activations have such a record, so they have no field for it.
type rewritten struct {
	count atomic.Int64 // of all
	mu    sync.Mutex
	all   map[stateOwner]map[uint32]bool // whether its value was replaced
}

func (s *rewritten) add(a stateOwner, record uint32, replaced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.all == nil {
		s.all = map[stateOwner]map[uint32]bool{}
	}
	if s.all[a] == nil {
		s.all[a] = map[uint32]bool{}
	}

	s.all[a][record] = s.all[a][record] || replaced
	s.count.Store(int64(len(s.all)))
}

// take says whether a record was rewritten. It forgets that, unless the value was replaced.
func (s *rewritten) take(a stateOwner, record uint32) (was, replaced bool) {
	if s.count.Load() == 0 {
		return false, false
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	replaced, was = s.all[a][record]
	if replaced {
		return true, true
	}

	delete(s.all[a], record)
	if len(s.all[a]) == 0 {
		s.forget(a)
	}

	return was, false
}

// end forgets an activation that is gone.
func (s *rewritten) end(a stateOwner) {
	if s.count.Load() > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget(a)
	}
}

func (s *rewritten) forget(a stateOwner) {
	delete(s.all, a)
	if len(s.all) == 0 {
		s.all = nil // a map does not shrink
	}
	s.count.Store(int64(len(s.all)))
}
