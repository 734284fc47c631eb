package variable

import (
	"context"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the engine of List and MovableList. The lattice holds lists of encodings, so it is compiled once for all element
// types (see encoding.go). The typed handles in list.go see the same state through crdt.ListAs. Operations are drafts, as
// for texts: sequence.go has what both share, and explains the probe by which Append avoids reading the list.

// newList returns a list as a source. codec is the typed one, and toTyped returns a state with that codec.
//
//go:noinline
func newList(codec any, elem *elementType, toTyped func(crdt.AnyList) any) sourceLattice {
	held := func(l crdt.AnyList) *crdt.List[encoding] { return crdt.ListAs(l, elem.listed) }
	l := &listDrafter[*crdt.List[encoding]]{typedCodec: codec, elem: elem, build: crdt.ListOf[encoding]}
	// The operation is decoded only so that the given codec sees each value in it; see values.go.
	values := elem.values(func(op []byte, values wire.Codec[string]) { _, _ = crdt.ListCodec(values).Decode(op) })
	return listSource(l.lattice(crdt.ListCodec(elem.listed), values, toTyped, held), elem, flow.ListElements[encoding]).with(values)
}

// newMovableList is newList for a list whose elements can be moved.
//
//go:noinline
func newMovableList(codec any, elem *elementType, toTyped func(crdt.AnyList) any) sourceLattice {
	held := func(l crdt.AnyList) *crdt.MovableList[encoding] {
		return (*crdt.MovableList[encoding])(crdt.ListAs(l, elem.listed))
	}
	l := &listDrafter[*crdt.MovableList[encoding]]{typedCodec: codec, elem: elem, build: crdt.MovableListOf[encoding]}
	values := elem.values(func(op []byte, values wire.Codec[string]) { _, _ = crdt.MovableListCodec(values).Decode(op) })

	return listSource(l.lattice(crdt.MovableListCodec(elem.listed), values, toTyped, held), elem, flow.MovableListElements[encoding]).with(values)
}

// listDrafter is the engine of a list of either kind.
type listDrafter[L anyList[L, encoding]] struct {
	drafter[L]
	typedCodec any
	elem       *elementType
	build      func(crdt.Shape[encoding], wire.Codec[encoding]) (L, error)
}

// lattice makes the list's lattice, and connects d to it. toTyped and held convert a state to the handle's type and back.
// The lattice answers only askListEnd, and no question with a position: the replica's build may show other elements than the
// caller's.
func (d *listDrafter[L]) lattice(states wire.Codec[L], values *wire.VariableValues, toTyped func(crdt.AnyList) any, held func(crdt.AnyList) L) *drafts[L] {
	l := newSequence(states)
	l.values = values
	d.of, d.toHeld = l, func(typed any) L { return held(typed.(crdt.AnyList)) }
	l.drafting = d
	l.toTyped = func(state L) any { return toTyped(state) }

	l.answers = func(list L, q question, _ [][]byte, _ string) ([]byte, error) {
		if q != askListEnd {
			return nil, errUnasked
		}

		probe, err := d.probeEnd(list)
		if err != nil {
			return nil, err
		}

		return states.Append(nil, probe), nil
	}

	return l
}

func (d *listDrafter[L]) probeEnd(list L) (L, error) {
	return list.Prepare(crdt.NewDraft(), list.Len(), 0, d.elem.zero())
}

func (d *listDrafter[L]) codec() any { return d.typedCodec }

// append inserts elements at the end. probed returns the shape of an insertion there, with an id for each element. append
// fills in the contents, and signs the delta for the pen that has given the ids.
func (d *listDrafter[L]) append(ctx context.Context, h base, elements []encoding) error {
	if len(elements) == 0 {
		return nil
	}

	shape, id, signature, err := probed(ctx, h, askListEnd, nil, d.probeEnd, len(elements))
	if err != nil {
		return err
	}

	for _, e := range elements {
		shape.Contents = append(shape.Contents, crdt.Content[encoding]{ID: id, Value: e})
		id.Counter++
	}

	delta, err := d.build(shape, d.elem.listed)
	if err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}

	return send(ctx, h, delta.Signed(signature))
}

func (d *listDrafter[L]) watchEdits(ctx context.Context, h base, at *Cursor) iter.Seq2[[]crdt.ListChange[encoding], error] {
	return watchSequence[L](ctx, h, at)
}
