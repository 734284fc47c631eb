//go:build !martinelli_page

package commit

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A deleted variable stays deleted, so that no old copy of it can reappear, and none of its dots is created twice. The ledger
// keeps a record under the variable's [Tag], with the position of the deletion. A second record, of the kind below, marks the
// variable's family, so that a lookup in any other family does not have to compute a hash.
const deletedFamiliesKind = "martinelli.deleted-families"

func deletedFamily(kind string) StateKey {
	return StateKey{Grain: wire.NewID(deletedFamiliesKind, kind), State: wire.PlaceState}
}

// hashedName returns the name that replaces a deleted variable in receipts and pushes, so that its key is not stored again. The
// name contains two hashes: a short one, under which tombstones keep their counts of processed changes, and the tag.
func hashedName(variable wire.ID) wire.ID {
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

// inFamily reports whether any variable of a family is deleted.
func (d deletedVariables) inFamily(kind string) bool { return d.records.has(deletedFamily(kind)) }

// add records that a variable is deleted at a position.
func (d deletedVariables) add(kind string, variable Tag, pos uint64) {
	at := binary.AppendUvarint(nil, pos)
	d.records.put(deletedFamily(kind), at)
	d.records.put(variable.stateKey(deletedKind), at)
}

// IsDeleted reports whether a variable is deleted.
func (l *Ledger) IsDeleted(variable wire.ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.deleted.at(variable) != 0
}

// HasDeleted reports whether any variable of a family is deleted.
func (l *Ledger) HasDeleted(family string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.deleted.inFamily(family)
}

// Deleted returns the tags of all deleted variables, some of them in the form that [Tag.In] returns. [Ledger.Drain] does not
// report the deletions in a snapshot.
func (l *Ledger) Deleted() (all []Tag) {
	l.Records(func(w Write) {
		if tag, ok := UnnamedTag(w.Key.Grain); ok {
			all = append(all, tag)
		}
	})

	return all
}

// UnnamedTag parses the name under which [Ledger.Drain] reports a deletion when the ledger knows only the variable's tag. That
// happens if another region has deleted a variable that has never had a delta in this region. The result has the form that
// [Tag.In] returns.
func UnnamedTag(name wire.ID) (_ Tag, ok bool) {
	if name.Kind() != deletedKind {
		return Tag{}, false
	}
	if b, _ := hex.DecodeString(name.Key()); len(b) == len(Tag{}) {
		return Tag(b), true
	}

	return Tag{}, false
}
