package device

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When a store starts over (restore_start_over.go), it drops its bases, although the silos may have lost what they contain. This file
// keeps each such state as a leftover, which the application can read and discard. A leftover is deleted when the silos turn
// out to have all of it, when they name another principal or deny the variable, and after Config.Keep.
//
// See doc.go for the terms that this file uses.

// Leftover is the state that the store had for a variable when it started over, except for the changes that became refusals. The
// silos may lack this state.
type Leftover struct {
	Variable wire.ID
	// Since is when the store started over, in nanoseconds since 1970.
	Since int64

	number       uint64
	principal    string // the store's principal at that time
	authorizedAt int64  // when a silo last authorized the device to read its base; equal to Since if it has no base
	// value is an encoded Share with the base and the changes that the base lacks. Its field More means that the silos may lack
	// some of these changes even if they have every state that the marks stand for. value is nil once the leftover is discarded.
	value []byte
}

// leftoverList keeps the leftovers for the application, until it discards them or they are too old.
type leftoverList struct {
	*env
	visibleState *visibleState

	leftovers    []*Leftover // oldest first
	lastLeftover uint64      // the highest leftover number
}

// begin returns a leftover of v that contains only its base. hasBase means that the base is included, and therefore also the
// acknowledged changes. A base that is too old to be shown is omitted.
func (ls *leftoverList) begin(v *variable) (s *Share, hasBase bool) {
	s = &Share{Variable: v.id}
	if !v.complete && !v.hasUndecodedBase || ls.clock.tooOld(v.confirmed) {
		return s, false
	}

	s.Deltas = v.undecoded
	s.Confirmed = v.confirmed
	if v.complete && v.base != nil && v.base.Hash() != 0 {
		s.Deltas = [][]byte{v.base.State()}
		s.Receipts = v.receipts
	}

	return s, true
}

// keep stores a leftover of a principal, unless it is empty.
func (ls *leftoverList) keep(s *Share, principal string) {
	if len(s.Deltas)+len(s.Changes) == 0 {
		return
	}

	ls.lastLeftover++
	since := max(ls.clock.now(), ls.meta.contact)
	if len(s.Deltas) == 0 {
		s.Confirmed = since
	}

	value := putLeftoverEnd(putShare(nil, s), &Leftover{Since: since, principal: principal})
	ls.leftovers = append(ls.leftovers, &Leftover{s.Variable, since, ls.lastLeftover, principal, s.Confirmed, value})
	ls.out.store(numberedKey(leftoverPrefix, ls.lastLeftover), value)
}

// A stored leftover has these fields after those of a Share.
//
//pb:message LeftoverEnd Leftover 16=Since,zigzag 17=principal
func (ls *leftoverList) load(key string, value []byte) error {
	s, err := decodeShare(value)
	if err != nil || len(key) != 9 {
		return cmp.Or(err, errKey)
	}

	ls.lastLeftover = binary.BigEndian.Uint64([]byte(key[1:]))
	l := &Leftover{Variable: s.Variable, number: ls.lastLeftover, authorizedAt: s.Confirmed, value: value}
	ls.leftovers = append(ls.leftovers, l)

	return consumeLeftoverEnd(value, l)
}

func (l *Leftover) share() Share {
	s, _ := decodeShare(l.value) // the value was validated when it was loaded
	return s
}

// Leftovers returns the leftovers that may be shown, oldest first.
func (m *Machine) Leftovers() (leftovers []*Leftover) {
	for _, l := range m.leftovers.leftovers {
		if m.Shows(l) {
			leftovers = append(leftovers, l)
		}
	}

	return leftovers
}

// Shows reports whether a leftover is neither discarded nor older than Config.Keep.
func (m *Machine) Shows(l *Leftover) bool { return l.value != nil && !m.clock.tooOld(l.authorizedAt) }

// Show returns the state of a leftover, or nil if this build cannot read it.
func (m *Machine) Show(l *Leftover) wire.Object { return m.leftovers.state(l) }

// state implements [Machine.Show].
func (ls *leftoverList) state(l *Leftover) wire.Object {
	s := l.share()
	v := &variable{id: l.Variable, lattice: ls.vars.lattice(l.Variable), receipts: s.Receipts}
	if v.lattice == nil {
		return nil
	}

	for _, delta := range s.Deltas {
		if _, err := v.baseState().Join(delta); err != nil {
			return nil
		}
	}

	for _, c := range s.Changes {
		v.log = append(v.log, &entry{Change: c})
	}

	return ls.visibleState.view(v)
}

// Discard deletes the leftovers for which match returns true.
func (m *Machine) Discard(match func(*Leftover) bool) { m.leftovers.discard(match) }

// discard implements [Machine.Discard].
func (ls *leftoverList) discard(match func(*Leftover) bool) {
	ls.leftovers = slices.DeleteFunc(ls.leftovers, func(l *Leftover) bool {
		if !match(l) {
			return false
		}

		ls.out.store(numberedKey(leftoverPrefix, l.number), nil)
		l.value = nil
		ls.out.wake()

		return true
	})
}

// discardOthers deletes the leftovers of all principals except the given one.
func (ls *leftoverList) discardOthers(principal string) {
	ls.discard(func(l *Leftover) bool { return l.principal != principal })
}

// noteStartOver records that the leftovers from now on belong to a new StartOver.
func (ls *leftoverList) noteStartOver() { ls.meta.firstLeftover = ls.lastLeftover + 1 }

// discardLastStartOver deletes the leftovers of the last StartOver, because the cluster has lost nothing.
func (ls *leftoverList) discardLastStartOver() {
	ls.discard(func(l *Leftover) bool { return l.number >= ls.meta.firstLeftover && !l.share().More })
}

// discardEqual deletes the leftovers of a variable that are equal to its base.
func (ls *leftoverList) discardEqual(v *variable) {
	ls.discard(func(l *Leftover) bool {
		if l.Variable != v.id || v.base == nil {
			return false
		}
		state := ls.state(l)
		return state != nil && bytes.Equal(state.State(), v.base.State())
	})
}
