package device

import (
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may stop before a large fetch has ended. So the staged deltas of a fetch are stored too, as chunks, apart from the
// base. After a restart they are staged again, and the next fetch asks only for what base and chunks together lack. The chunks are
// a cache: any of them may be lost.
//
// See doc.go for the terms that this file uses.

func chunkKey(id wire.ID, number uint64) string {
	return string(chunkPrefix) + deltaKey(id, number)[1:]
}

// storeChunk stores a staged delta. When the later chunks together are larger than the first by more than compactionSlack, all
// chunks are compacted into one record, as with a base.
func (t *variableTable) storeChunk(v *variable, chunk []byte) {
	s := &v.chunks
	first := s.none()
	s.deltaBytes += len(chunk) + recordCost
	if s.deltaBytes > s.stateBytes+compactionSlack {
		t.deleteChunks(v)
		chunk, _ = v.joinDeltas(slices.Concat(v.early, v.staged)) // mergeStaged reports any decoding error
		s.stateBytes = len(chunk)
	}

	t.out.store(chunkKey(v.id, s.next), chunk)
	s.next++
	if first {
		t.storeMetadata(v)
	}
}

func (t *variableTable) deleteChunks(v *variable) {
	s := &v.chunks
	for ; s.first < s.next; s.first++ {
		t.out.store(chunkKey(v.id, s.first), nil)
	}

	s.stateBytes = 0
	s.deltaBytes = 0
}

func (t *variableTable) loadChunk(key string, value []byte) error {
	id, numbered, _ := VariableOf(key)
	if !numbered || len(key) != len(chunkKey(id, 0)) {
		return errKey
	}

	v := t.get(id)
	v.staged = append(v.staged, value)
	v.chunks.noteLoaded(binary.BigEndian.Uint64([]byte(key[len(key)-8:])), value)

	return nil
}

// dropChunks discards all staged deltas, so that they are fetched again.
func (t *variableTable) dropChunks(v *variable) {
	v.early = nil
	v.staged = nil
	t.deleteChunks(v)
}

// withStaged is joinStaged if v has stored chunks. Otherwise it returns state itself, which may be nil.
func (t *variableTable) withStaged(v *variable, state wire.Copyable) wire.Copyable {
	if v.chunks.none() {
		return state
	}
	return t.joinStaged(v, state)
}

// joinStaged returns a copy of state joined with the staged deltas. state may be nil.
func (t *variableTable) joinStaged(v *variable, state wire.Copyable) wire.Copyable {
	joined := v.empty()
	if state != nil {
		joined = state.Clone()
	}

	for _, delta := range slices.Concat(v.early, v.staged) {
		if len(delta) == 0 {
			continue
		}

		if _, err := joined.Join(delta); err != nil { // a build with a different type has stored the chunk
			t.dropChunks(v)
			return t.joinStaged(v, state)
		}
	}

	return joined
}
