package device

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Leftover is what the store had of a variable when it started over, and no refusal has. The silos may lack it.
type Leftover struct {
	Variable wire.ID
	// Since is when the store started over, in nanoseconds since 1970.
	Since int64

	number    uint64
	principal string // of the store then
	confirmed int64  // when a silo confirmed its base last; Since if it has none
	value     []byte // a Share: the base, the changes that it lacks, and More if the silos may lack some whatever they say of the marks
}

// leftoverList keeps the leftovers for the application, until it discards them or they are too old.
type leftoverList struct {
	*env
	display *display

	leftovers    []*Leftover // oldest first
	lastLeftover uint64      // the greatest number
}

// begin begins the leftover of a variable with its base, and says whether that has the acknowledged changes. A base that is
// too old to be shown is left out.
func (ls *leftoverList) begin(v *variable) (s *Share, based bool) {
	s = &Share{Variable: v.id}
	if !v.complete && !v.kept || ls.clock.tooOld(v.confirmed) {
		return s, false
	}
	if s.Deltas, s.Confirmed = v.unread, v.confirmed; v.complete && v.base != nil && v.base.Hash() != 0 {
		s.Deltas, s.Receipts = [][]byte{v.base.State()}, v.receipts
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
	l := &Leftover{Variable: s.Variable, number: ls.lastLeftover, confirmed: s.Confirmed, value: value}
	ls.leftovers = append(ls.leftovers, l)
	return takeLeftoverEnd(value, l)
}

func (l *Leftover) share() Share {
	s, _ := decodeShare(l.value) // it was checked when it was loaded
	return s
}

// Leftovers returns the leftovers that may be shown, oldest first.
func (m *Machine) Leftovers() (all []*Leftover) {
	for _, l := range m.leftovers.leftovers {
		if m.Shows(l) {
			all = append(all, l)
		}
	}
	return all
}

// Shows says that a leftover is neither discarded nor older than Keep.
func (m *Machine) Shows(l *Leftover) bool { return l.value != nil && !m.clock.tooOld(l.confirmed) }

// Show returns the state of a leftover; nil if this build cannot read it.
func (m *Machine) Show(l *Leftover) wire.Object { return m.leftovers.state(l) }

// state is [Machine.Show].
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
	return ls.display.view(v)
}

// Discard deletes the leftovers for which gone says true.
func (m *Machine) Discard(gone func(*Leftover) bool) { m.leftovers.discard(gone) }

// discard is [Machine.Discard].
func (ls *leftoverList) discard(gone func(*Leftover) bool) {
	ls.leftovers = slices.DeleteFunc(ls.leftovers, func(l *Leftover) bool {
		if !gone(l) {
			return false
		}
		ls.out.store(numberedKey(leftoverPrefix, l.number), nil)
		l.value = nil
		ls.out.wake()
		return true
	})
}

// discardOthers deletes the leftovers of all principals but one.
func (ls *leftoverList) discardOthers(principal string) {
	ls.discard(func(l *Leftover) bool { return l.principal != principal })
}

// beginSpare notes that the next leftovers are those of one StartOver.
func (ls *leftoverList) beginSpare() { ls.meta.spareFrom = ls.lastLeftover + 1 }

// discardSpare deletes the leftovers of the last StartOver, because the cluster has lost nothing.
func (ls *leftoverList) discardSpare() {
	ls.discard(func(l *Leftover) bool { return l.number >= ls.meta.spareFrom && !l.share().More })
}

// discardEqual deletes the leftovers of a variable that are no different from its base.
func (ls *leftoverList) discardEqual(v *variable) {
	ls.discard(func(l *Leftover) bool {
		if l.Variable != v.id || v.base == nil {
			return false
		}
		state := ls.state(l)
		return state != nil && bytes.Equal(state.State(), v.base.State())
	})
}
