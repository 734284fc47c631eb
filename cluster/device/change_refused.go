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

// bases.absorb passes each entry that is removed from a log to refuse, which keeps it if it is a change of this store that the
// ledger has refused. The application lists these changes with Refused, and resolves each with Dismiss or Remake. Remake creates
// a new change, with new dots. Other refused changes may have observed the old dots, so the mapping is stored until no refusal is
// left.
//
// See doc.go for the terms that this file uses.

// Refused is a change of this store that has been removed from its log, and is not known to have had an effect.
type Refused struct {
	Place uint64 // its position in the store
	commit.Change
}

// Is reports whether r and other are the same refusal. Place alone is not enough, because it may be reused after a restart, and
// by another store.
func (r Refused) Is(other Refused) bool {
	return r.Place == other.Place && r.Sequence() == other.Sequence() && r.Number == other.Number
}

// refusals keeps the refused changes of this store until the application dismisses or redoes them. None is dropped.
type refusals struct {
	*env

	all   map[uint64]*refusal // by position
	bytes int
	// redone maps the old dots of the changes that were redone to their new dots, for other refused changes that have observed
	// the old ones. positions lists the positions of its records in the store.
	redone    map[wire.ID]dotMap
	positions []uint64
}

type refusal struct {
	Refused
	cluster string // the cluster in which it was made, if the store has started over since
	redoing bool   // a draft replaces it
}

func (rs *refusals) add(r *refusal) {
	rs.all[r.Place] = r
	rs.bytes += r.Size()
}

// refuse records a refusal for the application, if e, which was removed from its log, was made by this store and was refused.
// cluster becomes refusal.cluster.
func (rs *refusals) refuse(e *entry, cluster string) {
	if e.Refusal != 0 && e.own {
		r := &refusal{Refused: Refused{e.position, e.Change}, cluster: cluster}
		rs.add(r)
		rs.store(r)
	}
}

// addLost records a refusal for a change that the ledger lacks, and that cannot be resubmitted.
func (rs *refusals) addLost(e *entry) {
	lost := *e
	lost.Refusal, lost.Reason = commit.CauseInvalid, ErrLost.Error()
	rs.refuse(&lost, earlierCluster)
}

func (rs *refusals) store(r *refusal) {
	rs.out.store(numberedKey(refusedPrefix, r.Place), (&entry{Change: r.Change, own: true}).encode(r.cluster))
}

// noteCluster records the cluster in which the refused changes were made, for those that have none yet.
func (rs *refusals) noteCluster(cluster string) {
	for _, r := range rs.sorted() {
		if r.cluster == "" {
			r.cluster = cluster
			rs.store(r)
		}
	}
}

// checkCapacity returns an error if the refusals are so large that no further change may be made.
func (rs *refusals) checkCapacity() error {
	if rs.bytes/2 > rs.config.MaxPending {
		return fmt.Errorf("%w: they take %d bytes, more than twice Config.MaxPending", ErrUndismissed, rs.bytes)
	}
	return nil
}

// noteRedone notes that a change has replaced a refused one. A commit.Fold maps a range of old dots to new ones.
func (rs *refusals) noteRedone(position uint64, old, replacement commit.Change) {
	if rs.redone[old.Variable] == nil {
		rs.redone[old.Variable] = dotMap{}
	}
	rs.redone[old.Variable].add(old.Opening.Name, replacement.Opening.Name, commit.Fold{After: old.After, Last: old.Last, To: replacement.After})
	rs.positions = append(rs.positions, position)
}

func (rs *refusals) sorted() []*refusal {
	result := make([]*refusal, 0, len(rs.all))
	for _, r := range rs.all {
		result = append(result, r)
	}

	sort.Slice(result, func(i, j int) bool { return result[i].Place < result[j].Place })
	return result
}

// ofGroup returns the refusals of a group by their index, with nil for each one that is missing.
func (rs *refusals) ofGroup(g commit.Group) []*refusal {
	result := make([]*refusal, min(g.Size, MaxGroup))
	for _, r := range rs.all {
		if r.Group.ID == g.ID && int(r.Group.Index) < len(result) {
			result[r.Group.Index] = r
		}
	}

	return result
}

// Refused returns the refused changes, oldest first. The caller must not change them.
func (m *Machine) Refused() (refused []Refused) {
	for _, r := range m.refused.sorted() {
		if m.groups.byID[r.Group.ID] == nil { // the changes of a group are reported together
			refused = append(refused, r.Refused)
		}
	}

	return refused
}

// CountRefused returns how many changes Refused would return.
func (m *Machine) CountRefused() int {
	if len(m.groups.byID) > 0 {
		return len(m.Refused())
	}
	return len(m.refused.all)
}

// Dismiss forgets the refused changes for which match returns true.
func (m *Machine) Dismiss(match func(Refused) bool) { m.refused.dismissAll(match) }

// dismissAll implements [Machine.Dismiss].
func (rs *refusals) dismissAll(match func(Refused) bool) {
	var positions []uint64
	for position, r := range rs.all {
		if match(r.Refused) {
			positions = append(positions, position)
		}
	}

	sort.Slice(positions, func(i, j int) bool { return positions[i] < positions[j] }) // smaller in WebAssembly than slices.Sort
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
		rs.out.store(numberedKey(redonePrefix, position), nil)
	}

	rs.positions = nil
	clear(rs.redone)
}

// recordLattice is the lattice of a map whose values are records (structs) that merge field by field. An update of some fields
// means nothing without the rest of its record. AsSets turns each update in a refused operation into a write of the whole record,
// and Redone returns the operation that repeats a refused one. These records are unrelated to the Records of the store.
type recordLattice interface {
	AsSets(state wire.Object, refused []byte) []byte
	Redone(state wire.Object, refused []byte) []byte
}

// Undelivered returns the state that results from applying a refused change to an empty state, or nil if this build cannot
// compute it. For an update of fields, the state contains the records that the device shows, with those fields updated.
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
	return m.visibleState.cached(v)
}

// Removes reports whether a refused change depends on what its author has seen, as a removal does.
func (m *Machine) Removes(r Refused) bool {
	l := m.vars.lattice(r.Variable)
	return l != nil && !l.Blind(r.Op)
}

// Remake redoes a refused change, or its whole group: it creates each change again, as Make does. The host writes all records
// together, and they count as one for Stored and NotStored. They replace the refusal with the new change. There are no records if
// the change has no effect now, and in that case the refusal is dismissed too.
//
// Errors: those of Make, ErrDismissed, ErrPartOfGroup and ErrOtherCluster.
func (m *Machine) Remake(refused Refused) ([]Record, error) {
	position := refused.Place
	r := m.refused.all[position]
	if r == nil || r.redoing || !r.Is(refused) {
		return nil, ErrDismissed
	}
	if r.Grouped() {
		return m.redoGroup(r.Group)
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

// deletions returns the records that delete a refusal. They delete the record of its change too, which may be left in the store
// if the disk was full.
func (r *refusal) deletions() []Record {
	return []Record{{Key: numberedKey(refusedPrefix, r.Place)}, {Key: numberedKey(changePrefix, r.Place)}}
}

// replace notes that the draft e replaces the refusal r. If r has dots, it returns the record that maps them to those of e.
func (e *entry) replace(r *refusal) []Record {
	r.redoing = true
	e.redoes = r
	if r.Last == r.After {
		return nil
	}

	both := []commit.Change{r.Change, e.Change}
	both[0].Op = nil
	both[0].Reason = ""
	both[1].Op = nil

	return []Record{{numberedKey(redonePrefix, r.Place), commit.AppendChanges(nil, 1, both)}}
}

// operationOf returns the operation of r, with its observed dots under their current names. groupMoves contains the new dots of
// the changes that are redone together with r.
//
// If the store has started over since r was made, those dots may now stand for other elements. An operation that names its
// elements gets fresh dots when it is prepared. Any other operation fails with ErrOtherCluster.
func (m *Machine) operationOf(v *variable, r *refusal, groupMoves dotMap) ([]byte, error) {
	if l, ok := v.lattice.(recordLattice); ok {
		return m.recordOperationOf(l, v, r.Op)
	}

	var applied dotMap
	dotsMayDiffer := false // the ledger of a restored cluster gives the same dots to other elements
	op, err := v.renamed(r.Op, func(observed crdt.Run, each func(crdt.Run)) {
		dotsMayDiffer = dotsMayDiffer || r.cluster != "" && m.history.mayDiffer(observed.Actor, r.cluster != m.meta.cluster)
		if applied == nil {
			applied = ledgerNames(v.receipts)
		}

		// An observed dot may have moved three times: its change was redone earlier, or is redone in this group, and the ledger
		// may have applied it since.
		m.refused.redone[v.id].resolve(observed, func(run crdt.Run) {
			groupMoves.resolve(run, func(run crdt.Run) { applied.resolve(run, each) })
		})
	})

	switch {
	case err != nil || !dotsMayDiffer || v.identifiesByValue(op):
		return op, err
	case m.meta.cluster == "":
		return nil, ErrNotHeld // the device has not reached a silo since StartOver, so the cluster may be the same
	}

	return nil, ErrOtherCluster
}

// recordOperationOf is operationOf for a map whose records merge by field. It requires the variable's base, unless the silos
// refuse to send one.
func (m *Machine) recordOperationOf(l recordLattice, v *variable, op []byte) ([]byte, error) {
	state, err := m.Read(v.id)
	switch {
	case errors.Is(err, ErrNotHeld):
		return nil, err
	case err != nil:
		state = v.empty()
	case v.friendChanges > 0: // No rule has allowed the friends' updates yet, so they must not become part of the records that this user writes.
		state = m.visibleState.view(&variable{id: v.id, lattice: v.lattice, base: v.base, log: v.log})
	}

	return l.Redone(state, op), nil
}

// replaced is called when e, which replaces a refused change, has been stored. It dismisses that refusal.
func (rs *refusals) replaced(e *entry) {
	r := e.redoes
	e.redoes = nil
	if r.Last > r.After {
		rs.noteRedone(r.Place, r.Change, e.Change)
	}

	rs.dismiss(r.Place)
	if e.Grouped() && e.Group.Index == e.Group.Size-1 {
		rs.dismissGroup(r.Group)
	}
}
