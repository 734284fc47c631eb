package device

import (
	"cmp"
	"fmt"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// variableTable has all variables of which the device keeps anything. It also writes their headers and bases to the store.
type variableTable struct {
	config *Config
	out    *outbox

	byID       map[wire.ID]*variable
	waiting    map[wire.ID]string // variable.waits, where that is not empty
	undeclared int                // how many are of kinds that this build lacks
	ofFriends  int                // the sum of variable.ofFriends
}

// maxName bounds the kind and the key of a variable together, as silos do.
const maxName = 4 << 10

// declared returns a variable, unless this build lacks its kind or its name is too long.
func (t *variableTable) declared(id wire.ID) (*variable, error) {
	if n := len(id.Kind()) + len(id.Key()); n > maxName {
		return nil, fmt.Errorf("%w: its name has %d bytes, and the limit is %d", wire.ErrTooLarge, n, maxName)
	}
	if t.lattice(id) == nil {
		return nil, errNoKind{}
	}

	return t.get(id), nil
}

// lattice returns the type of a variable; nil if this build lacks its kind.
func (t *variableTable) lattice(id wire.ID) wire.NamingLattice {
	k := t.config.Kinds[id.Kind()].Variable()
	if k == nil {
		return nil
	}

	l, _ := k.Lattice.(wire.NamingLattice)
	return l
}

// get returns a variable, and adds it to the table if it is new. See forgetIfUnused.
func (t *variableTable) get(id wire.ID) *variable {
	v := t.byID[id]
	if v == nil {
		v = &variable{id: id, lattice: t.lattice(id)}
		t.byID[id] = v
		if v.lattice == nil {
			t.undeclared++
		}
	}

	return v
}

// forgetIfUnused takes a variable out of the table if the device keeps nothing of it.
func (t *variableTable) forgetIfUnused(v *variable) {
	if v.asked || v.kept || len(v.log)+len(v.handBacks) > 0 || t.byID[v.id] != v {
		return
	}

	t.setWaits(v, "")
	if v.barred || v.denied != "" || len(v.inbox) > 0 || v.overlay != nil {
		return
	}

	delete(t.byID, v.id)
	if v.lattice == nil {
		t.undeclared--
	}
}

// sorted returns all variables, in an order that depends on their names alone.
func (t *variableTable) sorted() []*variable { return t.matching(func(*variable) bool { return true }) }

// matching returns the variables that are wanted, in the same order as sorted.
func (t *variableTable) matching(wanted func(*variable) bool) (all []*variable) {
	for _, v := range t.byID {
		if wanted(v) {
			all = append(all, v)
		}
	}

	sort.Slice(all, func(i, j int) bool { return compareIDs(all[i].id, all[j].id) < 0 })
	return all
}

func compareIDs(a, b wire.ID) int {
	return cmp.Or(strings.Compare(a.Kind(), b.Kind()), strings.Compare(a.Key(), b.Key()))
}

// setWaits notes why the silo does not serve a variable; "" if it does.
func (t *variableTable) setWaits(v *variable, why string) {
	if v.waits == why {
		return
	}

	v.waits, t.waiting[v.id] = why, why
	t.out.wake()
	if why == "" {
		delete(t.waiting, v.id)
	}
}

// Lacking says whether the silo has postponed a variable because the silo's own build does not declare it. It matches the
// text of the reason, which is the same in all releases. The reason has that text too if only another silo lacks the
// variable. That case does not count, because the copy still comes.
func (m *Machine) Lacking(id wire.ID) bool { return m.vars.lacking(id) }

// lacking is [Machine.Lacking].
func (t *variableTable) lacking(id wire.ID) bool {
	why := t.waiting[id]
	return strings.Contains(why, wire.ErrNoSuchKind.Error()) && !strings.Contains(why, "in an atomic block yet")
}

// Asked says whether the device is to hold a variable.
func (m *Machine) Asked(id wire.ID) bool { return m.vars.asked(id) }

// asked is [Machine.Asked].
func (t *variableTable) asked(id wire.ID) bool { return t.byID[id] != nil && t.byID[id].asked }

// setOfFriends notes how many changes of friends a variable shows.
func (t *variableTable) setOfFriends(v *variable, n int) {
	t.ofFriends += n - v.ofFriends
	v.ofFriends = n
}

// bar notes whether a silo has refused a variable. The store keeps that, or a peer would bring it back after a restart.
func (t *variableTable) bar(v *variable, barred bool) {
	if v.barred == barred {
		return
	}

	var value []byte
	v.barred = barred
	if barred {
		value = []byte{}
	}

	t.out.store(string(barredPrefix)+headerKey(v.id)[1:], value)
}

// confirm notes when a silo has said that a variable may be read. It stores the time only when that has moved by a hundredth of
// Config.Keep.
func (t *variableTable) confirm(v *variable, at int64) {
	v.confirmed = at
	if moved := at - v.stored.confirmed; max(moved, -moved) > int64(t.config.Keep)/100 {
		t.storeHeader(v)
	}
}
