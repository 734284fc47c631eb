package dataflow

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An invariant is a process for each key of a family. Each run reads the variable's amount and the threshold, and compares
// them with the key's stored record (crossings). A new crossing is saved as pending, then the action runs, and then the
// record is saved as done. A silo that takes the key over finds a pending crossing, and runs its action again.

// Limit is what can be the threshold of an invariant: a constant, one register for all keys, or a register for each key. A
// register that was never set is never reached.
type Limit[K comparable] interface {
	variable.Threshold | variable.Var[*variable.RegisterHandle[uint64]] | variable.Family[K, *variable.RegisterHandle[uint64]]
}

// Crossing is one occasion on which a variable has reached its threshold.
type Crossing struct {
	// ID is the idempotency key: it is the same each time that the action runs for this crossing, and no other crossing in the
	// cluster has it. A cluster that has gone back in time gives other IDs to its new crossings.
	ID string
	// Number counts the crossings of one key, from 1.
	Number uint64
	// Amount is what the variable had when the crossing was noticed, and Threshold what it had to reach.
	Amount, Threshold uint64
}

// CrossingOf returns the crossing for which an action runs. Give it the context of the action, or of any grain that the action
// calls, on any silo. It is zero elsewhere, also in the durable calls, subscribers and sagas that the action starts.
func CrossingOf(ctx context.Context) Crossing { return Crossing(wire.WorkOf(ctx).Crossing) }

// Invariant declares a process that runs action when a variable of a family reaches its threshold: once in the whole cluster
// for each crossing. A variable crosses again if its threshold is raised, and it reaches that one too.
//
// Each crossing is recorded in the replicated log before its action runs, so actions wait while there is no majority. An action
// runs again, with the same [Crossing], if it returned an error, or if its silo lost the key before the success was recorded. Calls
// and writes through c fail on a silo that has lost the key. The context of an action ends after a minute. The action and the
// grains that it calls see all writes of the transactions that have led to the crossing.
//
// A variable also crosses again after a time below its threshold, unless that time was too short to be noticed. A
// variable that was never written does not cross, even at a threshold of 0. Counting goes on while actions wait.
//
// A crossing is saved under the fencing token of its slot, as a grain saves its state.
func Invariant[K comparable, H variable.Growing, L Limit[K]](name string, of variable.Family[K, H],
	threshold L, action func(ctx context.Context, c grains.Caller, k K) error) Rule {
	r := ForEach(name, of, func(ctx context.Context, t *Turn, k K) error {
		amount, err := of.At(t, k).Amount(ctx)
		if err != nil {
			return err
		}
		fenced := t.engine.(wire.Fenced)
		return enforce(ctx, fenced, amount, limitOf(threshold, t, k), func(c Crossing) error {
			c.ID = fmt.Sprintf("%s/%s/%d", escape(name), escape(t.key), c.Number) + c.ID
			acting := wire.WithWork(wire.WithCause(ctx, 0), wire.Work{Crossing: wire.Crossing(c)})

			return action(acting, wire.NewCaller(fenced.Caller()), k)
		})
	})
	r.kind.Acts = true
	return r
}

// limit is a threshold as it was read.
type limit struct {
	set     bool
	deleted bool // the register is deleted, so a crossing may be pending although the threshold is not set
	n       uint64
	written int64 // the timestamp of its register; 0: it is a constant
}

// limitOf returns a function that reads the threshold of a key.
func limitOf[K comparable, L Limit[K]](threshold L, t *Turn, k K) func(context.Context) (limit, error) {
	var register *variable.RegisterHandle[uint64]
	switch l := any(threshold).(type) {
	case variable.Threshold:
		return func(context.Context) (limit, error) { return limit{set: true, n: uint64(l)}, nil }
	case variable.Var[*variable.RegisterHandle[uint64]]:
		register = l.On(t)
	case variable.Family[K, *variable.RegisterHandle[uint64]]:
		register = l.At(t, k)
	}

	return func(ctx context.Context) (l limit, err error) {
		err = register.Read(ctx, func(r *crdt.Register[uint64]) {
			l.n, l.set = r.Get()
			l.written = r.Timestamp()
		})

		if silo, ok := t.engine.(siloTurn); ok && !l.set {
			l.deleted = silo.IsDeleted(register.ID())
		}

		return l, err
	}
}

// enforce runs the action of a pending crossing. Then it records and runs the next crossing, if one is due. The ID that act
// gets is only the suffix: act puts the name, the key and the number before it.
func enforce(ctx context.Context, f wire.Fenced, amount uint64, read func(context.Context) (limit, error), act func(Crossing) error) error {
	l, err := read(ctx)
	if err != nil || !l.set && !l.deleted {
		return err
	}

	b, err := f.Load(ctx)
	if err != nil {
		return err
	}

	r, err := decodeCrossings(b)
	for err == nil {
		if r.pending {
			if err := act(Crossing{ID: r.suffix, Number: r.number, Amount: r.amount, Threshold: r.threshold}); err != nil {
				return err
			}

			r.pending = false
			err = f.Finish(ctx, r.encode())
			continue
		}

		if l.deleted || r.after(amount, l) == r {
			return nil
		}

		// The record is to change. This silo's copy of the threshold may be old, so ask a majority first.
		var confirmed limit
		confirmed, err = read(variable.WithLevel(ctx, variable.Majority))
		if err != nil {
			break
		}

		if confirmed.written > l.written {
			l = confirmed
		}

		if next := r.after(amount, l); next != r {
			if cluster, ok := f.(interface{ CrossingSuffix() string }); ok && next.pending {
				next.suffix = cluster.CrossingSuffix()
			}
			r = next
			err = f.Save(ctx, next.encode())
		}
	}

	return err
}

// crossings is the record of an invariant for one key. It is stored.
//
//pb:options decode=decodeCrossings
type crossings struct {
	number    uint64 `pb:"1"` // of the last crossing
	amount    uint64 `pb:"2"`
	threshold uint64 `pb:"3"`
	written   int64  `pb:"4,zigzag"` // see limit
	pending   bool   `pb:"5"`        // its action has not succeeded yet
	reached   bool   `pb:"6"`        // no threshold since was above the amount
	// suffix ends the ID of the last crossing. A cluster that has gone back in time may have given the same number to another.
	suffix string `pb:"7"`
}

// after returns the record after an amount and a threshold were read. Either may be older than what another silo recorded.
// The amount only grows, so the larger one counts. The three cases are a threshold that is older than the recorded one,
// which is ignored; a new crossing, which is the first, follows a time below the threshold, or reaches a higher one; and a
// threshold that has risen above the amount, after which the variable may cross again.
func (r crossings) after(amount uint64, l limit) crossings {
	amount = max(amount, r.amount)
	switch {
	case l.written != 0 && l.written < r.written:
	case amount >= l.n && (!r.reached || l.n > r.threshold):
		return crossings{r.number + 1, amount, l.n, l.written, true, true, ""}
	case amount < l.n && r.reached && l.written != 0: // not for a constant: two builds may differ in it, and own the key in turn
		r.written = l.written
		r.reached = false
	}

	return r
}

func (r crossings) encode() []byte { return putCrossings(nil, &r) }
