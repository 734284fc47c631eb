package variable

import (
	"context"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the non-generic implementation of List and MovableList. The lattice holds lists of encodings, so it is
// compiled once for all element types (see encoding.go). The typed handles in list.go see the same state through crdt.ListAs.
// Operations are drafts (deltas without a replica id), as for texts: sequence.go has what both share, and explains the probe by
// which Append avoids reading the list.

// newList returns the lattice of a list as a dataflow source. codec is the typed codec, and toTyped converts a state to one that
// uses that codec.
//
//go:noinline
func newList(codec any, elem *elementType, toTyped func(crdt.AnyList) any) sourceLattice {
	toStored := func(l crdt.AnyList) *crdt.List[encoding] { return crdt.ListAs(l, elem.listCodec) }
	l := &listDraftImpl[*crdt.List[encoding]]{typedCodec: codec, elem: elem, build: crdt.ListOf[encoding]}
	// The operation is decoded only so that the given codec sees each value in it; see values.go.
	values := elem.variableValues(func(op []byte, values wire.Codec[string]) { _, _ = crdt.ListCodec(values).Decode(op) })
	return listSource(l.newLattice(crdt.ListCodec(elem.listCodec), values, toTyped, toStored), elem, flow.ListElements[encoding]).withValues(values)
}

// newMovableList is newList for a list whose elements can be moved.
//
//go:noinline
func newMovableList(codec any, elem *elementType, toTyped func(crdt.AnyList) any) sourceLattice {
	toStored := func(l crdt.AnyList) *crdt.MovableList[encoding] {
		return (*crdt.MovableList[encoding])(crdt.ListAs(l, elem.listCodec))
	}
	l := &listDraftImpl[*crdt.MovableList[encoding]]{typedCodec: codec, elem: elem, build: crdt.MovableListOf[encoding]}
	values := elem.variableValues(func(op []byte, values wire.Codec[string]) { _, _ = crdt.MovableListCodec(values).Decode(op) })

	return listSource(l.newLattice(crdt.MovableListCodec(elem.listCodec), values, toTyped, toStored),
		elem, flow.MovableListElements[encoding]).withValues(values)
}

// listDraftImpl is the draftImpl of a List or a MovableList.
type listDraftImpl[L anyList[L, encoding]] struct {
	typedDraftImpl[L]
	typedCodec any
	elem       *elementType
	build      func(crdt.Shape[encoding], wire.Codec[encoding]) (L, error)
}

// newLattice creates the list's lattice, and connects d to it. toTyped and toStored convert a state to the handle's type and
// back. The lattice answers only askListEnd, and no partial read (partial_read.go) that contains an index into the
// list, because the replica's build may show different elements than the caller's.
func (d *listDraftImpl[L]) newLattice(states wire.Codec[L], values *wire.VariableValues,
	toTyped func(crdt.AnyList) any, toStored func(crdt.AnyList) L) *draftLattice[L] {
	l := newSequence(states)
	l.values = values
	d.lattice, d.toStored = l, func(typed any) L { return toStored(typed.(crdt.AnyList)) }
	l.handleImpl = d
	l.toTyped = func(state L) any { return toTyped(state) }

	l.answers = func(list L, q readCode, _ [][]byte, _ string) ([]byte, error) {
		if q != askListEnd {
			return nil, errUnsupportedRead
		}

		probe, err := d.probeEnd(list)
		if err != nil {
			return nil, err
		}

		return states.Append(nil, probe), nil
	}

	return l
}

func (d *listDraftImpl[L]) probeEnd(list L) (L, error) {
	return list.Prepare(crdt.NewDraft(), list.Len(), 0, d.elem.zero())
}

func (d *listDraftImpl[L]) codec() any { return d.typedCodec }

// append inserts elements at the end. fetchProbe returns the crdt.Shape of an insertion there, with an id for each element.
// append fills in the contents, and signs the delta with the signature of the allocator that provided the ids.
func (d *listDraftImpl[L]) append(ctx context.Context, h base, elements []encoding) error {
	if len(elements) == 0 {
		return nil
	}

	shape, id, signature, err := fetchProbe(ctx, h, askListEnd, nil, d.probeEnd, len(elements))
	if err != nil {
		return err
	}

	for _, e := range elements {
		shape.Contents = append(shape.Contents, crdt.Content[encoding]{ID: id, Value: e})
		id.Counter++
	}

	delta, err := d.build(shape, d.elem.listCodec)
	if err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}

	return sendEdit(ctx, h, delta.Signed(signature))
}

func (d *listDraftImpl[L]) watchEdits(ctx context.Context, h base, cursor *Cursor) iter.Seq2[[]crdt.ListChange[encoding], error] {
	return watchSequence[L](ctx, h, cursor)
}
