package device

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When the disk is full, the host first writes the records that free space, so that new changes fit again. This file selects
// those records. The writer in package edge calls MakeRoom after a write has failed for lack of space.
//
// See doc.go for the terms that this file uses.

// essentialPrefixes are the prefixes of the records that no silo could replace.
var essentialPrefixes = []byte{resubmissionPrefix, changePrefix, redonePrefix, leftoverPrefix, metaPrefix, refusedPrefix}

// MakeRoom splits records that do not fit into the store, in order to free disk space. records contains at most one record per
// key. The host writes batch now, which contains the deletions and the records under essentialPrefixes, but no base. batch is
// nil if no change and no variable is deleted. The host must still write rest later, in one write.
//
// A stored base must contain every change that has been deleted from the store. So if a delta of a base is left out, batch marks
// that base as incomplete, and after a restart the device does not show it until it has fetched it. After writing batch, the host
// passes incomplete to StoreHeaders.
func MakeRoom(records []Record) (batch, rest []Record, incomplete []wire.ID) {
	freesSpace := false

	// released contains the variables whose metadata record (flags and receipts) is deleted. deferred contains those
	// with a record of their base, which will not be written now.
	released, deferred := map[wire.ID]bool{}, map[wire.ID]bool{}
	for _, r := range records {
		if id, delta, ok := VariableOf(r.Key); ok && delta && r.Key[0] != chunkPrefix {
			deferred[id] = true
		} else if ok && !delta && r.Value == nil {
			released[id] = true
		}
	}

	marked := map[wire.ID]bool{}
	for _, r := range records {
		id, delta, ofVariable := VariableOf(r.Key)
		switch expendable := r.Key[0] == chunkPrefix || r.Key[0] == acknowledgedPrefix; {
		// The device can do without the stored chunks of a fetch (fetch_chunks.go) and the acknowledged changes
		// (restore_acknowledged.go). Delete the key's current value, and write the record later.
		case expendable && r.Value != nil:
			batch = append(batch, Record{Key: r.Key})
			rest = append(rest, r)
		case expendable:
			batch = append(batch, r)
			freesSpace = true
		case ofVariable && deferred[id] && !released[id]:
			rest = append(rest, r)
			if delta {
				batch = append(batch, Record{Key: r.Key}) // the store may have a delta of an earlier base under this key
			}

			if !marked[id] {
				marked[id], incomplete = true, append(incomplete, id)
				batch = append(batch, Record{metadataKey(id), []byte{}}) // empty metadata means requested, but not complete
			}
		case ofVariable || slices.Contains(essentialPrefixes, r.Key[0]):
			batch = append(batch, r)
			freesSpace = freesSpace || r.Value == nil
		default:
			rest = append(rest, r)
		}
	}

	if !freesSpace {
		return nil, records, nil
	}

	return batch, rest, incomplete
}

// StoreHeaders writes the real metadata records of the variables that MakeRoom has marked as incomplete, so that they are stored
// with the remaining records of MakeRoom.
func (m *Machine) StoreHeaders(ids []wire.ID) {
	for _, id := range ids {
		if m.vars.requested(id) {
			m.vars.storeMetadata(m.vars.byID[id])
		}
	}
}

// VariableOf returns the variable whose metadata record or delta is stored under key. The chunks of a fetch count as deltas too.
func VariableOf(key string) (id wire.ID, delta, ok bool) {
	if key == "" || key[0] != variablePrefix && key[0] != chunkPrefix {
		return id, false, false
	}

	name := []byte(key[1:])
	kind, n := protowire.ConsumeString(name)
	variableKey, k := protowire.ConsumeString(name[max(n, 0):])
	if n < 0 || k < 0 {
		return id, false, false
	}

	return wire.NewID(kind, variableKey), len(name) > n+k, true
}
