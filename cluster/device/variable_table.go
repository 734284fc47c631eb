package device

import (
	"cmp"
	"fmt"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// variableTable contains all variables for which the device keeps any state. It also writes their metadata records (flags and
// receipts) and their bases to the store.
type variableTable struct {
	config *Config
	out    *outbox

	byID          map[wire.ID]*variable
	waiting       map[wire.ID]string // the non-empty values of variable.waitReason
	undeclared    int                // the number of variables whose kinds this build lacks
	friendChanges int                // the sum of variable.friendChanges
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

// lattice returns the type of a variable, or nil if this build lacks its kind.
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

// forgetIfUnused removes a variable from the table if the device keeps no state for it.
func (t *variableTable) forgetIfUnused(v *variable) {
	if v.requested || v.hasUndecodedBase || len(v.log)+len(v.resubmissions) > 0 || t.byID[v.id] != v {
		return
	}

	t.setWaitReason(v, "")
	if v.accessDenied || v.denied != "" || len(v.inbox) > 0 || v.overlay != nil {
		return
	}

	delete(t.byID, v.id)
	if v.lattice == nil {
		t.undeclared--
	}
}

// sorted returns all variables, in an order that depends on their names alone.
func (t *variableTable) sorted() []*variable { return t.matching(func(*variable) bool { return true }) }

// matching returns the variables for which wanted returns true, in the same order as sorted.
func (t *variableTable) matching(wanted func(*variable) bool) (vars []*variable) {
	for _, v := range t.byID {
		if wanted(v) {
			vars = append(vars, v)
		}
	}

	sort.Slice(vars, func(i, j int) bool { return compareIDs(vars[i].id, vars[j].id) < 0 })
	return vars
}

func compareIDs(a, b wire.ID) int {
	return cmp.Or(strings.Compare(a.Kind(), b.Kind()), strings.Compare(a.Key(), b.Key()))
}

// setWaitReason records why the silo does not serve a variable. An empty reason means that it does.
func (t *variableTable) setWaitReason(v *variable, reason string) {
	if v.waitReason == reason {
		return
	}

	v.waitReason, t.waiting[v.id] = reason, reason
	t.out.wake()
	if reason == "" {
		delete(t.waiting, v.id)
	}
}

// Lacking reports whether the silo has postponed a variable because the silo's own build does not declare it. It matches the text
// of the reason, which is the same in all releases. The reason has that text too if only another silo lacks the variable. That
// case does not count, because the connected silo still sends the variable's base.
func (m *Machine) Lacking(id wire.ID) bool { return m.vars.siloLacksKind(id) }

// siloLacksKind implements [Machine.Lacking].
func (t *variableTable) siloLacksKind(id wire.ID) bool {
	reason := t.waiting[id]
	return strings.Contains(reason, wire.ErrNoSuchKind.Error()) && !strings.Contains(reason, "in an atomic block yet")
}

// Asked reports whether a hold of a variable has been requested. Its base may not have arrived yet.
func (m *Machine) Asked(id wire.ID) bool { return m.vars.requested(id) }

// requested implements [Machine.Asked].
func (t *variableTable) requested(id wire.ID) bool { return t.byID[id] != nil && t.byID[id].requested }

// setFriendChanges records how many changes from friends a variable shows.
func (t *variableTable) setFriendChanges(v *variable, n int) {
	t.friendChanges += n - v.friendChanges
	v.friendChanges = n
}

// setAccessDenied records whether a silo has denied a variable. The flag is stored, because otherwise a peer would bring the
// variable back after a restart.
func (t *variableTable) setAccessDenied(v *variable, accessDenied bool) {
	if v.accessDenied == accessDenied {
		return
	}

	var value []byte
	v.accessDenied = accessDenied
	if accessDenied {
		value = []byte{}
	}

	t.out.store(string(deniedPrefix)+metadataKey(v.id)[1:], value)
}

// markAuthorized records when a silo last allowed the device to read a variable. It stores the time only when it has changed by
// more than a hundredth of Config.Keep.
func (t *variableTable) markAuthorized(v *variable, authorizedAt int64) {
	v.confirmed = authorizedAt
	if drift := authorizedAt - v.stored.confirmed; max(drift, -drift) > int64(t.config.Keep)/100 {
		t.storeMetadata(v)
	}
}
