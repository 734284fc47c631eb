package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A group is a set of changes to several variables that take effect atomically. The host calls NewGroup, then Add and ReadIn, and
// then MakeGroup, which turns the changes into drafts.
//
// From then on they are ordinary changes of their sequences, with consecutive positions and ordinals. They are appended to their
// logs in one step, but are removed one by one as their bases advance. If the group was applied, the application cannot observe
// that. If it was refused, removing the first change hides the others (groupOrder.hide).
//
// See doc.go for the terms that this file uses.

// MaxGroup bounds the changes of a group.
const MaxGroup = 256

// Group collects the changes of a group until MakeGroup. Other changes may be made meanwhile, so its dots have a temporary
// actor until then.
type Group struct {
	name     crdt.Actor // the temporary actor, and the id of the group
	device   uint64     // the machine's device id when the group began
	entries  []*entry
	bytes    int
	previews map[wire.ID]*groupPreview
}

// groupPreview is a variable as it would be with the changes of a group.
type groupPreview struct {
	entries     []*entry
	state       wire.Copyable // nil until the group uses the variable again
	hasBase     bool          // the variable was readable when state was created
	joined      int           // how many entries have been joined into state
	writerState []byte        // the private data of the group's actor; see variable.writerStates
}

// NewGroup returns an empty group. A group that is not passed to MakeGroup leaves no trace.
func (m *Machine) NewGroup() *Group {
	return &Group{name: crdt.FirstOpening | crdt.Actor(m.config.Random()>>2), device: m.meta.device, previews: map[wire.ID]*groupPreview{}}
}

// view returns the state that the device shows for a variable, with the changes of the group applied.
func (g *Group) view(d *visibleState, v *variable) wire.Copyable {
	preview := g.previews[v.id]
	if preview == nil {
		return d.view(v)
	}

	// Create the preview from the shown state on first use, and again if the base has arrived since.
	if preview.state == nil || v.complete && !preview.hasBase {
		*preview = groupPreview{entries: preview.entries, state: d.view(v).Clone(), hasBase: v.complete}
	}

	for ; preview.joined < len(preview.entries); preview.joined++ {
		var delta []byte
		delta, preview.writerState = d.effect(v, preview.entries[preview.joined], preview.writerState, false)
		if len(delta) > 0 {
			_, _ = preview.state.Join(delta) // cannot fail: the variable's own type has just encoded the delta
		}
	}

	return preview.state
}

// ReadIn is like Read, but includes the changes of a group.
func (m *Machine) ReadIn(g *Group, id wire.ID) (wire.Object, error) {
	v := m.vars.byID[id]
	if err := m.visibleState.unreadable(v); err != nil {
		return nil, err
	}
	return g.view(&m.visibleState, v), nil
}

// Add prepares a change in a group. The errors are those of Make.
func (m *Machine) Add(g *Group, id wire.ID, op []byte) error {
	if err := m.refused.checkCapacity(); err != nil {
		return err
	}

	v, err := m.vars.declared(id)
	if err == nil {
		_, err = m.add(g, v, op)
		m.vars.forgetIfUnused(v)
	}

	return err
}

// add adds an operation to a group, and returns its entry. It returns nil if the operation changes nothing.
func (m *Machine) add(g *Group, v *variable, op []byte) (*entry, error) {
	preview := g.previews[v.id]
	after := uint64(0)
	if preview == nil {
		preview = &groupPreview{}
	} else {
		after = preview.entries[len(preview.entries)-1].Last
	}

	e, err := m.prepare(v, g.view(&m.visibleState, v), op, g.name, after)
	if e == nil {
		return nil, err
	}

	e.Group = commit.Group{ID: uint64(g.name), Index: uint32(len(g.entries))}
	if err := m.checkGroupSize(len(g.entries)+1, g.bytes+e.Size()); err != nil {
		return nil, err
	}

	g.entries, preview.entries = append(g.entries, e), append(preview.entries, e)
	g.previews[v.id], g.bytes = preview, g.bytes+e.Size()
	return e, nil
}

// checkGroupSize returns an error if a group does not fit into one push.
func (m *Machine) checkGroupSize(changes, bytes int) error {
	if limit := min(batchBytes, m.meta.maxMessage); changes > MaxGroup || bytes > limit {
		return fmt.Errorf("%w: a group may have %d changes and %d bytes. Make several", wire.ErrTooLarge, MaxGroup, limit)
	}
	return nil
}

// MakeGroup is Make for a whole group. g must not be used afterwards. The host writes all records together, and they count
// as one for Stored and NotStored. There are no records if the group changes nothing.
func (m *Machine) MakeGroup(g *Group) (records []Record, err error) {
	switch {
	case len(g.entries) == 0:
		return nil, nil
	case g.device != m.meta.device: // the dots that the group has observed may mean something else now
		return nil, fmt.Errorf("the device has started over while the group was made. Make it again: %w", wire.ErrNotExecuted)
	}

	m.openings.reopenIfOld()
	bytes := 0
	for _, e := range g.entries {
		// Move the dots from the temporary actor to the current opening, after those that the opening has used in this variable. A
		// commit.Fold maps a range of old dots to new ones.
		v := &variable{lattice: m.vars.lattice(e.Variable)}
		moves := dotMap{}
		dots := m.openings.lastUsedDot(e.Variable)
		moves.add(g.name, m.openings.current.Name, commit.Fold{Last: e.After, To: dots})

		if e.After > 0 {
			e.Op, err = v.renamed(e.Op, moves.resolve)
			if err != nil {
				return nil, err
			}
		}

		e.After, e.Last, e.Group.Size = e.After+dots, e.Last+dots, uint32(len(g.entries))
		bytes += e.Size()
	}

	if err := m.checkGroupSize(len(g.entries), bytes); err != nil {
		return nil, err
	}
	if err := m.logs.checkCapacity(bytes); err != nil {
		return nil, err
	}

	for _, e := range g.entries {
		m.addDraft(e)
		records = append(records, e.record())
	}

	return append(records, groupRecord(uint64(g.name))), nil
}

// groupRecord returns the record that is stored while a group has changes in the logs. Builds from before groups would push those
// changes one by one. They read this record as a device-wide record (see meta) of a format that they do not know, and so refuse
// to open the store.
func groupRecord(id uint64) Record {
	return Record{numberedKey(metaPrefix, id), wire.AppendUint(nil, 1, uint64(2))}
}

// redoGroup implements Remake for all refused changes of a group. It builds a new group from their operations. Its records
// store the new drafts, delete the refusals, and map the old dots to the new ones (change_refused.go).
func (m *Machine) redoGroup(group commit.Group) ([]Record, error) {
	refused := m.refused.ofGroup(group)
	g := m.NewGroup()
	moves := map[wire.ID]dotMap{}
	for _, r := range refused {
		switch {
		case r == nil:
			return nil, ErrPartOfGroup
		case r.redoing:
			return nil, ErrDismissed
		case moves[r.Variable] == nil:
			moves[r.Variable] = dotMap{}
		}

		if err := m.addRedone(g, r, moves[r.Variable]); err != nil {
			return nil, err
		}
	}

	records, err := m.MakeGroup(g)
	if len(records) == 0 {
		if err == nil {
			m.refused.dismissGroup(group)
		}
		return nil, err
	}

	for _, r := range refused { // some of them may no longer change anything
		records = append(records, r.deletions()...)
	}

	for _, e := range g.entries {
		records = append(records, e.replace(e.redoes)...)
	}

	return records, nil
}

// addRedone adds a refused change to a group. moves maps the dots of the group's earlier changes to that variable.
func (m *Machine) addRedone(g *Group, r *refusal, moves dotMap) error {
	v, err := m.vars.declared(r.Variable)
	if err != nil {
		return err
	}
	defer m.vars.forgetIfUnused(v)

	op, err := m.operationOf(v, r, moves)
	if err != nil {
		return err
	}

	e, err := m.add(g, v, op)
	if e != nil {
		e.redoes = r
		moves.add(r.Opening.Name, g.name, commit.Fold{After: r.After, Last: r.Last, To: e.After})
	}

	return err
}
