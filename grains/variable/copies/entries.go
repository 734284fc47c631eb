package copies

import (
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file counts the entries of sets and maps in their encoding (crdt/crdt.proto), so that an implementation of Form can
// estimate its memory without decoding. The parameter lattice is the name of the variable's CRDT type in its schema, such as "Set"
// or "Map". Types other than sets and maps count as having no entries.

// EntryBytes is the approximate memory that an element, an entry or a removed key takes in a decoded state, in addition to its
// encoding.
const EntryBytes = 128

// Count returns how many entries of a state are live, and how many are tombstones of removed keys. An element that several
// replicas have added counts once for each.
func Count(lattice string, state []byte) (live, removed int) {
	eachEntry(lattice, state, func(_ []byte, isRemoved bool) {
		if isRemoved {
			removed++
		} else {
			live++
		}
	})

	return live, removed
}

// Tombstones tracks the removed keys that a map or a remove-wins set keeps. The zero value has none.
type Tombstones struct {
	sizes map[uint64]int32 // the size of each removed key, by its hash
	bytes int
}

// Note updates the tombstones from a delta or a state that has been joined.
func (t *Tombstones) Note(lattice string, delta []byte) {
	eachEntry(lattice, delta, func(key []byte, removed bool) {
		if !removed && len(t.sizes) == 0 {
			return
		}

		hash := xxh3.Hash(key)
		t.bytes -= int(t.sizes[hash])
		if !removed {
			delete(t.sizes, hash)
			return
		}

		if t.sizes == nil {
			t.sizes = map[uint64]int32{}
		}

		t.sizes[hash] = int32(len(key))
		t.bytes += len(key)
	})
}

// KeyBytes returns the size of the encoded keys.
func (t *Tombstones) KeyBytes() int { return t.bytes }

// Bytes estimates the memory that the tombstones take in a decoded state.
func (t *Tombstones) Bytes() int { return t.bytes + EntryBytes*len(t.sizes) }

func eachEntry(lattice string, state []byte, visit func(key []byte, removed bool)) {
	switch lattice {
	case "GSet":
		eachField(state, 2, func(element []byte) { visit(element, false) })
	case "Set":
		eachField(state, 3, func(row []byte) { eachField(row, 3, func(element []byte) { visit(element, false) }) })
	case "RWSet":
		eachField(state, 3, func(row []byte) {
			eachField(row, 3, func(flaggedElement []byte) { visit(keyAndFlag(flaggedElement, 2, 1)) })
		})
	case "Map":
		eachField(state, 2, func(entry []byte) {
			key, hasValue := keyAndFlag(entry, 1, 4)
			visit(key, !hasValue)
		})
	}
}

// keyAndFlag returns the content of one field of a message, and whether another field is present.
func keyAndFlag(message []byte, keyField, flagField int) (key []byte, flag bool) {
	eachField(message, keyField, func(content []byte) { key = content })
	eachField(message, flagField, func([]byte) { flag = true })
	return key, flag
}

// eachField visits the fields with the given number. It stops at corrupt bytes, which the decoder reports later.
func eachField(message []byte, number int, visit func(content []byte)) {
	var f wire.Field
	for offset := 0; offset < len(message); {
		var err error
		offset, err = f.Read(message, offset)
		if err != nil {
			return
		}

		if int(f.Number) == number {
			_, content := f.Raw()
			visit(content)
		}
	}
}
