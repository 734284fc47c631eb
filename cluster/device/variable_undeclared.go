package device

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A store may have variables of kinds that this build lacks. Their changes are pushed, and their bases stay in the store without
// being decoded, which the names in this file call unread.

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

// keepUnread keeps a record of a base that this build cannot read. The record stays in the store for a build that can.
func (v *variable) keepUnread(number, value []byte) {
	v.hasUnreadBase = true
	if len(number) == 0 {
		var header variable
		_ = header.loadHeader(value) // without a confirmation time, the base counts as too old
		v.confirmed = header.confirmed
		return
	}

	s := &v.stored
	v.unread = append(v.unread, value)
	if s.first == s.next {
		s.first = binary.BigEndian.Uint64(number)
	}

	s.next = binary.BigEndian.Uint64(number) + 1
	s.stateBytes = s.stateBytes + len(value)
}

// outdateUnread marks a base that this build cannot read as incomplete, by storing an empty header for it. It is called when a
// change that the base lacks has been deleted from the store.
func (t *variableTable) outdateUnread(v *variable) {
	if v.hasUnreadBase {
		t.out.store(headerKey(v.id), []byte{})
	}
}

// deleteUnread deletes a base that this build cannot read.
func (t *variableTable) deleteUnread(v *variable) {
	if v.hasUnreadBase {
		v.hasUnreadBase = false
		v.unread = nil
		t.deleteBase(v)
		t.out.store(headerKey(v.id), nil)
	}
}
