package dataflow

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An invariant is a process for each key of a family. Each run reads the variable's amount (a number that only grows: see
// variable.Growing) and the threshold, and compares them with the key's stored record (crossings). A new threshold crossing is
// saved as pending, then the action runs, and then the record is saved as done. A silo that takes the key over finds a pending
// crossing, and runs its action again.

// Limit lists the types that can be the threshold of an invariant: a constant, one register for all keys, or a register for each
// key. The threshold of a register that was never set is never reached.
type Limit[K comparable] interface {
	variable.Threshold | variable.Var[*variable.RegisterHandle[uint64]] | variable.Family[K, *variable.RegisterHandle[uint64]]
}

// Crossing is one occasion on which a variable has reached its threshold.
type Crossing struct {
	// ID is the idempotency key: it is the same each time that the action runs for this crossing, and no other crossing in the
	// cluster has it. A cluster that has reverted to an earlier state, as after a restore, gives different IDs to its new
	// crossings.
	ID string
	// Number counts the crossings of one key, from 1.
	Number uint64
	// Amount is the variable's amount when the crossing was detected, and Threshold is the amount that it had to reach.
	Amount, Threshold uint64
}

// CrossingOf returns the crossing for which an action runs. Pass it the context of the action, or of any grain that the action
// calls, on any silo. It is zero elsewhere, even in the durable calls, subscribers and sagas that the action starts.
func CrossingOf(ctx context.Context) Crossing { return Crossing(wire.WorkOf(ctx).Crossing) }

// Invariant declares a process that runs action when a variable of a family reaches its threshold: once in the whole cluster for
// each crossing. A variable crosses again if its threshold is raised, and it reaches the new threshold too.
//
// Each crossing is recorded in the replicated log before its action runs, so actions wait while there is no majority. An action
// runs again, with the same [Crossing], if it returned an error, or if its silo lost the key before the success was recorded. Calls
// and writes through c fail on a silo that has lost the key. The context of an action ends after a minute. The action and the
// grains that it calls see all writes of the transactions that have led to the crossing.
//
// A variable also crosses again after a time below its threshold, unless that time was too short to be noticed. A variable that
// was never written does not cross, even at a threshold of 0. Counting continues while actions wait.
//
// A crossing is saved like a grain's state: with the fencing token of its key's slot, so that a silo that has lost the slot
// cannot save.
func Invariant[K comparable, H variable.Growing, L Limit[K]](name string, family variable.Family[K, H],
	threshold L, action func(ctx context.Context, c grains.Caller, k K) error) Rule {
	r := ForEach(name, family, func(ctx context.Context, t *Turn, k K) error {
		amount, err := family.At(t, k).Amount(ctx)
		if err != nil {
			return err
		}
		fenced := t.engine.(wire.Fenced)
		return enforce(ctx, fenced, amount, thresholdReader(threshold, t, k), func(c Crossing) error {
			c.ID = fmt.Sprintf("%s/%s/%d", escape(name), escape(t.key), c.Number) + c.ID
			// WithCause lets the action see the writes of the transactions that have committed. WithWork attaches the crossing, for
			// CrossingOf.
			actionCtx := wire.WithWork(wire.WithCause(ctx, 0), wire.Work{Crossing: wire.Crossing(c)})

			return action(actionCtx, wire.NewCaller(fenced.Caller()), k)
		})
	})
	r.kind.Acts = true // runs have side effects outside of variables
	return r
}

// thresholdReading is the result of reading a threshold.
type thresholdReading struct {
	isSet   bool
	deleted bool // the register is deleted, so a crossing may be pending although the threshold is not set
	value   uint64
	written int64 // the timestamp of its register, or 0 for a constant
}

// thresholdReader returns a function that reads the threshold of a key.
func thresholdReader[K comparable, L Limit[K]](threshold L, t *Turn, k K) func(context.Context) (thresholdReading, error) {
	var register *variable.RegisterHandle[uint64]
	switch l := any(threshold).(type) {
	case variable.Threshold:
		return func(context.Context) (thresholdReading, error) {
			return thresholdReading{isSet: true, value: uint64(l)}, nil
		}
	case variable.Var[*variable.RegisterHandle[uint64]]:
		register = l.On(t)
	case variable.Family[K, *variable.RegisterHandle[uint64]]:
		register = l.At(t, k)
	}

	return func(ctx context.Context) (l thresholdReading, err error) {
		err = register.Read(ctx, func(r *crdt.Register[uint64]) {
			l.value, l.isSet = r.Get()
			l.written = r.Timestamp()
		})

		if silo, ok := t.engine.(siloTurn); ok && !l.isSet {
			l.deleted = silo.IsDeleted(register.ID())
		}

		return l, err
	}
}

// enforce runs the action of a pending crossing. Then it records and runs the next crossing, if one is due. A crossing is pending
// until its action has succeeded. The ID that act receives is only crossings.suffix: act prepends the name, the key and the
// number. fenced loads and saves the key's record. Its Finish is like Save, but the next Load repeats it if it has failed.
func enforce(ctx context.Context, fenced wire.Fenced, amount uint64,
	readThreshold func(context.Context) (thresholdReading, error), act func(Crossing) error,
) error {
	threshold, err := readThreshold(ctx)
	if err != nil || !threshold.isSet && !threshold.deleted {
		return err
	}

	b, err := fenced.Load(ctx)
	if err != nil {
		return err
	}

	stored, err := decodeCrossings(b)
	for err == nil {
		if stored.pending {
			if err := act(Crossing{ID: stored.suffix, Number: stored.number, Amount: stored.amount, Threshold: stored.threshold}); err != nil {
				return err
			}

			stored.pending = false
			err = fenced.Finish(ctx, stored.encode())
			continue
		}

		if threshold.deleted || stored.updated(amount, threshold) == stored {
			return nil
		}

		// The record is about to change. This silo's copy of the threshold may be stale, so read it from a majority first.
		var confirmed thresholdReading
		confirmed, err = readThreshold(variable.WithLevel(ctx, variable.Majority))
		if err != nil {
			break
		}

		if confirmed.written > threshold.written {
			threshold = confirmed
		}

		if next := stored.updated(amount, threshold); next != stored {
			if cluster, ok := fenced.(interface{ CrossingSuffix() string }); ok && next.pending {
				next.suffix = cluster.CrossingSuffix()
			}
			stored = next
			err = fenced.Save(ctx, next.encode())
		}
	}

	return err
}

// crossings is the record of an invariant for one key. It is stored.
//
//pb:options decode=decodeCrossings
type crossings struct {
	number    uint64 `pb:"1"` // the number of the last crossing
	amount    uint64 `pb:"2"`
	threshold uint64 `pb:"3"`
	written   int64  `pb:"4,zigzag"` // the timestamp of the threshold: see thresholdReading.written
	pending   bool   `pb:"5"`        // its action has not succeeded yet
	reached   bool   `pb:"6"`        // no threshold since the last crossing has been above the amount
	// suffix is the end of the ID of the last crossing. It is needed because a cluster that has reverted to an earlier state may
	// have given the same number to another crossing.
	suffix string `pb:"7"`
}

// updated returns the record that results from reading an amount and a threshold. Either may be older than what another silo has
// recorded. The amount only grows, so the larger amount counts. There are three cases:
//   - A threshold that is older than the recorded one is ignored.
//   - A new crossing is recorded if it is the first, follows a time below the threshold, or reaches a higher threshold.
//   - If the threshold has risen above the amount, the variable may cross again.
func (r crossings) updated(amount uint64, l thresholdReading) crossings {
	amount = max(amount, r.amount)
	switch {
	case l.written != 0 && l.written < r.written:
	case amount >= l.value && (!r.reached || l.value > r.threshold):
		return crossings{r.number + 1, amount, l.value, l.written, true, true, ""}
	case amount < l.value && r.reached && l.written != 0: // not for a constant: two builds may have different constants, and own the key alternately
		r.written = l.written
		r.reached = false
	}

	return r
}

func (r crossings) encode() []byte { return putCrossings(nil, &r) }
