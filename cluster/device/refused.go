package device

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// bases.absorb passes each entry that leaves a log to refuse, which keeps it if it is an own change that the ledger has
// refused. The application lists these with Refused, and ends each with Dismiss or Remake. Remake makes a new change, with
// new dots. Other refused changes may have observed the old dots, so the mapping is stored until no refusal is left.

// Refused is a change of this store that has left its log, and is not known to have had an effect.
type Refused struct {
	Place uint64 // names it in the store
	commit.Change
}

// Is says whether r and other are the same refusal. Place alone does not tell: it may be used again after a restart, and by
// another store.
func (r Refused) Is(other Refused) bool {
	return r.Place == other.Place && r.Sequence() == other.Sequence() && r.Number == other.Number
}

// refusals keeps the refused changes of this store until the application dismisses them, or makes them again. None is dropped.
type refusals struct {
	*env

	all   map[uint64]*refusal // by position
	bytes int
	// remade has the new dots of the changes that were made again, for other refused changes that have observed the old ones.
	// positions are those of its records.
	remade    map[wire.ID]names
	positions []uint64
}

type refusal struct {
	Refused
	cluster  string // in which it was made, if the store has started over since
	remaking bool   // a draft replaces it
}

func (rs *refusals) add(one *refusal) {
	rs.all[one.Place] = one
	rs.bytes += one.Size()
}

// refuse tells the application of an entry that has left its log, if this store has made it and it was refused.
// cluster is that of the refusal.
func (rs *refusals) refuse(e *entry, cluster string) {
	if e.Refusal != 0 && e.own {
		r := &refusal{Refused: Refused{e.position, e.Change}, cluster: cluster}
		rs.add(r)
		rs.store(r)
	}
}

// lose tells the application of a change that the ledger lacks, and that cannot be handed back.
func (rs *refusals) lose(e *entry) {
	lost := *e
	lost.Refusal, lost.Reason = commit.CauseInvalid, ErrLost.Error()
	rs.refuse(&lost, earlierCluster)
}

func (rs *refusals) store(r *refusal) {
	rs.out.store(numberedKey(refusedPrefix, r.Place), (&entry{Change: r.Change, own: true}).encode(r.cluster))
}

// noteCluster notes in which cluster the refused changes were made, unless they know that already.
func (rs *refusals) noteCluster(cluster string) {
	for _, r := range rs.sorted() {
		if r.cluster == "" {
			r.cluster = cluster
			rs.store(r)
		}
	}
}

// checkRoom says why no further change may be made.
func (rs *refusals) checkRoom() error {
	if rs.bytes/2 > rs.config.MaxPending {
		return fmt.Errorf("%w: they take %d bytes, more than twice Config.MaxPending", ErrUndismissed, rs.bytes)
	}
	return nil
}

// noteRemade notes that a change has replaced a refused one.
func (rs *refusals) noteRemade(position uint64, old, again commit.Change) {
	if rs.remade[old.Variable] == nil {
		rs.remade[old.Variable] = names{}
	}
	rs.remade[old.Variable].add(old.Opening.Name, again.Opening.Name, commit.Fold{After: old.After, Last: old.Last, To: again.After})
	rs.positions = append(rs.positions, position)
}

func (rs *refusals) sorted() []*refusal {
	all := make([]*refusal, 0, len(rs.all))
	for _, one := range rs.all {
		all = append(all, one)
	}

	sort.Slice(all, func(i, j int) bool { return all[i].Place < all[j].Place })
	return all
}

// ofGroup returns the refusals of a group by their index; nil for one that is missing.
func (rs *refusals) ofGroup(g commit.Group) []*refusal {
	all := make([]*refusal, min(g.Size, MaxGroup))
	for _, one := range rs.all {
		if one.Group.ID == g.ID && int(one.Group.Index) < len(all) {
			all[one.Group.Index] = one
		}
	}

	return all
}

// Refused returns the refused changes, oldest first. The caller must not change them.
func (m *Machine) Refused() (all []Refused) {
	for _, r := range m.refused.sorted() {
		if m.groups.byID[r.Group.ID] == nil { // the changes of a group come together
			all = append(all, r.Refused)
		}
	}

	return all
}

// CountRefused returns how many changes Refused would return.
func (m *Machine) CountRefused() int {
	if len(m.groups.byID) > 0 {
		return len(m.Refused())
	}
	return len(m.refused.all)
}

// Dismiss forgets the refused changes for which gone says true.
func (m *Machine) Dismiss(gone func(Refused) bool) { m.refused.dismissAll(gone) }

// dismissAll is [Machine.Dismiss].
func (rs *refusals) dismissAll(gone func(Refused) bool) {
	var positions []uint64
	for position, r := range rs.all {
		if gone(r.Refused) {
			positions = append(positions, position)
		}
	}

	sort.Slice(positions, func(i, j int) bool { return positions[i] < positions[j] }) // smaller in a browser than slices.Sort
	for _, position := range positions {
		rs.dismiss(position)
	}
}

func (rs *refusals) dismissGroup(g commit.Group) {
	rs.dismissAll(func(r Refused) bool { return r.Group.ID == g.ID })
}

func (rs *refusals) dismiss(position uint64) {
	if r := rs.all[position]; r != nil {
		rs.bytes -= r.Size()
		delete(rs.all, position)
	}

	rs.out.store(numberedKey(refusedPrefix, position), nil)
	rs.out.wake()
	if len(rs.all) > 0 {
		return
	}

	for _, position := range rs.positions {
		rs.out.store(numberedKey(remadePrefix, position), nil)
	}

	rs.positions = nil
	clear(rs.remade)
}

// recordLattice is the lattice of a map whose records merge by field. Its updates mean nothing without their records.
type recordLattice interface {
	AsSets(state wire.Object, refused []byte) []byte
	Redone(state wire.Object, refused []byte) []byte
}

// Undelivered returns the state that a refused change makes of an empty one; nil if this build cannot tell. For an update of
// fields, it has the records that the device shows, with those fields.
func (m *Machine) Undelivered(r Refused) wire.Object {
	v := &variable{id: r.Variable, lattice: m.vars.lattice(r.Variable)}
	if v.lattice == nil {
		return nil
	}

	if l, ok := v.lattice.(recordLattice); ok {
		state, err := m.Read(v.id)
		if err != nil {
			state = v.empty()
		}
		r.Op = l.AsSets(state, r.Op)
	}

	v.log = []*entry{{Change: r.Change}}
	return m.display.cached(v)
}

// Removes says whether a refused change depends on what its maker has seen, as a removal does.
func (m *Machine) Removes(r Refused) bool {
	l := m.vars.lattice(r.Variable)
	return l != nil && !l.Blind(r.Op)
}

// Remake is Make of a refused change, or of its whole group. The host writes all records together, and they count as one for Stored
// and NotStored. They replace the refusal by the new change. There are none if the change has no effect now, and the refusal is gone
// then too.
//
// Errors: those of Make, ErrDismissed, ErrPartOfGroup and ErrOtherCluster.
func (m *Machine) Remake(refused Refused) ([]Record, error) {
	position := refused.Place
	r := m.refused.all[position]
	if r == nil || r.remaking || !r.Is(refused) {
		return nil, ErrDismissed
	}
	if r.Grouped() {
		return m.remakeGroup(r.Group)
	}

	v, err := m.vars.declared(r.Variable)
	if err != nil {
		return nil, err
	}
	defer m.vars.forgetIfUnused(v)

	op, err := m.operationOf(v, r, nil)
	if err != nil {
		return nil, err
	}

	e, err := m.draft(v, op)
	if e == nil {
		if err == nil {
			m.refused.dismiss(position)
		}
		return nil, err
	}

	return slices.Concat([]Record{e.record()}, r.deletions(), e.replace(r)), nil
}

// deletions returns the records that delete a refusal. They delete the record of its change too, which may be left if the
// disk was full.
func (r *refusal) deletions() []Record {
	return []Record{{Key: numberedKey(refusedPrefix, r.Place)}, {Key: numberedKey(changePrefix, r.Place)}}
}

// replace notes that the draft e replaces the refusal r. If r has dots, it returns the record that maps them to those of e.
func (e *entry) replace(r *refusal) []Record {
	r.remaking = true
	e.remakes = r
	if r.Last == r.After {
		return nil
	}

	both := []commit.Change{r.Change, e.Change}
	both[0].Op = nil
	both[0].Reason = ""
	both[1].Op = nil

	return []Record{{numberedKey(remadePrefix, r.Place), commit.AppendChanges(nil, 1, both)}}
}

// operationOf returns the operation of r, with the dots that it has observed under their present names. ofGroup has the new
// dots of the changes that are made again together with r.
//
// If the store has started over since r, those dots may mean other elements now. An operation that names its elements gets
// its dots anew when it is prepared. Any other fails with ErrOtherCluster.
func (m *Machine) operationOf(v *variable, r *refusal, ofGroup names) ([]byte, error) {
	if l, ok := v.lattice.(recordLattice); ok {
		return m.redone(l, v, r.Op)
	}

	var applied names
	strange := false // the ledger of a restored cluster gives the same dots to other elements
	op, err := v.renamed(r.Op, func(observed crdt.Run, each func(crdt.Run)) {
		strange = strange || r.cluster != "" && m.history.mayDiffer(observed.Actor, r.cluster != m.meta.cluster)
		if applied == nil {
			applied = namesBy(v.receipts)
		}

		// An observed dot may have moved three times: its change was made again earlier, or is made again in this group, and
		// the ledger may have applied it since.
		m.refused.remade[v.id].of(observed, func(run crdt.Run) {
			ofGroup.of(run, func(run crdt.Run) { applied.of(run, each) })
		})
	})

	switch {
	case err != nil || !strange || v.byValue(op):
		return op, err
	case m.meta.cluster == "":
		return nil, ErrNotHeld // no silo has been met since StartOver, so the cluster may be the same
	}

	return nil, ErrOtherCluster
}

// redone is operationOf for a map whose records merge by field. It requires a copy, unless the silos refuse to send one.
func (m *Machine) redone(l recordLattice, v *variable, op []byte) ([]byte, error) {
	state, err := m.Read(v.id)
	switch {
	case errors.Is(err, ErrNotHeld):
		return nil, err
	case err != nil:
		state = v.empty()
	case v.ofFriends > 0: // No rule has allowed their updates yet, so they must not become a part of this user's Set.
		state = m.display.view(&variable{id: v.id, lattice: v.lattice, base: v.base, log: v.log})
	}

	return l.Redone(state, op), nil
}

// replaced is called when e, which replaces a refused change, has been stored. It dismisses that refusal.
func (rs *refusals) replaced(e *entry) {
	r := e.remakes
	e.remakes = nil
	if r.Last > r.After {
		rs.noteRemade(r.Place, r.Change, e.Change)
	}

	rs.dismiss(r.Place)
	if e.Grouped() && e.Group.Index == e.Group.Size-1 {
		rs.dismissGroup(r.Group)
	}
}
