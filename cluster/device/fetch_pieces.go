package device

import (
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may stop before a large fetch has ended. So the staged deltas of a fetch, which are called its pieces, are stored
// too, apart from the base. After a restart they are staged again, and the next fetch asks only for what base and pieces
// together lack. The pieces are a cache: any of them may be lost.

func pieceKey(id wire.ID, number uint64) string {
	return string(piecePrefix) + deltaKey(id, number)[1:]
}

// storePiece stores a staged delta. When the later pieces together are larger than the first by more than compactionSlack, all
// pieces are compacted into one record, as with a base.
func (t *variableTable) storePiece(v *variable, piece []byte) {
	s := &v.pieces
	first := s.none()
	s.deltaBytes += len(piece) + recordCost
	if s.deltaBytes > s.stateBytes+compactionSlack {
		t.deletePieces(v)
		piece, _ = v.sum(slices.Concat(v.early, v.staged)) // settle reports any decoding error
		s.stateBytes = len(piece)
	}

	t.out.store(pieceKey(v.id, s.next), piece)
	s.next++
	if first {
		t.storeHeader(v)
	}
}

func (t *variableTable) deletePieces(v *variable) {
	s := &v.pieces
	for ; s.first < s.next; s.first++ {
		t.out.store(pieceKey(v.id, s.first), nil)
	}

	s.stateBytes = 0
	s.deltaBytes = 0
}

func (t *variableTable) loadPiece(key string, value []byte) error {
	id, numbered, _ := VariableOf(key)
	if !numbered || len(key) != len(pieceKey(id, 0)) {
		return errKey
	}

	v := t.get(id)
	v.staged = append(v.staged, value)
	v.pieces.noteLoaded(binary.BigEndian.Uint64([]byte(key[len(key)-8:])), value)

	return nil
}

// dropPieces discards all staged deltas, so that they are fetched again.
func (t *variableTable) dropPieces(v *variable) {
	v.early = nil
	v.staged = nil
	t.deletePieces(v)
}

// withStaged is joinStaged if v has stored pieces. Otherwise it returns state itself, which may be nil.
func (t *variableTable) withStaged(v *variable, state wire.Copyable) wire.Copyable {
	if v.pieces.none() {
		return state
	}
	return t.joinStaged(v, state)
}

// joinStaged returns a copy of state joined with the staged deltas. state may be nil.
func (t *variableTable) joinStaged(v *variable, state wire.Copyable) wire.Copyable {
	sum := v.empty()
	if state != nil {
		sum = state.Clone()
	}

	for _, delta := range slices.Concat(v.early, v.staged) {
		if len(delta) == 0 {
			continue
		}

		if _, err := sum.Join(delta); err != nil { // a build with a different type has stored the piece
			t.dropPieces(v)
			return t.joinStaged(v, state)
		}
	}

	return sum
}
