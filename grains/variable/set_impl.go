package variable

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the non-generic implementations of Set and RWSet, whose elements are stored as encodings (see
// encoding.go). Each implements both the replica's and the caller's side. The replica uses the operations and answers that
// newSetLattice and newRWSetLattice put together. The typed handles (set.go), hooks and moves call the methods. Preparing an
// operation records the dots of the elements that it names; its effect removes those dots, and allocates (mints) new ones. A
// removal may end with the writer's field mask, and then applies to all elements that the writer cannot distinguish from the named
// elements (mask.go).

// setLattice is the wire.Lattice of an add-wins set, and implements addWinsImpl.
type setLattice struct {
	typedLattice[*crdt.Set[encoding], crdt.SetOp[string]]
	elemType *elementType
}

// newSet returns the lattice of a set as a dataflow source. codec is the typed codec.
//
//go:noinline
func newSet(codec any, elemType *elementType) sourceLattice {
	return asSource(newSetLattice(codec, elemType), flow.SetElements(elemType.codec))
}

func newSetLattice(codec any, elemType *elementType) *setLattice {
	type operation = crdt.SetOp[string]
	elem := elemType.codec
	elements := elemType.rawCodec
	ops := wire.Codec[operation]{
		Append: func(b []byte, op operation) []byte { return crdt.AppendSetOp(b, op, elements) },
		Decode: func(b []byte) (operation, error) { return crdt.DecodeSetOp(b, elements) },
	}

	// observed returns the dots that op replaces or removes. An addition replaces only an element with the same bytes. The
	// operation keeps its mask, because it may observe again in the ledger.
	observed := func(s *crdt.Set[encoding], op operation) []crdt.Dot {
		if s.Size() == 0 {
			return nil
		}

		removes, mask := splitMask(op.Remove)
		part := s.Encoded(elem, elemType.searchKeys(mask, slices.Concat(op.Add, removes))...)
		if part.Size() == 0 {
			return nil
		}

		return part.Prepare(operation{Add: op.Add, Remove: elemType.expandRemovals(mask, part.All(), removes)}).Observed
	}

	removes := func(op operation) bool { return len(op.Remove) > 0 }
	return &setLattice{typedLattice[*crdt.Set[encoding], operation]{
		name: "Set", codecs: codec,
		print: func(s *crdt.Set[encoding]) string {
			return fmt.Sprintf("Set(%d)%s%v", s.Len(), printItems(s.All(), elemType.print), s.Context())
		},
		states: crdt.SetCodec(elem), ops: ops, needsChecksum: !elemType.scalar,
		hasContent: func(s *crdt.Set[encoding]) bool { return s.Size() > 0 },
		answers:    setAnswers(elemType, elem, (*crdt.Set[encoding]).Encoded), arguments: elem, mask: elemType.mask,
		operations: &typedOperations[*crdt.Set[encoding], *crdt.Set[string], operation]{
			ops: ops, deltas: crdt.SetCodec(verbatim), effect: effectWithDots(operation.Effect), observes: removes,
			rename: (*operation).Rename,
			admit: func(op operation, s *crdt.Set[encoding], a *crdt.Admission) {
				admitSet(op, s, elemType, len(op.Add) > 0, a)
			},
			prepare: func(s *crdt.Set[encoding], op operation, _ int64) operation {
				op.Observed = observed(s, op)
				return op
			},
			// A transaction's removal also removes the dots that earlier transactions have added since it was prepared. An
			// addition needs no update.
			rebase: rebaseWith(func(s *crdt.Set[encoding], op operation) operation {
				op.Observed = append(op.Observed, observed(s, op)...)
				return op
			}, removes),
		},

		needsNoPreparation: func(s *crdt.Set[encoding], op []byte) bool { return addsOneNewElement(s, op, elem) },
		decodeAll:          func(deltas [][]byte) (*crdt.Set[encoding], error) { return crdt.DecodeSets(deltas, elem) },
		// The delta of a single addition is written straight from the operation's bytes. It shares one allocation with
		// newWriterState.
		fastEffect: func(actor crdt.Actor, writerState, op []byte) (delta, newWriterState []byte, ok bool) {
			m, err := decodeMinter(actor, writerState)
			if err != nil {
				return nil, nil, false
			}

			scratch := wire.NewScratch()
			delta, ok = crdt.AppendSetAdd(scratch.Bytes(), op, &m, elements)
			if !ok {
				scratch.Copy(delta) // releases the scratch buffer
				return nil, nil, false
			}

			n := len(delta)
			both := scratch.Copy(m.Append(delta))
			return both[:n:n], both[n:], true
		},
	}, elemType}
}

// addsOneNewElement reports whether an operation only adds one element that the set lacks, encoded exactly as this build would
// encode it.
func addsOneNewElement(s *crdt.Set[encoding], encoded []byte, elem wire.Codec[encoding]) bool {
	op, err := crdt.DecodeSetOp(encoded, elem)
	if err != nil || len(op.Add) != 1 || len(op.Remove)+len(op.Observed) > 0 || s.Contains(op.Add[0]) {
		return false
	}

	scratch := wire.NewScratch()
	recoded := crdt.AppendSetOp(scratch.Bytes(), op, elem)
	same := bytes.Equal(recoded, encoded)
	scratch.Copy(recoded[:0]) // releases the scratch buffer

	return same
}

func (l *setLattice) change(ctx context.Context, h base, add, remove []encoding) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	if len(remove) > 0 && !l.elemType.scalar {
		return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, crdt.SetOp[string]{Add: rawStrings(add), Remove: l.elemType.withMask(remove)}))
	}

	scratch := wire.NewScratch()
	op := crdt.SetOp[encoding]{Add: add, Remove: remove}
	return h.engine.Mutate(ctx, h.id, scratch.Copy(crdt.AppendSetOp(scratch.Bytes(), op, l.elemType.codec)))
}

func (l *setLattice) all(ctx context.Context, h base) (all []encoding, err error) {
	err = read(ctx, h, func(set *crdt.Set[encoding]) { all = slices.AppendSeq(make([]encoding, 0, set.Len()), set.All()) })
	return all, err
}

func (l *setLattice) contains(ctx context.Context, h base, e encoding) (bool, error) {
	found, err := lookUp(ctx, h, askContains, l, e)
	return found.present, err
}

func (l *setLattice) find(state wire.Object, e encoding) (optional, bool) {
	return findIn[*crdt.Set[encoding]](state, e)
}

func (l *setLattice) decodeAnswer(answer []byte) (optional, error) {
	return decodeContainsAnswer(answer)
}

func (l *setLattice) len(ctx context.Context, h base) (int, error) {
	return askFor(ctx, h, askLen, intCodec, (*crdt.Set[encoding]).Len)
}

func (l *setLattice) describeWrite(ctx context.Context, request *wire.Asked) (added, removed []encoding, err error) {
	return describeSetWrite(ctx, request, l.elemType, func(s *crdt.Set[encoding]) iter.Seq[string] { return s.Encoded(l.elemType.codec).All() })
}

func (l *setLattice) watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[Change[encoding], error] {
	return watch(ctx, h, cursor, func(set, delta *crdt.Set[encoding]) (c Change[encoding], _ bool) {
		var touched []encoding
		gained := map[encoding]int{} // by element: the net number of dots that the delta adds; an element is new if it has no other dots
		count := func(n int) func(encoding, crdt.Dot) {
			return func(e encoding, _ crdt.Dot) {
				if !hasKey(gained, e) {
					touched = append(touched, e)
				}
				gained[e] += n
			}
		}

		set.JoinTrace(delta, count(+1), count(-1))
		for _, e := range touched {
			switch dots := len(set.Dots(e)); {
			case dots == 0:
				c.Removed = append(c.Removed, e)
			case dots == gained[e]:
				c.Added = append(c.Added, e)
			}
		}

		return c, hasChanges(c)
	})
}

func (l *setLattice) joinAndDiff(h base, dest wire.Object, delta []byte, report func(encoding, int, int64)) error {
	return joinInto(h, dest, delta, func(set, d *crdt.Set[encoding]) {
		set.JoinTrace(d, func(e encoding, _ crdt.Dot) { report(e, +1, 0) }, func(e encoding, _ crdt.Dot) { report(e, -1, 0) })
	})
}

// rwSetLattice is the wire.Lattice of a remove-wins set, and implements setImpl.
type rwSetLattice struct {
	typedLattice[*crdt.RWSet[encoding], crdt.RWSetOp[string]]
	elemType *elementType
}

// newRWSet returns the lattice of a remove-wins set as a dataflow source. codec is the typed codec.
//
//go:noinline
func newRWSet(codec any, elemType *elementType) sourceLattice {
	return asSource(newRWSetLattice(codec, elemType), flow.RWSetElements(elemType.codec))
}

func newRWSetLattice(codec any, elemType *elementType) *rwSetLattice {
	type operation = crdt.RWSetOp[string]
	elem := elemType.codec
	elements := elemType.rawCodec
	ops := wire.Codec[operation]{
		Append: func(b []byte, op operation) []byte { return crdt.AppendRWSetOp(b, op, elements) },
		Decode: func(b []byte) (operation, error) { return crdt.DecodeRWSetOp(b, elements) },
	}

	return &rwSetLattice{typedLattice[*crdt.RWSet[encoding], operation]{
		name: "RWSet", codecs: codec,
		print: func(s *crdt.RWSet[encoding]) string {
			return fmt.Sprintf("RWSet(%d)%s%v", s.Len(), printItems(s.All(), elemType.print), s.Context())
		},
		states: crdt.RWSetCodec(elem), ops: ops, needsChecksum: !elemType.scalar,
		answers: setAnswers(elemType, elem, (*crdt.RWSet[encoding]).Encoded), mask: elemType.mask,
		hasContent: func(s *crdt.RWSet[encoding]) bool { return s.Len() > 0 },
		operations: &typedOperations[*crdt.RWSet[encoding], *crdt.RWSet[string], operation]{
			ops: ops, deltas: crdt.RWSetCodec(verbatim), effect: effectWithDots(operation.Effect),
			admit: func(op operation, s *crdt.RWSet[encoding], a *crdt.Admission) {
				// Every operation mints dots: a remove-wins set stores a removal as a tombstone with a dot of its own.
				admitSet(crdt.SetOp[string](op), s, elemType, true, a)
			},
			rename: func(op *operation, renaming crdt.Renaming) { (*crdt.SetOp[string])(op).Rename(renaming) },
			prepare: func(s *crdt.RWSet[encoding], op operation, _ int64) operation {
				removes, mask := splitMask(op.Remove)
				part := s.Encoded(elem, elemType.searchKeys(mask, slices.Concat(op.Add, removes))...)
				// Each element that matches under the writer's mask needs its own tombstone. So the list of those elements
				// replaces the mask.
				op.Remove = elemType.expandRemovals(mask, part.All(), removes)
				return part.Prepare(op)
			},
			// ObserveLate makes a transaction's operation also observe the dots that earlier transactions have given its
			// elements.
			rebase: rebaseWith(func(s *crdt.RWSet[encoding], op operation) operation {
				return s.Encoded(elem, slices.Concat(op.Add, op.Remove)...).ObserveLate(op)
			}, nil),
			// An addition counts only if it has observed the tombstones of earlier removals. A removal wins without that.
			observes: func(op operation) bool { return len(op.Add) > 0 },
		},
	}, elemType}
}

func (l *rwSetLattice) change(ctx context.Context, h base, add, remove []encoding) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, crdt.RWSetOp[string]{Add: rawStrings(add), Remove: l.elemType.withMask(remove)}))
}

func (l *rwSetLattice) all(ctx context.Context, h base) (all []encoding, err error) {
	err = read(ctx, h, func(set *crdt.RWSet[encoding]) { all = slices.Collect(set.All()) })
	return all, err
}

func (l *rwSetLattice) contains(ctx context.Context, h base, e encoding) (bool, error) {
	found, err := lookUp(ctx, h, askContains, l, e)
	return found.present, err
}

func (l *rwSetLattice) find(state wire.Object, e encoding) (optional, bool) {
	return findIn[*crdt.RWSet[encoding]](state, e)
}

func (l *rwSetLattice) decodeAnswer(answer []byte) (optional, error) {
	return decodeContainsAnswer(answer)
}

func (l *rwSetLattice) describeWrite(ctx context.Context, request *wire.Asked) (added, removed []encoding, err error) {
	return describeSetWrite(ctx, request, l.elemType, func(s *crdt.RWSet[encoding]) iter.Seq[string] { return s.Encoded(l.elemType.codec).All() })
}

func (l *rwSetLattice) watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[Change[encoding], error] {
	return watch(ctx, h, cursor, func(set, delta *crdt.RWSet[encoding]) (c Change[encoding], _ bool) {
		set.JoinTrace(delta, appendTo(&c.Added), appendTo(&c.Removed))
		return c, hasChanges(c)
	})
}

func (l *rwSetLattice) joinAndDiff(h base, dest wire.Object, delta []byte, report func(encoding, int, int64)) error {
	return joinInto(h, dest, delta, func(set, d *crdt.RWSet[encoding]) {
		set.JoinTrace(d, func(e encoding) { report(e, +1, 0) }, func(e encoding) { report(e, -1, 0) })
	})
}

// findIn implements finder.find for a set of type S.
func findIn[S anySet[encoding]](state wire.Object, e encoding) (optional, bool) {
	set, ok := state.(interface{ state() S })
	return optional{present: ok && set.state().Contains(e)}, ok
}

// decodeContainsAnswer implements finder.decodeAnswer for a set.
func decodeContainsAnswer(answer []byte) (optional, error) {
	if len(answer) != 1 {
		return optional{}, fmt.Errorf("%w: the answer covers %d elements, expected 1", wire.ErrDecode, len(answer))
	}
	return optional{present: answer[0] == 1}, nil
}
