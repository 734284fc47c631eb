package device

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When the disk is full, the host first writes the records that free room, so that new changes fit again. This file picks
// those records. The writer of package edge calls MakeRoom after a write has failed for lack of room.

// vital are the prefixes of the records that no silo could replace.
var vital = []byte{handBackPrefix, changePrefix, remadePrefix, leftoverPrefix, metaPrefix, refusedPrefix}

// MakeRoom splits records that do not fit into the store. records has at most one of each key. The host writes batch now: it
// has the deletions and the vital records, and no base. batch is nil if no change and no variable is deleted. The host still
// has to write rest later, in one write.
//
// A stored base must contain every change that has left the store. So if a delta of a base is left out, batch marks that
// base as incomplete, and after a restart the device does not show it until it has fetched it. After writing batch, the host
// gives incomplete to StoreHeaders.
func MakeRoom(records []Record) (batch, rest []Record, incomplete []wire.ID) {
	frees := false

	// released has the variables whose header is deleted. behind has those with a record of their base,
	// which will not be written now.
	released, behind := map[wire.ID]bool{}, map[wire.ID]bool{}
	for _, r := range records {
		if id, delta, ok := VariableOf(r.Key); ok && delta && r.Key[0] != piecePrefix {
			behind[id] = true
		} else if ok && !delta && r.Value == nil {
			released[id] = true
		}
	}

	marked := map[wire.ID]bool{}
	for _, r := range records {
		id, delta, ofVariable := VariableOf(r.Key)
		switch spare := r.Key[0] == piecePrefix || r.Key[0] == acknowledgedPrefix; {
		// The device can do without pieces and acknowledged changes. Delete what the key has now, and write the record
		// later.
		case spare && r.Value != nil:
			batch = append(batch, Record{Key: r.Key})
			rest = append(rest, r)
		case spare:
			batch = append(batch, r)
			frees = true
		case ofVariable && behind[id] && !released[id]:
			rest = append(rest, r)
			if delta {
				batch = append(batch, Record{Key: r.Key}) // the store may have a delta of an earlier base under this key
			}

			if !marked[id] {
				marked[id], incomplete = true, append(incomplete, id)
				batch = append(batch, Record{headerKey(id), []byte{}}) // an empty header: asked for, and not complete
			}
		case ofVariable || slices.Contains(vital, r.Key[0]):
			batch = append(batch, r)
			frees = frees || r.Value == nil
		default:
			rest = append(rest, r)
		}
	}

	if !frees {
		return nil, records, nil
	}

	return batch, rest, incomplete
}

// StoreHeaders has the true headers of variables written with the rest of MakeRoom.
func (m *Machine) StoreHeaders(ids []wire.ID) {
	for _, id := range ids {
		if m.vars.asked(id) {
			m.vars.storeHeader(m.vars.byID[id])
		}
	}
}

// VariableOf returns the variable whose header, or delta, has a key. The pieces of a fetch are deltas too.
func VariableOf(key string) (id wire.ID, delta, ok bool) {
	if key == "" || key[0] != variablePrefix && key[0] != piecePrefix {
		return id, false, false
	}

	name := []byte(key[1:])
	kind, n := protowire.ConsumeString(name)
	member, k := protowire.ConsumeString(name[max(n, 0):])
	if n < 0 || k < 0 {
		return id, false, false
	}

	return wire.NewID(kind, member), len(name) > n+k, true
}
