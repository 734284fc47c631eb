package device

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ids is a set of the changes of a history.
type ids uint32

func (s ids) known(id int) bool { return s&(1<<id) != 0 }

// traced is a lattice whose operations, deltas and states begin with the ids of the changes in them. So the oracle knows
// which changes a device shows, whatever way they came.
type traced struct{ inner wire.NamingLattice }

func trace(of ids, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(of)), b...)
}

func untrace(b []byte) (ids, []byte) {
	if len(b) < 4 { // void
		return 0, b
	}
	return ids(binary.BigEndian.Uint32(b)), b[4:]
}

func (t traced) New() wire.Object { return &tracedState{inner: t.inner.New().(wire.Copyable)} }

func (t traced) Effect(actor crdt.Actor, own, op []byte) ([]byte, []byte, error) {
	id, op := untrace(op)
	delta, own, err := t.inner.Effect(actor, own, op)
	return trace(id, delta), own, err
}

func (t traced) EffectAs(actor crdt.Actor, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
	id, op := untrace(op)
	delta, own, err := t.inner.EffectAs(actor, own, op, n)
	if len(delta) == 0 && actor != commit.Actor {
		return nil, own, err
	}

	return trace(id, delta), own, err
}

func (t traced) Blind(op []byte) bool { return t.inner.Blind(op[min(4, len(op)):]) }

func (t traced) Sum(deltas [][]byte) ([]byte, error) {
	var all ids
	var inner [][]byte
	for _, delta := range deltas {
		of, delta := untrace(delta)
		all |= of
		if len(delta) > 0 {
			inner = append(inner, delta)
		}
	}

	sum, err := t.inner.Sum(inner)
	return trace(all, sum), err
}

type tracedState struct {
	ids   ids
	inner wire.Copyable
}

func (s *tracedState) Prepare(now int64, op []byte) ([]byte, error) {
	id, op := untrace(op)
	prepared, err := s.inner.Prepare(now, op)
	return trace(id, prepared), err
}

func (s *tracedState) Admit(op []byte, a *crdt.Admission) ([]byte, error) {
	id, op := untrace(op)
	prepared, err := s.inner.(admitter).Admit(op, a)
	return trace(id, prepared), err
}

func (s *tracedState) Join(delta []byte) (novelty []byte, err error) {
	of, delta := untrace(delta)
	if len(delta) > 0 {
		novelty, err = s.inner.Join(delta)
	}

	of &^= s.ids
	s.ids |= of
	if of == 0 && len(novelty) == 0 {
		return nil, err
	}

	return trace(of, novelty), err
}

func (s *tracedState) Covers(delta []byte) bool {
	of, delta := untrace(delta)
	return of&^s.ids == 0 && (len(delta) == 0 || s.inner.Covers(delta))
}

func (s *tracedState) Pieces(digest []byte, _ int) (iter.Seq[[]byte], error) {
	inner, err := s.inner.Pieces(digest, 48) // several for a small state
	if err != nil {
		return nil, err
	}

	var all [][]byte
	for p := range inner {
		all = append(all, trace(0, p))
	}

	return slices.Values(append(all, trace(s.ids, nil))), nil
}

func (s *tracedState) Since([]byte) ([]byte, error) { panic("devices ask for pieces") }
func (s *tracedState) Hash() uint64                 { return s.inner.Hash() ^ uint64(s.ids)<<32 }
func (s *tracedState) Digest() []byte               { return s.inner.Digest() }
func (s *tracedState) FineDigest() []byte           { return s.inner.FineDigest() }
func (s *tracedState) State() []byte                { return trace(s.ids, s.inner.State()) }
func (s *tracedState) Empty() bool                  { return s.inner.Empty() }
func (s *tracedState) Typed() any                   { return s.inner.(interface{ Typed() any }).Typed() }
func (s *tracedState) String() string               { return s.inner.String() }
func (s *tracedState) Clone() wire.Copyable         { return &tracedState{s.ids, s.inner.Clone()} }

func (t traced) Renamed(op []byte, by crdt.Renaming) ([]byte, error) {
	id, op := untrace(op)
	op, err := t.inner.(renamer).Renamed(op, by)
	return trace(id, op), err
}

func restOfTracedSet(base wire.Object, ended []byte, onlyRemoves bool) (op []byte, more bool) {
	_, ended = untrace(ended)
	op, more = setFollowUp(base.(*tracedState).inner, ended, onlyRemoves)
	if op != nil {
		op = trace(0, op)
	}

	return op, more
}
