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

// Hosts of variables (replicas, the ledger, devices) handle states, operations and deltas only as bytes. typed adapts a CRDT
// of package crdt to their wire.Lattice, and object adapts one state to wire.Object. Each type's constructor, such as
// newSetLattice, fills in a typed. A host calls object.Prepare so that an operation observes the state, typed.Effect to turn
// the operation into a delta, and object.Join to apply that. An object has no lock: its host guards it.

// typed implements wire.Lattice for states of type L, which operations of type O change.
type typed[L crdt.Lattice[L], O any] struct {
	states wire.Codec[L]
	ops    wire.Codec[O]
	// name and codecs are set if the states hold encodings: see engine. Then print takes the place of their String.
	name   string
	codecs any
	print  func(L) string
	// drafting is how a [Handle] reaches the lattice; nil unless drafts change it.
	drafting draftEngine
	// toTyped returns a state as a [Handle] gives it out. It is nil if a Handle gives out the state itself.
	toTyped func(L) any
	// shows says whether a reader of the state sees anything.
	shows func(L) bool
	// operations prepares and applies what ops has encoded.
	operations operations[L]
	// answers answers questions in place of sending a state: see ask.go. arguments is the codec of their arguments. Both may
	// be nil.
	answers   answers[L]
	arguments any
	// mask returns this build's mask for the elements or keys in questions. It may be nil. See mask.go.
	mask func() string
	// values is nil unless the type is a map, a register or a list.
	values *wire.VariableValues
	// dotsOnly says that the hash of a state covers only the dots of elements that may have fields. An earlier release may
	// have dropped fields, so hosts compare a checksum too.
	dotsOnly bool
	// sequences says that the type may contain texts or lists.
	sequences bool
	// fields names the fields of the structs of CRDTs in the type, and changes returns those that an operation changes. Both
	// may be nil.
	fields  []string
	changes func(op []byte) []string
	// closeGaps returns the delta that closes the gaps in an actor's dots: see crdt.CloseGaps. own is the actor's own
	// record. It is nil for types that have no gaps.
	closeGaps func(state L, actor crdt.Actor, own []byte) (L, error)
	// shortcut gives what Effect and EffectAfter would for the commonest operations, without building a delta in memory.
	// It may be nil.
	shortcut func(actor crdt.Actor, own, op []byte) (delta, newOwn []byte, ok bool)
	// plain says that an encoded operation is valid, and observes nothing in the state. It may be nil.
	plain func(state L, op []byte) bool
	// decodeAll returns the join of some deltas faster than joining them one by one. It may be nil.
	decodeAll func(deltas [][]byte) (L, error)
}

// origin is where an operation comes from. past and naming are nil for one that a replica makes itself.
type origin struct {
	past   wire.Past    // of an operation of an atomic block
	naming *crdt.Naming // of one that a device has made
	exact  bool         // an amount that a counter's row cannot hold is an error, and is not clipped
}

var (
	_ wire.LateLattice      = (*typed[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.TrialLattice     = (*typed[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.BuildLattice     = (*typed[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.AnsweringLattice = (*typed[*crdt.Counter, crdt.CounterOp])(nil)
)

// stateType names the states' type; t may be nil.
func (t *typed[L, O]) stateType() string {
	if t != nil && t.name != "" {
		return stateName(t.name, reflect.TypeOf(t.codecs))
	}
	if t != nil {
		return t.givenType().String()
	}

	return reflect.TypeOf((*L)(nil)).Elem().String()
}

func (t *typed[L, O]) New() wire.Object { return &object[L, O]{t, crdt.EmptyState(t.states)} }

func (t *typed[L, O]) Effect(actor crdt.Actor, own, op []byte) (delta, newOwn []byte, err error) {
	return t.EffectAfter(actor, own, op, nil)
}

func (t *typed[L, O]) EffectAfter(actor crdt.Actor, own, op []byte, past wire.Past) (delta, newOwn []byte, err error) {
	return t.effect(actor, own, op, origin{past: past})
}

// errRowFull is a result of the ledger, so its text must not change.
var errRowFull = fmt.Errorf("the counter has no room left for the amount: use a smaller amount, or another variable: %w", wire.ErrTooLarge)

// EffectExactly implements wire.ExactLattice.
func (t *typed[L, O]) EffectExactly(actor crdt.Actor, own, op []byte, past wire.Past, n *crdt.Naming) (delta, newOwn []byte, err error) {
	if n != nil {
		return t.effectAs(actor, own, op, origin{naming: n, exact: true})
	}
	return t.effect(actor, own, op, origin{past: past, exact: true})
}

func (t *typed[L, O]) effect(actor crdt.Actor, own, op []byte, from origin) (delta, newOwn []byte, err error) {
	if t.shortcut != nil {
		if delta, newOwn, ok := t.shortcut(actor, own, op); ok {
			return delta, newOwn, nil
		}
	}

	return t.operations.applied(op, actor, own, from)
}

// TryOperation implements wire.TrialLattice.
func (t *typed[L, O]) TryOperation(op []byte) { _, _ = t.ops.Decode(op) }

// TryDelta implements wire.TrialLattice.
func (t *typed[L, O]) TryDelta(delta []byte) { _, _ = t.states.Decode(delta) }

// NeedsChecksum implements wire.BuildLattice.
func (t *typed[L, O]) NeedsChecksum() bool { return t.dotsOnly }

// Fields implements wire.BuildLattice.
func (t *typed[L, O]) Fields() []string { return t.fields }

// Changes implements wire.BuildLattice.
func (t *typed[L, O]) Changes(op []byte) []string {
	if t.changes == nil {
		return nil
	}
	return t.changes(op)
}

// Check says whether a delta can be joined, and whether there is anything in it.
func (t *typed[L, O]) Check(delta []byte) (changes bool, err error) {
	d, err := t.states.Decode(delta)
	if err == nil && t.decodeAll == nil { // the type may be the user's own, with any Join
		d = crdt.EmptyState(t.states).Join(d)
	}
	return err == nil && !d.IsEmpty(), err
}

// joined returns the join of some deltas.
func (t *typed[L, O]) joined(deltas [][]byte) (all L, err error) {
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

// With implements wire.LateLattice. It applies a block's operations to a copy of the state, under the provisional actor
// crdt.BlockActor, so that reads in the block show its writes.
func (t *typed[L, O]) With(state wire.Object, ops [][]byte) (wire.Object, error) {
	o := &object[L, O]{t, state.(interface{ state() L }).state().Clone()}
	var own []byte
	var names wire.ChangeNames
	for _, op := range ops {
		delta, newOwn, err := t.EffectAfter(crdt.BlockActor, own, op, inBlock{o, names.Next(op)})
		if errors.As(err, new(*crdt.NoRights)) {
			continue // own lacks the rights that blocks have; the ledger checks those at the commit
		}

		if err == nil && len(delta) > 0 {
			_, err = o.Join(delta)
		}

		if err != nil {
			return nil, err
		}

		own = newOwn
	}

	return o, nil
}

// inBlock is the wire.Past of an operation when its block is tried out before the commit. state is the variable with the
// block's earlier operations, and change is the operation's name in the block.
type inBlock struct {
	state  wire.Object
	change uint64
}

func (p inBlock) States() ([]wire.Object, error) { return []wire.Object{p.state}, nil }
func (p inBlock) Changed() (bool, error)         { return false, nil }
func (p inBlock) Change() uint64                 { return p.change }
func (p inBlock) Before(uint64) ([]byte, bool)   { return nil, false }

// prepare sets up m for an operation that may have observed dots of earlier operations of its block or its device. Those
// dots had provisional names, which m has to translate. minter decodes a minter from an own record. Call done after the
// effect.
func (o origin) prepare(m *crdt.Minter, minter func(own []byte) (crdt.Minter, error)) (done func()) {
	if o.naming != nil {
		return m.Name(o.naming)
	}

	if past := o.past; past != nil {
		// The minter as it was before an earlier operation of the block tells which real dots that operation has got.
		m.Within(past.Change(), func(change uint64) (crdt.Minter, bool) {
			own, made := past.Before(change)
			if !made {
				return crdt.Minter{}, false
			}

			before, err := minter(own)
			return before, err == nil
		})
	}

	return func() {}
}

func (t *typed[L, O]) encoded(delta L) []byte { return encoded(t.states, delta) }

// object implements wire.Object: one state, with its lattice.
type object[L crdt.Lattice[L], O any] struct {
	of    *typed[L, O]
	value L
}

func (o *object[L, O]) state() L { return o.value }

// Typed returns the state as a [Handle] gives it out. The elements of a Set, an RWSet, a Map and a Register stay encoded.
func (o *object[L, O]) Typed() any { return o.of.given(o.value) }

func (o *object[L, O]) stateType() string { return o.of.stateType() }

func (o *object[L, O]) Prepare(now int64, op []byte) ([]byte, error) {
	if o.Plain(op) {
		return bytes.Clone(op), nil
	}
	return o.of.operations.prepared(o.value, op, now)
}

// Plain says that Prepare would return an operation as it is, and that its effect cannot fail. The operation also has the
// same result for readers if the state lacks some deltas. False says nothing.
func (o *object[L, O]) Plain(op []byte) bool { return o.of.plain != nil && o.of.plain(o.value, op) }

func (o *object[L, O]) Join(delta []byte) ([]byte, error) {
	d, err := o.of.states.Decode(delta)
	if err != nil {
		return nil, err
	}
	return o.of.encoded(o.value.Join(d)), nil
}

// JoinAll joins some deltas, or none of them if there is an error. If merge is set it returns one delta that does the
// same as all of them, nil if they are empty.
func (o *object[L, O]) JoinAll(deltas [][]byte, merge bool) (merged []byte, err error) {
	all, err := o.of.joined(deltas)
	if err != nil || all.IsEmpty() {
		return nil, err
	}

	switch {
	case merge && len(deltas) == 1:
		merged = deltas[0]
	case merge:
		merged = o.of.encoded(all)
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
func (o *object[L, O]) State() []byte  { return o.of.states.Append(make([]byte, 0, 64), o.value) }
func (o *object[L, O]) Empty() bool    { return !o.of.shows(o.value) }

func (o *object[L, O]) String() string {
	if o.of.print != nil {
		return o.of.print(o.value)
	}
	return o.Typed().(fmt.Stringer).String()
}

func (o *object[L, O]) Since(digest []byte) ([]byte, error) {
	d, err := o.value.Since(digest)
	if err != nil {
		return nil, err
	}
	return o.of.encoded(d), nil
}

func (o *object[L, O]) Pieces(digest []byte, limit int) (iter.Seq[[]byte], error) {
	return crdt.Pieces(o.value, digest, o.of.states, limit)
}

// CloseGaps returns the delta that closes the gaps in an actor's dots, or nil if there are none; see [crdt.CloseGaps]. own
// is the actor's own record as of its last change that the state holds.
func (o *object[L, O]) CloseGaps(actor crdt.Actor, own []byte) ([]byte, error) {
	if o.of.closeGaps == nil || own == nil {
		return nil, nil
	}

	delta, err := o.of.closeGaps(o.value, actor, own)
	if err != nil {
		return nil, err
	}

	return o.of.encoded(delta), nil
}

// unprepared is typedOperations.prepare for operations that observe nothing.
func unprepared[L, O any](_ L, op O, _ int64) O { return op }

// late returns a typedOperations.late that calls observe with each state of the past. If needed is set, it skips the
// operations for which needed is false.
func late[L, O any](observe func(L, O) O, needed func(O) bool) func(O, wire.Past) (O, error) {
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

// effectWithDots returns the typedOperations.effect of operations that need new dots. The actor's own record is its minter.
func effectWithDots[L, O any](effect func(O, *crdt.Minter) L) func(O, crdt.Actor, []byte, origin) (L, []byte, error) {
	return func(op O, actor crdt.Actor, own []byte, from origin) (delta L, newOwn []byte, err error) {
		m, err := decodeMinter(actor, own)
		if err != nil {
			return delta, nil, err
		}
		defer from.prepare(&m, func(own []byte) (crdt.Minter, error) { return decodeMinter(actor, own) })()

		delta = effect(op, &m)
		return delta, m.Append(make([]byte, 0, 16)), nil
	}
}

// decodeMinter decodes a minter. own is nil if the actor has minted nothing.
func decodeMinter(actor crdt.Actor, own []byte) (crdt.Minter, error) {
	if own == nil {
		return crdt.Minter{Actor: actor}, nil
	}

	m, err := crdt.DecodeMinter(own)
	if err == nil && m.Actor != actor {
		err = fmt.Errorf("the dots are of replica %d, and minted by %d", m.Actor, actor)
	}

	return m, err
}

// effectWithActor returns the typedOperations.effect of operations that need only the actor's id. The own record stays
// unchanged.
func effectWithActor[L, O any](effect func(O, crdt.Actor, *crdt.Naming) L) func(O, crdt.Actor, []byte, origin) (L, []byte, error) {
	return func(op O, actor crdt.Actor, own []byte, from origin) (L, []byte, error) {
		return effect(op, actor, from.naming), own, nil
	}
}
