package dataflow

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TriggerEach declares a process that runs action at least once after each change of a variable of a family, whoever has made
// the change and whichever silos die. The action may call grains and begin atomic blocks.
//
//	var arm = dataflow.TriggerEach("arm", Due, func(ctx context.Context, c grains.Caller, card CardID) error {
//		return GetCard(c, card).Rearm(ctx)
//	})
//
// One run may stand for several changes, and a run may be repeated. So the action, or the grain that it calls, reads the
// variable and acts on what it finds. All replicas that are up have the change before the action runs. If one is down, the
// action runs once more when that is back or removed. So the last run sees the change at any level. If a transaction has
// made the change, the action and the grains that it calls see all its writes. A new trigger runs once for each variable that
// was ever written.
//
// An action that fails is repeated until it succeeds. Its context ends after a minute, so leave long work to a durable method.
// Actions wait while the silos have no majority. Calls and writes through c fail on a silo that has lost the key.
//
// Deleting a variable ends its trigger, even if an action has not succeeded yet. An action that is under way may read the empty value.
//
// Only its own variable starts a trigger. A renamed trigger counts as a new one. An action runs as the silo, and one
// that panics counts as failed. Other keys go on while up to 256 actions wait on a silo. The durable calls of the last
// action see the change too.
//
// Nothing polls. After an action has succeeded, the ledger records the hash of the variable's state. That takes one
// entry each time, and one record for each key, which stays. A silo compares the two hashes when the variable changes,
// and when it gets the key. So it misses no change after a death, a move or a restore.
func TriggerEach[K comparable, H any](name string, of variable.Family[K, H], action func(ctx context.Context, c grains.Caller, k K) error) Rule {
	r := ForEach(name, of, func(ctx context.Context, t *Turn, k K) error {
		return trigger(ctx, t, wire.NewID(of.Name, t.key), func(c grains.Caller) error { return action(wire.WithCause(ctx, 0), c, k) })
	})
	r.kind.Acts = true
	return r
}

// Trigger is [TriggerEach] for a single variable.
func Trigger[H any](name string, of variable.Var[H], action func(ctx context.Context, c grains.Caller) error) Rule {
	r := Process(name, func(ctx context.Context, t *Turn) error {
		return trigger(ctx, t, wire.NewID(of.Name, ""), func(c grains.Caller) error { return action(wire.WithCause(ctx, 0), c) })
	})
	r.kind.Acts = true
	r.kind.Watches = of.Name

	return r
}

// siloTurn is what triggers and invariants need of a Turn's engine. Package dataflow/host implements it on silos.
type siloTurn interface {
	wire.Fenced
	// Align returns the hash of a state of the variable that all replicas that are up have. It includes this silo's copy.
	// absent stands for the replicas that are down. Unless it is 0, the process runs again when they may have changed.
	Align(ctx context.Context, variable wire.ID) (hash, absent uint64, err error)
	// IsDeleted says whether this silo knows that a variable is deleted.
	IsDeleted(variable wire.ID) bool
}

// trigger acts unless the record says that the variable's state was handled. No queue is needed: the variable and the record
// are both durable, and whichever silo gets the key compares them.
func trigger(ctx context.Context, t *Turn, id wire.ID, act func(grains.Caller) error) error {
	silo, ok := t.engine.(siloTurn)
	if !ok {
		return fmt.Errorf("the trigger of %s: %w: triggers run on silos only, so leave it out here", id, wire.ErrUnsupported)
	}

	var now handled
	if err := t.engine.Read(ctx, id, func(o wire.Object) { now.hash = o.Hash() }); err != nil || now.hash == 0 {
		return err
	}

	record, err := silo.Load(ctx)
	if err != nil {
		return err
	}

	last, err := decodeHandled(record)
	if err != nil || last.covers(now) {
		return err
	}

	caller := wire.NewCaller(silo.Caller()) // from here on, waiting takes no worker from other keys

	// Align first: this silo's copy may be behind the record, and the action must not read a replica that lacks the change.
	now.hash, now.absent, err = silo.Align(ctx, id)
	if err != nil || last.covers(now) || silo.IsDeleted(id) {
		return err
	}
	if err := act(caller); err != nil {
		return err
	}

	return silo.Finish(ctx, now.encode())
}

// handled is the record of a trigger for one key. It is stored. Its fields have numbers that crossings lacks, so an invariant
// and a trigger that follow each other under one name do not misread each other.
//
//pb:options decode=decodeHandled
type handled struct {
	hash   uint64 `pb:"15"` // of the last state for which the action has succeeded
	absent uint64 `pb:"16"` // the replicas that were down then; see siloTurn
}

// covers says that the action need not run. A replica that was down may have come back without the state, and the action or a
// durable call of it may have read there.
func (r handled) covers(now handled) bool {
	return r.hash == now.hash && (r.absent == 0 || r.absent == now.absent)
}

func (r handled) encode() []byte { return putHandled(nil, &r) }
