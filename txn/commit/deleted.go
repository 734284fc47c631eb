//go:build !martinelli_page

package commit

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A deleted variable stays deleted. So no old copy of it can come back, and no dot of it is made twice. The ledger keeps a
// record under the variable's [Tag], with the position of the deletion. A second record, of this kind, marks the variable's
// family, so that a look-up in any other family need not compute a hash.
const deletedFamiliesKind = "martinelli.deleted-families"

func deletedFamily(kind string) StateKey {
	return StateKey{Grain: wire.NewID(deletedFamiliesKind, kind), State: wire.PlaceState}
}

// hiddenName stands for a deleted variable in receipts and hand-ins, so that its key is not stored again. It has two hashes:
// a short one, under which tombstones count, and the tag.
func hiddenName(variable wire.ID) wire.ID {
	tag := TagOf(variable)
	return wire.NewID(deletedKind, shortName(variable).Key()+"/"+hex.EncodeToString(tag[:]))
}

// at returns the position at which a variable was deleted, or 0.
func (d deletedVariables) at(variable wire.ID) uint64 {
	if !d.inFamily(variable.Kind()) {
		return 0
	}

	tag := TagOf(variable)
	record := d.records.get(tag.stateKey(deletedKind))
	if record == nil {
		// A deletion that came from another region without the variable's key is recorded under a hash of tag and kind.
		record = d.records.get(tag.In(variable.Kind()).stateKey(deletedKind))
	}

	pos, _ := binary.Uvarint(record)
	return pos
}

// inFamily says whether any variable of a family is deleted.
func (d deletedVariables) inFamily(kind string) bool { return d.records.has(deletedFamily(kind)) }

// add records that a variable is deleted at a position.
func (d deletedVariables) add(kind string, variable Tag, pos uint64) {
	at := binary.AppendUvarint(nil, pos)
	d.records.put(deletedFamily(kind), at)
	d.records.put(variable.stateKey(deletedKind), at)
}

// IsDeleted says whether a variable is deleted.
func (l *Ledger) IsDeleted(variable wire.ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.deleted.at(variable) != 0
}

// HasDeleted says whether any variable of a family is deleted.
func (l *Ledger) HasDeleted(family string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.deleted.inFamily(family)
}

// Deleted returns the tags of all deleted variables, some as [Tag.In] makes them. [Ledger.Drain] does not tell those of a snapshot.
func (l *Ledger) Deleted() (all []Tag) {
	l.Records(func(w Write) {
		if tag, ok := UnnamedTag(w.Key.Grain); ok {
			all = append(all, tag)
		}
	})

	return all
}

// UnnamedTag reads the name under which [Ledger.Drain] tells of a deletion if the ledger knows only the variable's tag. That is so
// if another region has deleted a variable that has never had a delta here. The result is made by [Tag.In].
func UnnamedTag(name wire.ID) (_ Tag, ok bool) {
	if name.Kind() != deletedKind {
		return Tag{}, false
	}
	if b, _ := hex.DecodeString(name.Key()); len(b) == len(Tag{}) {
		return Tag(b), true
	}

	return Tag{}, false
}
