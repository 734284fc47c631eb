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

// The functions Elements, Entries, Assigned and Amount tell a Config.Authorize hook or a rule what a write does. The silo puts
// the encoded operation into the hook's context as a wire.Asked, and these functions decode it. The writer is untrusted, and an
// operation can remove more elements than it names: through the dots that it has observed, or through the field mask of another build
// (mask.go). So these functions also read the variable, and report what the operation would really do.
//
// The wire.Asked is the authorization request. It holds the variable and the operation (Op). Place.Peek reads the variable
// without the writer's latest changes. Early means that the silo is calling the hook before Op has arrived, and Weigh fails if
// decoding Op would take too much memory. Names translates the dots of a device into the ledger's dots. A silo first authorizes a
// write with reads that may be stale, and after a refusal checks again with fresh reads. Admits is set only in that second check,
// and only for a device. It asks the replicas whether they would accept an operation.

// Declaration returns the variable's name and types, for package rules.
func (v Var[H]) Declaration() (name string, key struct{}, handle H) { return v.Name, key, handle }

// Declaration returns the family's name and types, for package rules.
func (f Family[K, H]) Declaration() (name string, key K, handle H) { return f.Name, key, handle }

// writeToAuthorize returns the write that the hook which received ctx has to authorize, and the lattice of its variable. Both may
// be nil. They are also nil if the operation has not arrived yet, or must not be decoded. writeToAuthorize records that the
// hook's result depends on the operation.
func writeToAuthorize(ctx context.Context) (*wire.Asked, wire.Lattice) {
	request := wire.AskedOf(ctx)
	if request == nil || request.Place == nil {
		return nil, nil
	}

	request.Looked.Store(true)
	if request.Early || request.Weigh != nil && request.Weigh() != nil {
		return nil, nil
	}
	if kind, _ := request.Place.Hosted(request.Variable.Kind()); kind.Variable() != nil {
		return request, kind.Variable().Lattice
	}

	return request, nil
}

// unexpectedWriteError returns the error for a hook that has called function for something other than a write of the expected
// type.
func unexpectedWriteError(function, expected string, typeArgs ...reflect.Type) error {
	return fmt.Errorf("variable.%s%v: the hook is not asked about a write of %s. Check the kind of Call.Variable first", function, typeArgs, expected)
}

// Elements returns what the write of a [Set], an [RWSet] or a [GSet] adds and removes. Pass it the context of Config.Authorize.
// The hook should return its error: it also fails for an operation that would remove elements that it does not name.
func Elements[E comparable](ctx context.Context) (added, removed []E, err error) {
	request, l := writeToAuthorize(ctx)
	if set, elem, ok := implAs[setImpl, wire.Codec[E]](l); ok {
		added, removed, err := set.describeWrite(ctx, request)
		return decodeAll(elem, added), decodeAll(elem, removed), err
	}

	if draft, ok, err := draftAs[interface{ All() iter.Seq[E] }](request, l, "GSet"); err != nil {
		return nil, nil, err
	} else if ok {
		draft.All()(func(e E) bool {
			added = append(added, e)
			return true
		})
		return added, nil, nil
	}

	return nil, nil, unexpectedWriteError("Elements", "such a set", reflect.TypeOf((*E)(nil)).Elem())
}

// draftAs decodes the write, which is a draft (draft_lattice.go), as a D, if the variable's states are of the generic type
// crdt.<name>. It takes that name as a string, because naming the type in code would compile it again in each package that has a
// rule.
func draftAs[D any](request *wire.Asked, l wire.Lattice, name string) (draft D, ok bool, err error) {
	decoder, ok := draftImplAs(l, nil)
	if !ok || !strings.HasPrefix(stateType(l), "*crdt."+name+"[") {
		return draft, false, nil
	}

	op, err := decoder.decode(request.Op)
	draft, ok = op.(D)
	return draft, ok, err
}

var errRemovesUnnamed = errors.New("the operation removes additions that are not those of its elements")

// dottedState is a state that contains dots.
type dottedState interface{ Context() *crdt.Context }

// describeSetWrite implements [Elements] for a set of type S. stored yields the encoded elements of such a set.
func describeSetWrite[S dottedState](ctx context.Context, request *wire.Asked,
	elemType *elementType, stored func(S) iter.Seq[string]) (added, removed []encoding, err error) {
	op, err := crdt.DecodeSetOp(request.Op, verbatim)
	if err != nil {
		return nil, nil, err
	}

	if len(op.Observed) > 0 {
		if err := checkObservedDots[S](ctx, request, op); err != nil {
			return nil, nil, err
		}
	}

	added, err = recodeAll(elemType.codec, op.Add)
	if err != nil {
		return nil, nil, err
	}

	removed, err = affectedByRemoval(ctx, request, elemType, op.Remove, stored)
	return added, removed, err
}

// checkObservedDots checks the dots that an operation has observed, because its effect removes them regardless of which elements
// it names. Each dot must belong to a named element, or be removed already. To find the dots of the named elements,
// checkObservedDots prepares the operation again on the current state. A device may also have seen dots that this state does not
// know, and request.Admits decides about those.
func checkObservedDots[S dottedState](ctx context.Context, request *wire.Asked, op crdt.SetOp[string]) (err error) {
	// The state knows the dots of a device only under the ids that the ledger has given them.
	op.Rename(func(run crdt.Run, yield func(crdt.Run)) {
		if !run.Actor.OnDevice() || request.Names == nil {
			yield(run)
		} else {
			err = errors.Join(err, request.Names(run, yield))
		}
	})

	if err != nil {
		return errRemovesUnnamed
	}

	// others collects the observed dots that do not belong to the named elements, and unseen collects the dots that this state
	// has never seen.
	var others, unseen crdt.SetOp[string]
	readErr := request.Place.Peek(ctx, request.Variable, func(state wire.Object) {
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

		namedDots := make(map[crdt.Dot]bool, len(expected.Observed))
		for _, dot := range expected.Observed {
			namedDots[dot] = true
		}

		seen := state.(interface{ state() S }).state().Context()
		for _, dot := range op.Observed {
			if request.Admits != nil && !seen.Contains(dot) {
				unseen.Observed = append(unseen.Observed, dot)
			} else if !namedDots[dot] {
				others.Observed = append(others.Observed, dot)
			}
		}

		// The other dots are harmless only if the delta that removes them would change nothing.
		if !others.IsZero() && !state.(wire.Copyable).Covers(crdt.SetCodec(verbatim).Append(nil, others.Effect(nil))) {
			err = errRemovesUnnamed
		}
	})

	err = errors.Join(readErr, err)
	if err != nil || unseen.IsZero() {
		return err
	}

	// The operation in the variable unseen names no element. So it is admitted only if no element has one of these dots, and none
	// can get one later.
	return request.Admits(ctx, crdt.AppendSetOp(nil, unseen, verbatim))
}

// affectedByRemoval returns the elements or keys that a removal affects. removals is the operation's list, which may end with the
// writer's mask. If that mask differs from this build's, each named element stands for all elements that differ from it only in
// fields that the writer lacks. The result then also includes such elements from the state, and the named element without these
// fields.
func affectedByRemoval[S any](ctx context.Context, request *wire.Asked, elemType *elementType,
	removals []string, stored func(S) iter.Seq[string]) ([]encoding, error) {
	named, mask := splitMask(removals)
	all := named
	if elemType.maskDiffers(mask) {
		err := request.Place.Peek(ctx, request.Variable, func(o wire.Object) {
			all = elemType.expandRemovals(mask, stored(o.(interface{ state() S }).state()), named)
		})
		if err != nil {
			return nil, err
		}

		all = slices.Clone(all)
		writerMask := decodeMask([]byte(mask), 0)
		for _, b := range named {
			if projected := string(writerMask.project([]byte(b))); projected != b {
				all = append(all, projected)
			}
		}
	}

	return recodeAll(elemType.codec, all)
}

// recodeAll converts elements that any build has written to this build's encodings.
func recodeAll(codec wire.Codec[encoding], rawElements []string) (all []encoding, err error) {
	for _, b := range rawElements {
		e, err := codec.Decode([]byte(b))
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}

	return all, nil
}

// Entries returns what the write of a [Map] sets and removes. Pass it the context of Config.Authorize. It fails for a write of
// [MapHandle.Update] or [MapHandle.Patch], so call [Patches] first if the map has [MergeFields].
func Entries[K comparable, V any](ctx context.Context) (set []flow.Entry[K, V], removed []K, err error) {
	request, hosted := writeToAuthorize(ctx)
	l, codec, ok := implAs[mapImpl, entryCodec[K, V]](hosted)
	if !ok {
		return nil, nil, unexpectedWriteError("Entries", "such a map", reflect.TypeOf((*K)(nil)).Elem(), reflect.TypeOf((*V)(nil)).Elem())
	}
	if err := checkValueVersions(request); err != nil {
		return nil, nil, err
	}

	entries, keys, err := l.describeWrite(ctx, request)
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

// Patches returns the updates in the write of a [Map]. Pass it the context of Config.Authorize. A write either consists of
// updates, or is described by [Entries].
func Patches[K comparable, V any](ctx context.Context) ([]Patch[K, V], error) {
	request, hosted := writeToAuthorize(ctx)
	l, codec, ok := implAs[mapImpl, entryCodec[K, V]](hosted)
	if !ok {
		return nil, unexpectedWriteError("Patches", "such a map", reflect.TypeOf((*K)(nil)).Elem(), reflect.TypeOf((*V)(nil)).Elem())
	}

	encoded, err := l.describeUpdates(request)
	var patches []Patch[K, V]
	for _, p := range encoded {
		patches = append(patches, Patch[K, V]{decode(codec.key, p.key), p.fields, decode(codec.value, p.value)})
	}

	return patches, err
}

// Assigned returns the value that the write of a [Register] or an [MVRegister] sets. Pass it the context of Config.Authorize.
func Assigned[V any](ctx context.Context) (value V, err error) {
	request, l := writeToAuthorize(ctx)
	if err := checkValueVersions(request); err != nil {
		return value, err
	}

	if register, codec, ok := implAs[registerImpl, wire.Codec[V]](l); ok {
		v, err := register.describeWrite(request)
		return decodeOptional(codec, optional{v, err == nil}), err
	}

	if draft, ok, err := draftAs[interface{ Values() []V }](request, l, "MVRegister"); err != nil {
		return value, err
	} else if ok {
		if all := draft.Values(); len(all) == 1 {
			return all[0], nil
		}
		return value, errors.New("the operation does not set exactly one value")
	}

	return value, unexpectedWriteError("Assigned", "such a register", reflect.TypeOf((*V)(nil)).Elem())
}

// Amount returns what the write of a [Counter], a [GCounter] or a [BoundedCounter] adds. It is negative for
// [BoundedCounterHandle.Take]. Pass it the context of Config.Authorize. It fails for Give, and for amounts that do not fit into
// an int64.
func Amount(ctx context.Context) (int64, error) {
	var added, subtracted uint64
	request, l := writeToAuthorize(ctx)
	switch l := l.(type) {
	case *counterLattice:
		op, err := l.ops.Decode(request.Op)
		return op.N, err
	case *gcounterLattice:
		op, err := l.ops.Decode(request.Op)
		added = op.N
		if err != nil {
			return 0, err
		}
	case boundedLattice:
		draft, err := l.ops.Decode(request.Op)
		if err != nil {
			return 0, err
		}

		own := draft.Own(crdt.NewDraft().Actor) // a prepared operation also contains the transfers of rights (see BoundedCounterHandle) that it has observed
		added = own.Value()
		subtracted = own.Spent()

		// The draft must be exactly what Add or Take would send for that amount, so that it cannot hide a transfer of rights.
		if expected, err := boundedDraft(crdt.BoundedCounterOp{Inc: added, Dec: subtracted}); err != nil ||
			added > 0 && subtracted > 0 || !expected.Equal(own) {
			return 0, errors.New("the operation is neither Add nor Take")
		}
	default:
		return 0, unexpectedWriteError("Amount", "a counter")
	}

	if max(added, subtracted) > math.MaxInt64 {
		return 0, errors.New("the amount is more than an int64 holds")
	}

	return int64(added) - int64(subtracted), nil
}
