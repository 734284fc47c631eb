package variable

import (
	"context"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the non-generic implementation of a Register, whose value is held as an encoding (see encoding.go). The
// replica uses the operations in newRegisterLattice: prepare gives a write its timestamp, and effect adds the id of the writing
// replica (actor). The typed handle (register.go), hooks and moves call the methods of registerLattice.

type encodedRegister = crdt.Register[encoding]

// registerLattice is the wire.Lattice of a Register, and implements registerImpl.
type registerLattice struct {
	typedLattice[*encodedRegister, crdt.RegisterOp[encoding]]
}

// newRegister returns the lattice of a register as a dataflow source. codec is the typed codec.
//
//go:noinline
func newRegister(codec any, values *elementType) sourceLattice {
	l := newRegisterLattice(codec, values)
	return asSource(l, flow.RegisterElements(values.codec)).withValues(l.values)
}

func newRegisterLattice(codec any, values *elementType) *registerLattice {
	type operation = crdt.RegisterOp[string]

	// timestampOnly returns a register with the same timestamp and actor, which is all that an operation observes.
	timestampOnly := func(r *encodedRegister) *crdt.Register[string] {
		if r.IsEmpty() {
			return nil
		}
		return crdt.NewRegister(verbatim).Set(r.Timestamp(), r.Actor(), "")
	}

	return &registerLattice{typedLattice[*encodedRegister, crdt.RegisterOp[encoding]]{
		name: "Register", codecs: codec,
		print: func(r *encodedRegister) string {
			if v, present := r.Get(); present {
				return fmt.Sprintf("Register(%s at %d by %d)", values.print(v), r.Timestamp(), r.Actor())
			}
			return r.String()
		},
		states: crdt.RegisterCodec(values.codec), ops: registerOps(values.codec),
		values:     values.variableValues(func(op []byte, values wire.Codec[string]) { _, _ = crdt.DecodeRegisterOp(op, values) }),
		hasContent: func(r *encodedRegister) bool { return !r.IsEmpty() },
		operations: &typedOperations[*encodedRegister, *crdt.Register[string], operation]{
			ops: registerOps(values.rawCodec), deltas: crdt.RegisterCodec(verbatim), effect: effectWithActor(operation.EffectAs),
			admit: func(op operation, r *encodedRegister, a *crdt.Admission) {
				a.Writes(op.Timestamp, r.Timestamp())
			},
			prepare: func(r *encodedRegister, op operation, now int64) operation {
				return prepareRegister(timestampOnly(r), op, now)
			},
			// A transaction's write gets a timestamp above those of earlier transactions (ObserveLate).
			rebase: rebaseWith(func(r *encodedRegister, op operation) operation { return timestampOnly(r).ObserveLate(op) }, nil),
		},
	}}
}

func registerOps[V any](value wire.Codec[V]) wire.Codec[crdt.RegisterOp[V]] {
	return wire.Codec[crdt.RegisterOp[V]]{
		Append: func(b []byte, op crdt.RegisterOp[V]) []byte { return crdt.AppendRegisterOp(b, op, value) },
		Decode: func(b []byte) (crdt.RegisterOp[V], error) { return crdt.DecodeRegisterOp(b, value) },
	}
}

// chooseTimestamp returns the timestamp for a write that arrived with the timestamp requested. An ordinary write gets the
// timestamp prepared, which the replica has chosen. A move (dataflow.Move) sends the time of the original write, negated. That
// time is kept, but clamped to at most crdt.DefaultMaxDrift ahead of now.
func chooseTimestamp(requested, prepared, now int64) int64 {
	if requested >= 0 {
		return prepared
	}
	return -max(requested, -now-int64(crdt.DefaultMaxDrift))
}

func prepareRegister(r *crdt.Register[string], op crdt.RegisterOp[string], now int64) crdt.RegisterOp[string] {
	prepared := r.Prepare(op, now)
	prepared.Timestamp = chooseTimestamp(op.Timestamp, prepared.Timestamp, now)
	return prepared
}

func (l *registerLattice) set(ctx context.Context, h base, v encoding, timestamp int64) error {
	return sendOperation(ctx, h, l.values, l.ops.Append(nil, crdt.RegisterOp[encoding]{Value: v, Timestamp: timestamp}))
}

func valueOf(r *encodedRegister) (o optional) {
	o.value, o.present = r.Get()
	return o
}

func (l *registerLattice) value(ctx context.Context, h base) (o optional, err error) {
	err = read(ctx, h, func(r *encodedRegister) { o = valueOf(r) })
	return o, err
}

func (l *registerLattice) state(ctx context.Context, h base) (state []byte, err error) {
	err = read(ctx, h, func(r *encodedRegister) { state = l.states.Append(nil, r) })
	return state, err
}

func (l *registerLattice) describeWrite(request *wire.Asked) (encoding, error) {
	op, err := l.ops.Decode(request.Op)
	return op.Value, err
}

// watch yields the value after each write that wins. When a device replaces its visible state, the same value may come back with
// another timestamp. A register of an int64, a uint64 or a bool then yields only if the value differs.
func (l *registerLattice) watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[optional, error] {
	step := valueStep(valueOf)
	return watchWith(ctx, h, cursor, step, func(w watchable[*encodedRegister], c *Cursor, fullState *encodedRegister) (*encodedRegister, optional, bool) {
		before := valueOf(c.copy.(interface{ state() *encodedRegister }).state())
		state, current, changed := replaceCopy(w, c, fullState, step)
		switch l.codecs.(type) {
		case wire.Codec[int64], wire.Codec[uint64], wire.Codec[bool]: // as counters and flags do: see replaceCopy
			changed = current != before
		}

		return state, current, changed
	})
}

func (l *registerLattice) joinAndDiff(h base, dest wire.Object, delta []byte, report func(encoding, int, int64)) error {
	keyless := func(e encoding, _ any, weight int, timestamp int64) { report(e, weight, timestamp) }
	return joinAndDiffValue(h, dest, delta, keyless, func(r *encodedRegister) (encoding, int64) { return valueOf(r).value, r.Timestamp() })
}
