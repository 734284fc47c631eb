package device

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A store may have variables of kinds that this build lacks. Their changes are pushed, and their bases stay in the store without
// being decoded.
//
// See doc.go for the terms that this file uses.

// Undeclared describes what the store contains for a variable that this build does not declare.
type Undeclared struct {
	Variable wire.ID
	// Bytes is the size of the stored base, and Changes is the number of pending changes.
	Bytes, Changes int
}

// ID returns Variable.
func (u Undeclared) ID() wire.ID { return u.Variable }

// Undeclared returns the variables that this build does not declare, sorted.
func (m *Machine) Undeclared() (undeclared []Undeclared) {
	if m.vars.undeclared == 0 {
		return nil
	}

	for _, v := range m.vars.sorted() {
		if v.lattice == nil {
			undeclared = append(undeclared, Undeclared{v.id, v.stored.stateBytes, len(v.log)})
		}
	}

	return undeclared
}

// CountUndeclared returns how many variables Undeclared would return.
func (m *Machine) CountUndeclared() int { return m.vars.undeclared }

// keepUndecoded keeps a record of a base that this build cannot read. The record stays in the store for a build that can.
func (v *variable) keepUndecoded(number, value []byte) {
	v.hasUndecodedBase = true
	if len(number) == 0 {
		var metadata variable
		_ = metadata.loadMetadata(value) // without an authorization time, the base counts as too old
		v.confirmed = metadata.confirmed
		return
	}

	s := &v.stored
	v.undecoded = append(v.undecoded, value)
	if s.first == s.next {
		s.first = binary.BigEndian.Uint64(number)
	}

	s.next = binary.BigEndian.Uint64(number) + 1
	s.stateBytes = s.stateBytes + len(value)
}

// markUndecodedIncomplete marks a base that this build cannot read as incomplete, by storing an empty metadata record for it.
// It is called when a change that the base lacks has been deleted from the store.
func (t *variableTable) markUndecodedIncomplete(v *variable) {
	if v.hasUndecodedBase {
		t.out.store(metadataKey(v.id), []byte{})
	}
}

// deleteUndecoded deletes a base that this build cannot read.
func (t *variableTable) deleteUndecoded(v *variable) {
	if v.hasUndecodedBase {
		v.hasUndecodedBase = false
		v.undecoded = nil
		t.deleteBase(v)
		t.out.store(metadataKey(v.id), nil)
	}
}
