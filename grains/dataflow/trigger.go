package dataflow

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TriggerEach declares a process that runs action at least once after each change of a variable of a family, whoever has made the
// change and whichever silos die. The action may call grains and begin transactions.
//
//	var arm = dataflow.TriggerEach("arm", Due, func(ctx context.Context, c grains.Caller, card CardID) error {
//		return GetCard(c, card).Rearm(ctx)
//	})
//
// One run may cover several changes, and a run may be repeated. So the action, or the grain that it calls, reads the variable and
// acts on what it finds. All replicas that are up have the change before the action runs. If one is down, the action runs once
// more when that replica is back or removed. So the last run sees the change at any consistency level. If a transaction has made
// the change, the action and the grains that it calls see all its writes. A new trigger runs once for each variable that was ever
// written.
//
// An action that fails is repeated until it succeeds. Its context ends after a minute, so leave long work to a durable method.
// Actions wait while the silos have no majority. Calls and writes through c fail on a silo that has lost the key.
//
// Deleting a variable ends its trigger, even if an action has not succeeded yet. An action that is under way may read the empty value.
//
// Only its own variable starts a trigger. A renamed trigger counts as a new one. An action runs with the silo's own authority,
// and one that panics counts as failed. Other keys continue while up to 256 actions wait on a silo. The durable calls of the last
// action see the change too.
//
// Nothing polls. After an action has succeeded, the ledger records the hash of the variable's state. That takes one entry each
// time, and one record for each key, which is kept permanently. A silo compares the two hashes when the variable changes, and
// when it takes over the key. So it misses no change after a silo's death, a move of the key to another silo, or a restore.
func TriggerEach[K comparable, H any](name string, family variable.Family[K, H], action func(ctx context.Context, c grains.Caller, k K) error) Rule {
	r := ForEach(name, family, func(ctx context.Context, t *Turn, k K) error {
		// WithCause lets the action see the writes of the transactions that have committed.
		return trigger(ctx, t, wire.NewID(family.Name, t.key), func(c grains.Caller) error { return action(wire.WithCause(ctx, 0), c, k) })
	})
	r.kind.Acts = true // runs have side effects outside of variables
	return r
}

// Trigger is [TriggerEach] for a single variable.
func Trigger[H any](name string, source variable.Var[H], action func(ctx context.Context, c grains.Caller) error) Rule {
	r := Process(name, func(ctx context.Context, t *Turn) error {
		return trigger(ctx, t, wire.NewID(source.Name, ""), func(c grains.Caller) error { return action(wire.WithCause(ctx, 0), c) })
	})
	r.kind.Acts = true
	r.kind.Watches = source.Name

	return r
}

// siloTurn is the interface that triggers and invariants require of a Turn's engine. Package dataflow/host implements it on
// silos.
type siloTurn interface {
	wire.Fenced
	// Align returns the hash of a state of the variable that all live replicas have. That state includes this silo's copy. absent
	// identifies the set of replicas that are down. Unless it is 0, the process runs again when that set may have changed.
	Align(ctx context.Context, variable wire.ID) (hash, absent uint64, err error)
	// IsDeleted reports whether this silo knows that a variable is deleted.
	IsDeleted(variable wire.ID) bool
}

// trigger runs the action unless the record shows that the variable's state was already handled. No queue is needed: the variable
// and the record are both durable, and whichever silo takes over the key compares them.
func trigger(ctx context.Context, t *Turn, id wire.ID, act func(grains.Caller) error) error {
	silo, ok := t.engine.(siloTurn)
	if !ok {
		return fmt.Errorf("the trigger of %s: %w: triggers run on silos only, so leave it out here", id, wire.ErrUnsupported)
	}

	var current handled
	if err := t.engine.Read(ctx, id, func(o wire.Object) { current.hash = o.Hash() }); err != nil || current.hash == 0 {
		return err
	}

	record, err := silo.Load(ctx)
	if err != nil {
		return err
	}

	last, err := decodeHandled(record)
	if err != nil || last.covers(current) {
		return err
	}

	caller := wire.NewCaller(silo.Caller()) // from here on, waiting does not occupy a worker that other keys need

	// Call Align first: this silo's copy may be behind the record, and the action must not read a replica that lacks the change.
	current.hash, current.absent, err = silo.Align(ctx, id)
	if err != nil || last.covers(current) || silo.IsDeleted(id) {
		return err
	}
	if err := act(caller); err != nil {
		return err
	}

	return silo.Finish(ctx, current.encode()) // saves the record; if that fails, the next Load repeats the save
}

// handled is the stored record of a trigger for one key. Its field numbers differ from those of crossings, so if a trigger
// replaces an invariant under the same name, or vice versa, neither misreads the other's record.
//
//pb:options decode=decodeHandled
type handled struct {
	hash   uint64 `pb:"15"` // the hash of the last state for which the action has succeeded
	absent uint64 `pb:"16"` // the replicas that were down then; see siloTurn
}

// covers reports whether the action need not run for the current state. It must run again if the set of absent replicas has
// changed: a replica that was down may have come back without the state, and the action or one of its durable calls may have read
// from that replica.
func (r handled) covers(current handled) bool {
	return r.hash == current.hash && (r.absent == 0 || r.absent == current.absent)
}

func (r handled) encode() []byte { return putHandled(nil, &r) }
