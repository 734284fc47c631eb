package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Elements, Entries, Assigned and Amount tell a Config.Authorize hook or a rule what a write does. The silo puts the encoded
// operation into the hook's context as a wire.Asked, and these functions decode it. The writer is not trusted, and an
// operation can remove more than it names: by the dots that it has observed, or by the mask of another build (mask.go). So
// they also read the variable, and report what the operation would really do.
//
// The wire.Asked has the variable and the operation (Op). Place.Peek reads the variable without the writer's latest changes.
// Early says that the silo asks before Op has arrived, and Weigh fails if Op would take too much memory. Names translates the
// dots of a device into the ledger's. A silo first asks with reads that may lag, and repeats a refusal with fresh reads. Only
// that second time, and only for a device, is Admits set: it asks the replicas whether they would take an operation.

// Declaration returns the variable's name and types, for package rules.
func (v Var[H]) Declaration() (name string, key struct{}, handle H) { return v.Name, key, handle }

// Declaration returns the family's name and types, for package rules.
func (f Family[K, H]) Declaration() (name string, key K, handle H) { return f.Name, key, handle }

// judgedWrite returns the write that the hook of ctx has to judge, and the lattice of its variable. Both may be nil. They
// are nil also if the operation has not arrived yet, or must not be decoded. judgedWrite notes that the hook's answer
// depends on the operation.
func judgedWrite(ctx context.Context) (*wire.Asked, wire.Lattice) {
	a := wire.AskedOf(ctx)
	if a == nil || a.Place == nil {
		return nil, nil
	}

	a.Looked.Store(true)
	if a.Early || a.Weigh != nil && a.Weigh() != nil {
		return nil, nil
	}
	if k, _ := a.Place.Hosted(a.Variable.Kind()); k.Variable() != nil {
		return a, k.Variable().Lattice
	}

	return a, nil
}

func notAsked(function, what string, of ...reflect.Type) error {
	return fmt.Errorf("variable.%s%v: the hook is not asked about a write of %s. Check the kind of Call.Variable first", function, of, what)
}

// Elements returns what the write of a [Set], an [RWSet] or a [GSet] adds and removes. Give it the context of Config.Authorize.
// The hook should return its error: it also fails for an operation that would remove other elements than it names.
func Elements[E comparable](ctx context.Context) (added, removed []E, err error) {
	a, l := judgedWrite(ctx)
	if set, elem, ok := engineAs[setEngine, wire.Codec[E]](l); ok {
		added, removed, err := set.judgedWrite(ctx, a)
		return decodeAll(elem, added), decodeAll(elem, removed), err
	}

	if draft, ok, err := draftAs[interface{ All() iter.Seq[E] }](a, l, "GSet"); err != nil {
		return nil, nil, err
	} else if ok {
		draft.All()(func(e E) bool {
			added = append(added, e)
			return true
		})
		return added, nil, nil
	}

	return nil, nil, notAsked("Elements", "such a set", reflect.TypeOf((*E)(nil)).Elem())
}

// draftAs decodes the write as a D, if the variable's states are of the generic type crdt.<name>. It takes that name as a
// string, because naming the type in code would compile it again in each package that has a rule.
func draftAs[D any](a *wire.Asked, l wire.Lattice, name string) (draft D, ok bool, err error) {
	d, ok := draftEngineAs(l, nil)
	if !ok || !strings.HasPrefix(stateType(l), "*crdt."+name+"[") {
		return draft, false, nil
	}

	op, err := d.decode(a.Op)
	draft, ok = op.(D)
	return draft, ok, err
}

var errOtherElements = errors.New("the operation removes additions that are not those of its elements")

// dotted is a state with dots.
type dotted interface{ Context() *crdt.Context }

// elements implements [Elements] for a set of type S. held yields the encoded elements of such a set.
func elements[S dotted](ctx context.Context, a *wire.Asked, elemType *elementType, held func(S) iter.Seq[string]) (added, removed []encoding, err error) {
	op, err := crdt.DecodeSetOp(a.Op, verbatim)
	if err != nil {
		return nil, nil, err
	}

	if len(op.Observed) > 0 {
		if err := removesOnlyItsOwn[S](ctx, a, op); err != nil {
			return nil, nil, err
		}
	}

	added, err = decoded(elemType.codec, op.Add)
	if err != nil {
		return nil, nil, err
	}

	removed, err = removals(ctx, a, elemType, op.Remove, held)
	return added, removed, err
}

// removesOnlyItsOwn checks the dots that an operation has observed, because its effect removes them whatever elements it
// names. Each dot must belong to a named element, or be removed already. To find the dots of the named elements, it prepares
// the operation again on the present state. A device may also have seen dots that this state does not know: a.Admits decides
// about those.
func removesOnlyItsOwn[S dotted](ctx context.Context, a *wire.Asked, op crdt.SetOp[string]) (err error) {
	// The state knows the dots of a device only under the names that the ledger has given them.
	op.Rename(func(run crdt.Run, each func(crdt.Run)) {
		if !run.Actor.OnDevice() || a.Names == nil {
			each(run)
		} else {
			err = errors.Join(err, a.Names(run, each))
		}
	})

	if err != nil {
		return errOtherElements
	}

	// others gets the observed dots that are not those of the named elements, and unseen those that this state has never
	// seen.
	var others, unseen crdt.SetOp[string]
	readErr := a.Place.Peek(ctx, a.Variable, func(state wire.Object) {
		var prepared []byte
		var expected crdt.SetOp[string]
		prepared, err = state.Prepare(0, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: op.Add, Remove: op.Remove}, verbatim))
		if err != nil {
			return
		}

		expected, err = crdt.DecodeSetOp(prepared, verbatim)
		if err != nil {
			return
		}

		own := make(map[crdt.Dot]bool, len(expected.Observed))
		for _, dot := range expected.Observed {
			own[dot] = true
		}

		seen := state.(interface{ state() S }).state().Context()
		for _, dot := range op.Observed {
			if a.Admits != nil && !seen.Contains(dot) {
				unseen.Observed = append(unseen.Observed, dot)
			} else if !own[dot] {
				others.Observed = append(others.Observed, dot)
			}
		}

		// The other dots are harmless only if the delta that removes them would change nothing.
		if !others.IsZero() && !state.(wire.Copyable).Covers(crdt.SetCodec(verbatim).Append(nil, others.Effect(nil))) {
			err = errOtherElements
		}
	})

	err = errors.Join(readErr, err)
	if err != nil || unseen.IsZero() {
		return err
	}

	// This operation names no element. So it is admitted only if none has one of these dots, and none can get one.
	return a.Admits(ctx, crdt.AppendSetOp(nil, unseen, verbatim))
}

// removals returns the elements or keys that a removal affects. marked is the operation's list, which may end in the
// writer's mask. If that mask is not this build's, each named element stands for all that differ from it only in fields that
// the writer lacks. The result then also has those that the state holds, and the element without these fields.
func removals[S any](ctx context.Context, a *wire.Asked, elemType *elementType, marked []string, held func(S) iter.Seq[string]) ([]encoding, error) {
	named, mask := unmarked(marked)
	all := named
	if elemType.differs(mask) {
		err := a.Place.Peek(ctx, a.Variable, func(o wire.Object) {
			all = elemType.widened(mask, held(o.(interface{ state() S }).state()), named)
		})
		if err != nil {
			return nil, err
		}

		all = slices.Clone(all)
		theirs := decodeMask([]byte(mask), 0)
		for _, b := range named {
			if bare := string(theirs.project([]byte(b))); bare != b {
				all = append(all, bare)
			}
		}
	}

	return decoded(elemType.codec, all)
}

// decoded returns this build's encodings of what some build has written.
func decoded(codec wire.Codec[encoding], written []string) (all []encoding, err error) {
	for _, b := range written {
		e, err := codec.Decode([]byte(b))
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}

	return all, nil
}

// Entries returns what the write of a [Map] sets and removes. Give it the context of Config.Authorize. It fails for a
// write of [MapHandle.Update] or [MapHandle.Patch], so ask [Patches] first if the map has [MergeFields].
func Entries[K comparable, V any](ctx context.Context) (set []flow.Entry[K, V], removed []K, err error) {
	a, some := judgedWrite(ctx)
	l, codec, ok := engineAs[mapEngine, entryCodec[K, V]](some)
	if !ok {
		return nil, nil, notAsked("Entries", "such a map", reflect.TypeOf((*K)(nil)).Elem(), reflect.TypeOf((*V)(nil)).Elem())
	}
	if err := checkValueVersions(a); err != nil {
		return nil, nil, err
	}

	entries, keys, err := l.judgedWrite(ctx, a)
	for _, e := range entries {
		set = append(set, flow.Entry[K, V]{Key: decode(codec.key, e.Key), Value: decode(codec.value, e.Value)})
	}

	return set, decodeAll(codec.key, keys), err
}

// Patch is what an update writes to one record of a map with [MergeFields].
type Patch[K comparable, V any] struct {
	Key K
	// Fields has the Go names of the fields that are written. A field that this build lacks is named by its number, as in "#7".
	Fields []string
	// Value has the new values of those fields. All others are zero.
	Value V
}

// Patches returns the updates in the write of a [Map]. Give it the context of Config.Authorize. A write either has updates, or
// else [Entries] describes it.
func Patches[K comparable, V any](ctx context.Context) ([]Patch[K, V], error) {
	a, some := judgedWrite(ctx)
	l, codec, ok := engineAs[mapEngine, entryCodec[K, V]](some)
	if !ok {
		return nil, notAsked("Patches", "such a map", reflect.TypeOf((*K)(nil)).Elem(), reflect.TypeOf((*V)(nil)).Elem())
	}

	encoded, err := l.judgedUpdates(a)
	var patches []Patch[K, V]
	for _, p := range encoded {
		patches = append(patches, Patch[K, V]{decode(codec.key, p.key), p.fields, decode(codec.value, p.value)})
	}

	return patches, err
}

// Assigned returns the value that the write of a [Register] or an [MVRegister] sets. Give it the context of Config.Authorize.
func Assigned[V any](ctx context.Context) (value V, err error) {
	a, l := judgedWrite(ctx)
	if err := checkValueVersions(a); err != nil {
		return value, err
	}

	if register, codec, ok := engineAs[registerEngine, wire.Codec[V]](l); ok {
		v, err := register.judgedWrite(a)
		return decodeOptional(codec, optional{v, err == nil}), err
	}

	if draft, ok, err := draftAs[interface{ Values() []V }](a, l, "MVRegister"); err != nil {
		return value, err
	} else if ok {
		if all := draft.Values(); len(all) == 1 {
			return all[0], nil
		}
		return value, errors.New("the operation does not set exactly one value")
	}

	return value, notAsked("Assigned", "such a register", reflect.TypeOf((*V)(nil)).Elem())
}

// Amount returns what the write of a [Counter], a [GCounter] or a [BoundedCounter] adds. It is negative for Take. Give it the
// context of Config.Authorize. It fails for Give, and beyond what an int64 holds.
func Amount(ctx context.Context) (int64, error) {
	var up, down uint64
	a, l := judgedWrite(ctx)
	switch l := l.(type) {
	case *counterLattice:
		op, err := l.ops.Decode(a.Op)
		return op.N, err
	case *gcounterLattice:
		op, err := l.ops.Decode(a.Op)
		up = op.N
		if err != nil {
			return 0, err
		}
	case boundedLattice:
		draft, err := l.ops.Decode(a.Op)
		if err != nil {
			return 0, err
		}

		own := draft.Own(crdt.NewDraft().Actor) // a prepared operation also has the gifts that it has observed
		up = own.Value()
		down = own.Spent()

		// The draft must be exactly what Add or Take would send for that amount. So it can hide no gift of rights.
		if plain, err := boundedDraft(crdt.BoundedCounterOp{Inc: up, Dec: down}); err != nil || up > 0 && down > 0 || !plain.Equal(own) {
			return 0, errors.New("the operation is neither Add nor Take")
		}
	default:
		return 0, notAsked("Amount", "a counter")
	}

	if max(up, down) > math.MaxInt64 {
		return 0, errors.New("the amount is more than an int64 holds")
	}

	return int64(up) - int64(down), nil
}
