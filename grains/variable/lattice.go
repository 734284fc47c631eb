package variable

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hosts of variables (replicas, the ledger, devices) handle states, operations and deltas only as bytes. typedLattice adapts a
// CRDT of package crdt to wire.Lattice, and object adapts one state to wire.Object. Each type's constructor, such as
// newSetLattice, fills in a typedLattice. A host calls object.Prepare so that an operation observes the state,
// typedLattice.Effect to turn the operation into a delta, and object.Join to apply the delta. An object has no lock: its host
// guards it. doc.go defines actor, writer state, minter, draft and a counter's row.

// typedLattice implements wire.Lattice for states of type L, which operations of type O change.
type typedLattice[L crdt.Lattice[L], O any] struct {
	states wire.Codec[L]
	ops    wire.Codec[O]
	// name and codecs are set if the states hold encodings: see the interface encodedImpl. print then replaces the states' String
	// method.
	name   string
	codecs any
	print  func(L) string
	// handleImpl is the implementation through which a [Handle] reaches the lattice. It is nil unless the operations are drafts.
	handleImpl draftImpl
	// toTyped converts a state to the form that a [Handle] exposes. It is nil if a Handle exposes the state itself.
	toTyped func(L) any
	// hasContent reports whether a reader would see anything in the state.
	hasContent func(L) bool
	// operations prepares and applies the operations that ops has encoded.
	operations operations[L]
	// answers serves partial reads, which a replica answers without sending its state: see partial_read.go. arguments is the
	// codec of their arguments. Both may be nil.
	answers   answerFunc[L]
	arguments any
	// mask returns this build's mask for the elements or keys in partial reads. It may be nil. See mask.go.
	mask func() string
	// values is nil unless the type is a map, a register or a list.
	values *wire.VariableValues
	// needsChecksum is true if the elements may have fields, and the hash of a state covers only their dots. An earlier release
	// may have dropped fields, so hosts also compare a checksum.
	needsChecksum bool
	// hasSequences is true if the type may contain texts or lists.
	hasSequences bool
	// fields names the fields of the structs of CRDTs in the type, and changedFields returns the fields that an operation
	// changes. Both may be nil.
	fields        []string
	changedFields func(op []byte) []string
	// closeGaps returns the delta that closes the gaps in an actor's dots: see crdt.CloseGaps. It is nil for types that have
	// no gaps.
	closeGaps func(state L, actor crdt.Actor, writerState []byte) (L, error)
	// fastEffect is a fast path of Effect and EffectAfter for the most common operations, which builds no delta in memory. It may
	// be nil.
	fastEffect func(actor crdt.Actor, writerState, op []byte) (delta, newWriterState []byte, ok bool)
	// needsNoPreparation reports whether an encoded operation is valid, and observes nothing in the state. It may be nil.
	needsNoPreparation func(state L, op []byte) bool
	// decodeAll returns the join of some deltas faster than joining them one by one. It may be nil.
	decodeAll func(deltas [][]byte) (L, error)
}

// origin describes whether an operation comes from a transaction, from a device or from an ordinary caller. past and dotMapping
// are nil for an operation that a replica applies directly.
type origin struct {
	past           wire.Past    // set for an operation of a transaction
	dotMapping     *crdt.Naming // set for an operation of a device
	failOnOverflow bool         // an amount that a counter's row cannot hold is an error, and is not clipped
}

var (
	_ wire.LateLattice      = (*typedLattice[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.TrialLattice     = (*typedLattice[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.BuildLattice     = (*typedLattice[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.AnsweringLattice = (*typedLattice[*crdt.Counter, crdt.CounterOp])(nil)
)

// stateType returns the name of the states' type; t may be nil.
func (t *typedLattice[L, O]) stateType() string {
	if t != nil && t.name != "" {
		return stateName(t.name, reflect.TypeOf(t.codecs))
	}
	if t != nil {
		return t.handleStateType().String()
	}

	return reflect.TypeOf((*L)(nil)).Elem().String()
}

func (t *typedLattice[L, O]) New() wire.Object { return &object[L, O]{t, crdt.EmptyState(t.states)} }

func (t *typedLattice[L, O]) Effect(actor crdt.Actor, writerState, op []byte) (delta, newWriterState []byte, err error) {
	return t.EffectAfter(actor, writerState, op, nil)
}

func (t *typedLattice[L, O]) EffectAfter(actor crdt.Actor, writerState, op []byte, past wire.Past) (delta, newWriterState []byte, err error) {
	return t.effect(actor, writerState, op, origin{past: past})
}

// errRowFull is a result that the ledger stores, so its text must not change.
var errRowFull = fmt.Errorf("the counter has no room left for the amount: use a smaller amount, or another variable: %w", wire.ErrTooLarge)

// EffectExactly implements wire.ExactLattice. It fails if a counter would overflow, instead of clipping the amount.
func (t *typedLattice[L, O]) EffectExactly(actor crdt.Actor, writerState, op []byte, past wire.Past, n *crdt.Naming) (delta, newWriterState []byte, err error) {
	if n != nil {
		return t.effectAs(actor, writerState, op, origin{dotMapping: n, failOnOverflow: true})
	}
	return t.effect(actor, writerState, op, origin{past: past, failOnOverflow: true})
}

func (t *typedLattice[L, O]) effect(actor crdt.Actor, writerState, op []byte, source origin) (delta, newWriterState []byte, err error) {
	if t.fastEffect != nil {
		if delta, newWriterState, ok := t.fastEffect(actor, writerState, op); ok {
			return delta, newWriterState, nil
		}
	}

	return t.operations.applyEncoded(op, actor, writerState, source)
}

// TryOperation implements wire.TrialLattice. Like TryDelta, it only decodes, so that the caller can measure the memory use.
func (t *typedLattice[L, O]) TryOperation(op []byte) { _, _ = t.ops.Decode(op) }

// TryDelta implements wire.TrialLattice.
func (t *typedLattice[L, O]) TryDelta(delta []byte) { _, _ = t.states.Decode(delta) }

// NeedsChecksum implements wire.BuildLattice.
func (t *typedLattice[L, O]) NeedsChecksum() bool { return t.needsChecksum }

// Fields implements wire.BuildLattice.
func (t *typedLattice[L, O]) Fields() []string { return t.fields }

// Changes implements wire.BuildLattice. It returns the fields that an operation changes.
func (t *typedLattice[L, O]) Changes(op []byte) []string {
	if t.changedFields == nil {
		return nil
	}
	return t.changedFields(op)
}

// Check returns an error if a delta cannot be joined, and reports whether it is non-empty.
func (t *typedLattice[L, O]) Check(delta []byte) (changes bool, err error) {
	d, err := t.states.Decode(delta)
	if err == nil && t.decodeAll == nil { // the type may be the user's own, with any Join
		d = crdt.EmptyState(t.states).Join(d)
	}
	return err == nil && !d.IsEmpty(), err
}

// joinDeltas returns the join of some deltas.
func (t *typedLattice[L, O]) joinDeltas(deltas [][]byte) (all L, err error) {
	if t.decodeAll != nil {
		return t.decodeAll(deltas)
	}
	if len(deltas) == 1 {
		return t.states.Decode(deltas[0])
	}

	all = crdt.EmptyState(t.states)
	for _, delta := range deltas {
		d, err := t.states.Decode(delta)
		if err != nil {
			return all, err
		}
		all.Join(d)
	}

	return all, nil
}

// With implements wire.LateLattice. It applies a transaction's operations to a copy of the state, under the provisional actor
// crdt.BlockActor, so that reads in the transaction see its writes.
func (t *typedLattice[L, O]) With(state wire.Object, ops [][]byte) (wire.Object, error) {
	o := &object[L, O]{t, state.(interface{ state() L }).state().Clone()}
	var writerState []byte
	var opIDs wire.ChangeNames
	for _, op := range ops {
		delta, newWriterState, err := t.EffectAfter(crdt.BlockActor, writerState, op, dryRunPast{o, opIDs.Next(op)})
		if errors.As(err, new(*crdt.NoRights)) {
			continue // writerState does not include the rights of transactions to a bounded counter; the ledger checks those at the commit
		}

		if err == nil && len(delta) > 0 {
			_, err = o.Join(delta)
		}

		if err != nil {
			return nil, err
		}

		writerState = newWriterState
	}

	return o, nil
}

// dryRunPast is the wire.Past of an operation during a dry run of its transaction before the commit. state is the variable with
// the transaction's earlier operations applied, and change is the number that identifies the operation within the transaction
// (wire.ChangeNames).
type dryRunPast struct {
	state  wire.Object
	change uint64
}

func (p dryRunPast) States() ([]wire.Object, error) { return []wire.Object{p.state}, nil }
func (p dryRunPast) Changed() (bool, error)         { return false, nil }
func (p dryRunPast) Change() uint64                 { return p.change }
func (p dryRunPast) Before(uint64) ([]byte, bool)   { return nil, false }

// prepareMinter sets up m for an operation that may have observed dots of earlier operations of its transaction or its device.
// Those dots were provisional, and m has to translate them. decode decodes a minter from a writer state. Call done after the
// effect.
func (o origin) prepareMinter(m *crdt.Minter, decode func(writerState []byte) (crdt.Minter, error)) (done func()) {
	if o.dotMapping != nil {
		// Name makes the next effect take the ids of its dots from the mapping.
		return m.Name(o.dotMapping)
	}

	if past := o.past; past != nil {
		// The minter's state before an earlier operation of the transaction determines which real dots that operation received.
		m.Within(past.Change(), func(change uint64) (crdt.Minter, bool) {
			writerState, found := past.Before(change)
			if !found {
				return crdt.Minter{}, false
			}

			before, err := decode(writerState)
			return before, err == nil
		})
	}

	return func() {}
}

func (t *typedLattice[L, O]) encodeDelta(delta L) []byte { return encodeDelta(t.states, delta) }

// object implements wire.Object: one state, with its lattice.
type object[L crdt.Lattice[L], O any] struct {
	lattice *typedLattice[L, O]
	value   L
}

func (o *object[L, O]) state() L { return o.value }

// Typed returns the state in the form that a [Handle] exposes. The elements of a Set, an RWSet, a Map and a Register stay
// encoded.
func (o *object[L, O]) Typed() any { return o.lattice.handleState(o.value) }

func (o *object[L, O]) stateType() string { return o.lattice.stateType() }

func (o *object[L, O]) Prepare(now int64, op []byte) ([]byte, error) {
	if o.Plain(op) {
		return bytes.Clone(op), nil
	}
	return o.lattice.operations.prepareEncoded(o.value, op, now)
}

// Plain reports whether Prepare would return an operation unchanged, and its effect cannot fail. Such an operation also has the
// same result for readers if the state lacks some deltas. A result of false is inconclusive.
func (o *object[L, O]) Plain(op []byte) bool {
	return o.lattice.needsNoPreparation != nil && o.lattice.needsNoPreparation(o.value, op)
}

func (o *object[L, O]) Join(delta []byte) ([]byte, error) {
	d, err := o.lattice.states.Decode(delta)
	if err != nil {
		return nil, err
	}
	return o.lattice.encodeDelta(o.value.Join(d)), nil
}

// JoinAll joins the deltas, or none of them if there is an error. If merge is set, it returns a single delta that is equivalent
// to all of them, or nil if they are empty.
func (o *object[L, O]) JoinAll(deltas [][]byte, merge bool) (merged []byte, err error) {
	all, err := o.lattice.joinDeltas(deltas)
	if err != nil || all.IsEmpty() {
		return nil, err
	}

	switch {
	case merge && len(deltas) == 1:
		merged = deltas[0]
	case merge:
		merged = o.lattice.encodeDelta(all)
	}

	o.value.Join(all)
	return merged, nil
}

// Hash is 0 only for the empty state. Hosts rely on that.
func (o *object[L, O]) Hash() uint64 {
	if o.value.IsEmpty() {
		return 0
	}
	return max(1, o.value.Hash())
}

func (o *object[L, O]) Digest() []byte { return o.value.Digest() }
func (o *object[L, O]) State() []byte  { return o.lattice.states.Append(make([]byte, 0, 64), o.value) }
func (o *object[L, O]) Empty() bool    { return !o.lattice.hasContent(o.value) }

func (o *object[L, O]) String() string {
	if o.lattice.print != nil {
		return o.lattice.print(o.value)
	}
	return o.Typed().(fmt.Stringer).String()
}

func (o *object[L, O]) Since(digest []byte) ([]byte, error) {
	d, err := o.value.Since(digest)
	if err != nil {
		return nil, err
	}
	return o.lattice.encodeDelta(d), nil
}

func (o *object[L, O]) Pieces(digest []byte, limit int) (iter.Seq[[]byte], error) {
	return crdt.Pieces(o.value, digest, o.lattice.states, limit)
}

// CloseGaps returns the delta that closes the gaps in an actor's dots, or nil if there are none; see [crdt.CloseGaps].
// writerState must be as of the actor's last change that the state holds.
func (o *object[L, O]) CloseGaps(actor crdt.Actor, writerState []byte) ([]byte, error) {
	if o.lattice.closeGaps == nil || writerState == nil {
		return nil, nil
	}

	delta, err := o.lattice.closeGaps(o.value, actor, writerState)
	if err != nil {
		return nil, err
	}

	return o.lattice.encodeDelta(delta), nil
}

// prepareNothing is typedOperations.prepare for operations that observe nothing.
func prepareNothing[L, O any](_ L, op O, _ int64) O { return op }

// rebaseWith returns a typedOperations.rebase that calls observe with each state that earlier transactions have produced
// (wire.Past). If needed is set, it skips the operations for which needed returns false.
func rebaseWith[L, O any](observe func(L, O) O, needed func(O) bool) func(O, wire.Past) (O, error) {
	return func(op O, past wire.Past) (O, error) {
		if needed != nil && !needed(op) {
			return op, nil
		}

		states, err := past.States()
		for _, s := range states {
			op = observe(s.(interface{ state() L }).state(), op)
		}

		return op, err
	}
}

// effectWithDots returns the typedOperations.effect of operations that need new dots. The actor's writer state is its minter.
func effectWithDots[L, O any](effect func(O, *crdt.Minter) L) func(O, crdt.Actor, []byte, origin) (L, []byte, error) {
	return func(op O, actor crdt.Actor, writerState []byte, source origin) (delta L, newWriterState []byte, err error) {
		m, err := decodeMinter(actor, writerState)
		if err != nil {
			return delta, nil, err
		}
		defer source.prepareMinter(&m, func(writerState []byte) (crdt.Minter, error) { return decodeMinter(actor, writerState) })()

		delta = effect(op, &m)
		return delta, m.Append(make([]byte, 0, 16)), nil
	}
}

// decodeMinter decodes a minter. writerState is nil if the actor has minted nothing.
func decodeMinter(actor crdt.Actor, writerState []byte) (crdt.Minter, error) {
	if writerState == nil {
		return crdt.Minter{Actor: actor}, nil
	}

	m, err := crdt.DecodeMinter(writerState)
	if err == nil && m.Actor != actor {
		err = fmt.Errorf("the dots are of replica %d, and minted by %d", m.Actor, actor)
	}

	return m, err
}

// effectWithActor returns the typedOperations.effect of operations that need only the actor's id. The writer state stays
// unchanged.
func effectWithActor[L, O any](effect func(O, crdt.Actor, *crdt.Naming) L) func(O, crdt.Actor, []byte, origin) (L, []byte, error) {
	return func(op O, actor crdt.Actor, writerState []byte, source origin) (L, []byte, error) {
		return effect(op, actor, source.dotMapping), writerState, nil
	}
}
