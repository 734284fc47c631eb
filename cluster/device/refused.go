package device

import (
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Refused is a change of this store that has left its log, and is not known to have had an effect.
type Refused struct {
	Place uint64 // names it in the store
	commit.Change
}

// Is says whether two are the same. A place may be used again after a restart, and by another store.
func (r Refused) Is(other Refused) bool {
	return r.Place == other.Place && r.Sequence() == other.Sequence() && r.Number == other.Number
}

// refusals are the changes that wait for the application. None is dropped.
type refusals struct {
	all   map[uint64]*refusal
	bytes int
	// remade has the dots of those that were made again, for others that have observed them. places are those of its records.
	remade map[wire.ID]names
	places []uint64
}

type refusal struct {
	Refused
	cluster  string // in which it was made, if the store has started over since
	remaking bool   // a draft takes its place
}

func (r *refusals) add(one *refusal) {
	r.all[one.Place] = one
	r.bytes += one.Size()
}

// noteRemade notes that a change has taken the place of a refused one.
func (r *refusals) noteRemade(place uint64, old, again commit.Change) {
	if r.remade[old.Variable] == nil {
		r.remade[old.Variable] = names{}
	}
	r.remade[old.Variable].add(old.Opening.Name, again.Opening.Name, commit.Fold{After: old.After, Last: old.Last, To: again.After})
	r.places = append(r.places, place)
}

func (r *refusals) sorted() []*refusal {
	all := make([]*refusal, 0, len(r.all))
	for _, one := range r.all {
		all = append(all, one)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].Place < all[j].Place })
	return all
}

// Refused returns them, oldest first. The caller must not change them.
func (m *Machine) Refused() (all []Refused) {
	for _, r := range m.refused.sorted() {
		if m.groups[r.Group.ID] == nil { // the changes of a group come together
			all = append(all, r.Refused)
		}
	}
	return all
}

// CountRefused returns how many they are.
func (m *Machine) CountRefused() int {
	if len(m.groups) > 0 {
		return len(m.Refused())
	}
	return len(m.refused.all)
}

// Dismiss forgets those of which gone says so.
func (m *Machine) Dismiss(gone func(Refused) bool) {
	var places []uint64
	for place, r := range m.refused.all {
		if gone(r.Refused) {
			places = append(places, place)
		}
	}
	sort.Slice(places, func(i, j int) bool { return places[i] < places[j] }) // smaller in a browser than slices.Sort
	for _, place := range places {
		m.dismiss(place)
	}
}

func (m *Machine) dismiss(place uint64) {
	all := &m.refused
	if r := all.all[place]; r != nil {
		all.bytes -= r.Size()
		delete(all.all, place)
	}
	m.store(placeKey(refusedPrefix, place), nil)
	if m.out.Moved = true; len(all.all) > 0 {
		return
	}
	for _, place := range all.places {
		m.store(placeKey(remadePrefix, place), nil)
	}
	all.places = nil
	clear(all.remade)
}

// Undelivered returns the state that a refused change makes of an empty one; nil if this build cannot tell.
func (m *Machine) Undelivered(r Refused) wire.Object {
	v := &variable{id: r.Variable, lattice: m.lattice(r.Variable)}
	if v.lattice == nil {
		return nil
	}
	v.log = []*entry{{Change: r.Change}}
	return m.apart(v)
}

// Removes says whether a refused change depends on what its maker has seen, as a removal does.
func (m *Machine) Removes(r Refused) bool {
	l := m.lattice(r.Variable)
	return l != nil && !l.Blind(r.Op)
}

// Remake is Make of a refused change, or of its whole group. The host writes all records together, and they count as one for Stored and NotStored. They
// replace the refusal by the new change. There are none if it changes nothing now, and the refusal is gone then too.
//
// Errors: those of Make, ErrDismissed, ErrPartOfGroup and ErrOtherCluster.
func (m *Machine) Remake(refused Refused) ([]Record, error) {
	place := refused.Place
	r := m.refused.all[place]
	if r == nil || r.remaking || !r.Is(refused) {
		return nil, ErrDismissed
	}
	if r.Grouped() {
		return m.remakeGroup(r.Group)
	}
	v, err := m.known(r.Variable)
	if err != nil {
		return nil, err
	}
	defer m.tidy(v)
	op, err := m.operationOf(v, r, nil)
	if err != nil {
		return nil, err
	}
	e, err := m.draft(v, op)
	if e == nil {
		if err == nil {
			m.dismiss(place)
		}
		return nil, err
	}
	return slices.Concat([]Record{e.record()}, r.deletions(), e.replace(r)), nil
}

// deletions are the records that end a refusal. A full disk may still have its change.
func (r *refusal) deletions() []Record {
	return []Record{{Key: placeKey(refusedPrefix, r.Place)}, {Key: placeKey(changePrefix, r.Place)}}
}

// replace has a draft take the place of a refusal. It returns the record of their dots, if they have any.
func (e *entry) replace(r *refusal) []Record {
	if r.remaking, e.remakes = true, r; r.Last == r.After {
		return nil
	}
	both := []commit.Change{r.Change, e.Change}
	both[0].Op, both[0].Reason, both[1].Op = nil, "", nil
	return []Record{{placeKey(remadePrefix, r.Place), commit.AppendChanges(nil, 1, both)}}
}

// operationOf returns the operation of a refused change, which observes the same as before under the names that it has now.
// ofGroup has those of the changes that are made again with it.
func (m *Machine) operationOf(v *variable, r *refusal, ofGroup names) ([]byte, error) {
	var applied names
	strange := false // the ledger of a restored cluster gives the same dots to other elements
	op, err := v.renamed(r.Op, func(observed crdt.Run, each func(crdt.Run)) {
		if strange = strange || r.cluster != "" && m.strange(observed.Actor, r.cluster != m.meta.cluster); applied == nil {
			applied = namesBy(v.receipts)
		}
		m.refused.remade[v.id].of(observed, func(run crdt.Run) {
			ofGroup.of(run, func(run crdt.Run) { applied.of(run, each) })
		})
	})
	switch {
	case err != nil || !strange || v.byValue(op):
		return op, err
	case m.meta.cluster == "":
		return nil, ErrNotHeld // it may be the same
	}
	return nil, ErrOtherCluster
}

// remade follows the storing of a change that takes the place of a refused one.
func (m *Machine) remade(e *entry) {
	r := e.remakes
	if e.remakes = nil; r.Last > r.After {
		m.refused.noteRemade(r.Place, r.Change, e.Change)
	}
	if m.dismiss(r.Place); e.Grouped() && e.Group.Index == e.Group.Size-1 {
		m.dismissGroup(r.Group)
	}
}
