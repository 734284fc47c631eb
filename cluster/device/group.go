package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A group is changes of several variables that take effect together or not at all. The host calls NewGroup, then Add and
// ReadIn, and then MakeGroup, which turns the changes into drafts.
//
// From then on they are ordinary changes of their sequences, with consecutive positions and turns. They enter their logs in
// one step. They leave one by one, as their bases move. If the group was applied, the application cannot see that. If it was
// refused, the first change that leaves hides the others (groupOrder.hide).

// MaxGroup bounds the changes of a group.
const MaxGroup = 256

// Group collects the changes of a group until MakeGroup. Other changes may be made meanwhile, so its dots have a temporary
// actor until then.
type Group struct {
	name    crdt.Actor // the temporary actor, and the id of the group
	device  uint64     // of the machine, when the group began
	entries []*entry
	bytes   int
	of      map[wire.ID]*groupPreview
}

// groupPreview is a variable as it would be with the changes of a group.
type groupPreview struct {
	entries []*entry
	state   wire.Copyable // nil until the group uses the variable again
	based   bool          // the variable could be read when state was made
	joined  int           // how many entries state has
	own     []byte        // what the group's actor keeps for itself; see variable.rows
}

// NewGroup returns an empty group. One that is not given to MakeGroup leaves no trace.
func (m *Machine) NewGroup() *Group {
	return &Group{name: crdt.FirstOpening | crdt.Actor(m.config.Random()>>2), device: m.meta.device, of: map[wire.ID]*groupPreview{}}
}

// view returns what the device shows of a variable, with the changes of the group.
func (g *Group) view(d *display, v *variable) wire.Copyable {
	t := g.of[v.id]
	if t == nil {
		return d.view(v)
	}

	// Make the preview from what is shown: at the first use, and again if the base has arrived since.
	if t.state == nil || v.complete && !t.based {
		*t = groupPreview{entries: t.entries, state: d.view(v).Clone(), based: v.complete}
	}

	for ; t.joined < len(t.entries); t.joined++ {
		var delta []byte
		delta, t.own = d.effect(v, t.entries[t.joined], t.own, false)
		if len(delta) > 0 {
			_, _ = t.state.Join(delta) // the variable's own type has just encoded it
		}
	}

	return t.state
}

// ReadIn is Read with the changes of a group.
func (m *Machine) ReadIn(g *Group, id wire.ID) (wire.Object, error) {
	v := m.vars.byID[id]
	if err := m.display.unreadable(v); err != nil {
		return nil, err
	}
	return g.view(&m.display, v), nil
}

// Add prepares a change in a group. The errors are those of Make.
func (m *Machine) Add(g *Group, id wire.ID, op []byte) error {
	if err := m.refused.checkRoom(); err != nil {
		return err
	}

	v, err := m.vars.declared(id)
	if err == nil {
		_, err = m.add(g, v, op)
		m.vars.forgetIfUnused(v)
	}

	return err
}

// add adds an operation to a group, and returns its entry; nil if it changes nothing.
func (m *Machine) add(g *Group, v *variable, op []byte) (*entry, error) {
	t := g.of[v.id]
	after := uint64(0)
	if t == nil {
		t = &groupPreview{}
	} else {
		after = t.entries[len(t.entries)-1].Last
	}

	e, err := m.prepare(v, g.view(&m.display, v), op, g.name, after)
	if e == nil {
		return nil, err
	}

	e.Group = commit.Group{ID: uint64(g.name), Index: uint32(len(g.entries))}
	if err := m.fitsGroup(len(g.entries)+1, g.bytes+e.Size()); err != nil {
		return nil, err
	}

	g.entries, t.entries = append(g.entries, e), append(t.entries, e)
	g.of[v.id], g.bytes = t, g.bytes+e.Size()
	return e, nil
}

// fitsGroup says why a group does not fit one hand-in.
func (m *Machine) fitsGroup(changes, bytes int) error {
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
	case g.device != m.meta.device: // what it has observed may mean something else now
		return nil, fmt.Errorf("the device has started over while the group was made. Make it again: %w", wire.ErrNotExecuted)
	}

	m.openings.reopenIfOld()
	bytes := 0
	for _, e := range g.entries {
		// Move the dots from the temporary actor to the current opening, after those that the opening has used in this
		// variable.
		v := &variable{lattice: m.vars.lattice(e.Variable)}
		moves := names{}
		dots := m.openings.dots(e.Variable)
		moves.add(g.name, m.openings.current.Name, commit.Fold{Last: e.After, To: dots})

		if e.After > 0 {
			e.Op, err = v.renamed(e.Op, moves.of)
			if err != nil {
				return nil, err
			}
		}

		e.After, e.Last, e.Group.Size = e.After+dots, e.Last+dots, uint32(len(g.entries))
		bytes += e.Size()
	}

	if err := m.fitsGroup(len(g.entries), bytes); err != nil {
		return nil, err
	}
	if err := m.logs.roomFor(bytes); err != nil {
		return nil, err
	}

	for _, e := range g.entries {
		m.addDraft(e)
		records = append(records, e.record())
	}

	return append(records, groupRecord(uint64(g.name))), nil
}

// groupRecord returns the record that is stored while a group has changes in the logs. Builds from before groups would hand
// those changes in one by one. They read this record as a Meta of a later format, and so refuse to open the store.
func groupRecord(id uint64) Record {
	return Record{numberedKey(metaPrefix, id), wire.AppendUint(nil, 1, uint64(2))}
}

// remakeGroup is Remake of all refused changes of a group. It builds a new group of their operations. Its records store the
// new drafts, delete the refusals, and map the old dots to the new ones (refused.go).
func (m *Machine) remakeGroup(of commit.Group) ([]Record, error) {
	all := m.refused.ofGroup(of)
	g := m.NewGroup()
	moves := map[wire.ID]names{}
	for _, r := range all {
		switch {
		case r == nil:
			return nil, ErrPartOfGroup
		case r.remaking:
			return nil, ErrDismissed
		case moves[r.Variable] == nil:
			moves[r.Variable] = names{}
		}

		if err := m.addAgain(g, r, moves[r.Variable]); err != nil {
			return nil, err
		}
	}

	records, err := m.MakeGroup(g)
	if len(records) == 0 {
		if err == nil {
			m.refused.dismissGroup(of)
		}
		return nil, err
	}

	for _, r := range all { // some may change nothing now
		records = append(records, r.deletions()...)
	}

	for _, e := range g.entries {
		records = append(records, e.replace(e.remakes)...)
	}

	return records, nil
}

// addAgain adds a refused change to a group. moves has the dots of the group's earlier changes of that variable.
func (m *Machine) addAgain(g *Group, r *refusal, moves names) error {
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
		e.remakes = r
		moves.add(r.Opening.Name, g.name, commit.Fold{After: r.After, Last: r.Last, To: e.After})
	}

	return err
}
