package ledgers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// variables models package grains/variable/host for variables that only transactions change. It has all of them, as far as one
// replica of ledger 0 has come. It implements engine.Variables.
type variables struct {
	w        *world
	progress model.Signal

	mu       sync.Mutex
	objects  map[wire.ID]wire.Object
	position uint64
}

func newVariables(w *world) *variables { return &variables{w: w, objects: map[wire.ID]wire.Object{}} }

func (w *world) latticeOf(id wire.ID) wire.Lattice { return w.kinds[id.Kind()].Variable().Lattice }

// ledgerConfig models Lattices.LedgerConfig of package cluster/silo/internal/versions. Ledger 0 waits for a silo that never
// confirms a delta, so each of its snapshots has all variables.
func (w *world) ledgerConfig(number int) commit.Config {
	if number > 0 {
		return commit.Config{Number: number}
	}

	return commit.Config{
		Silos: []string{"archive"},
		Effect: func(id wire.ID, own, op []byte) (delta, newOwn []byte, err error) {
			return w.latticeOf(id).Effect(commit.Actor, own, op)
		},
		EffectAfter: func(id wire.ID, own, op []byte, past wire.Past) (delta, newOwn []byte, err error) {
			return w.latticeOf(id).(wire.LateLattice).EffectAfter(commit.Actor, own, op, past)
		},
		Object: func(id wire.ID) wire.Object { return w.latticeOf(id).New() },
	}
}

// drain joins the new deltas of a ledger, which applies nothing meanwhile.
func (v *variables) drain(ledger *commit.Ledger) {
	defer v.progress.Raise()
	v.mu.Lock()
	defer v.mu.Unlock()

	ledger.Drain(func(d commit.Delta) {
		if _, err := v.object(d.Variable).Join(d.Bytes); err != nil {
			v.w.Fail("variables", "cannot join a delta of %v: %v", d.Variable, err)
		}
	})
	v.position = ledger.Pos()
}

// object returns the state of a variable. v.mu is held.
func (v *variables) object(id wire.ID) wire.Object {
	if v.objects[id] == nil {
		v.objects[id] = v.w.latticeOf(id).New()
	}

	return v.objects[id]
}

// ReadAt implements engine.Variables.
func (v *variables) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (at uint64, err error) {
	hasArrived := func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()

		return v.position >= after
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if !v.progress.Await(ctx, hasArrived) {
		return 0, fmt.Errorf("variable %v: the replica has not reached position %d: %w", id, after, wire.ErrNotExecuted)
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	use(v.object(id))

	return v.position, nil
}

// Read implements engine.Variables.
func (v *variables) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := v.ReadAt(ctx, id, 0, use)

	return err
}

// Prepare implements engine.Variables.
func (v *variables) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	var refused error
	at, err = v.ReadAt(ctx, id, after, func(o wire.Object) { prepared, refused = o.Prepare(time.Now().UnixNano(), op) })

	return prepared, at, errors.Join(err, refused)
}

// Committed implements engine.Variables. Only plain reads would need it, and no checker relies on those.
func (*variables) Committed(wire.ID, uint64) {}

// Mutate implements engine.Variables.
func (*variables) Mutate(context.Context, wire.ID, []byte) error { return wire.ErrUnsupported }

// Keys implements engine.Variables.
func (*variables) Keys(context.Context, string) ([]string, error) { return nil, wire.ErrUnsupported }
