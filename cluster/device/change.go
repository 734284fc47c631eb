package device

import (
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// openingTime is how long one opening makes changes. The ledger forgets one that is silent for commit.DeviceTime.
const openingTime = 30 * 24 * time.Hour

// Make prepares a change, and returns its record. The host writes that durably, after all records that it has taken before,
// and then calls Stored or NotStored. The record has no key if the operation changes nothing.
//
// Errors: ErrNotHeld or wire.ErrDenied for an operation that depends on a state that cannot be read, *NeedsSilo,
// ErrTooMany, ErrUndismissed, wire.ErrTooLarge, and those of the variable's type.
func (m *Machine) Make(id wire.ID, op []byte) (Record, error) {
	v, err := m.known(id)
	if err != nil {
		return Record{}, err
	}
	defer m.tidy(v)
	if err := m.roomForRefusals(); err != nil {
		return Record{}, err
	}
	e, err := m.draft(v, op)
	if e == nil {
		return Record{}, err
	}
	return e.record(), nil
}

func (m *Machine) roomForRefusals() error {
	if m.refused.bytes/2 > m.config.MaxPending {
		return fmt.Errorf("%w: they take %d bytes, more than twice Config.MaxPending", ErrUndismissed, m.refused.bytes)
	}
	return nil
}

func (m *Machine) roomFor(bytes int) error {
	if m.bytes-m.appliedBytes+bytes > m.config.MaxPending {
		return fmt.Errorf("%w: they take %d bytes, and Config.MaxPending is %d", ErrTooMany, m.bytes, m.config.MaxPending)
	}
	return nil
}

func (m *Machine) renewOpening() {
	if m.Now()-m.opening.Born > int64(openingTime) {
		m.reopen(false)
	}
}

// Writer returns who names the characters that this device inserts.
func (m *Machine) Writer() wire.Writer {
	return wire.Writer{Principal: m.meta.principal, Opening: uint64(m.opening.Name)}
}

// MaxChange returns how many bytes an operation may have, as the last silo has said.
func (m *Machine) MaxChange() int { return m.meta.maxMessage }

// dots returns the last dot that this opening has used in a variable.
func (m *Machine) dots(id wire.ID) uint64 {
	if s := m.made[commit.Sequence{Opening: m.opening.Name, Variable: id}]; s != nil {
		return s.dots
	}
	return 0
}

// draft makes the entry of an operation; nil if that changes nothing.
func (m *Machine) draft(v *variable, op []byte) (*entry, error) {
	m.renewOpening()
	e, err := m.prepare(v, m.view(v), op, m.opening.Name, m.dots(v.id))
	if e == nil {
		return nil, err
	}
	if err := m.roomFor(e.Size()); err != nil {
		return nil, err
	}
	m.enlist(e)
	return e, nil
}

// prepare returns an entry without a number, whose dots follow after; nil if the operation does not change the state.
func (m *Machine) prepare(v *variable, state wire.Object, op []byte, as crdt.Actor, after uint64) (*entry, error) {
	if err := m.unreadable(v); err == wire.ErrDeleted || err != nil && !v.lattice.Blind(op) {
		return nil, err
	}
	naming := &crdt.Naming{After: after}
	op, delta, _, err := m.try(v, state, op, as, nil, naming)
	switch {
	case err != nil || len(delta) == 0:
		return nil, err
	case len(op) > m.meta.maxMessage:
		return nil, fmt.Errorf("%w: the change has %d bytes, and the limit is %d: make it in several", wire.ErrTooLarge, len(op), m.meta.maxMessage)
	}
	if err := wire.WeighOperation(v.lattice, op, meter.For(m.meta.maxMessage)); err != nil { // as the silo will
		return nil, err
	}
	c := commit.Change{Opening: commit.Opening{Name: as}, Variable: v.id, After: after, Last: max(after, naming.Found.Last), Op: op}
	return &entry{Change: c, own: true, timely: !naming.Found.Stamps}, nil
}

// enlist makes an entry the next of its sequence, and has it wait for the store.
func (m *Machine) enlist(e *entry) {
	e.Opening = m.opening
	s := m.made[e.Sequence()]
	if s == nil {
		s = &sequence{}
	}
	e.Number, e.Previous = s.number+1, s.sum
	e.Seal()
	s.number, s.dots, s.sum = e.Number, e.Last, e.Sum
	m.last++
	e.place, m.made[e.Sequence()] = m.last, s
	m.drafts, m.bytes = append(m.drafts, e), m.bytes+e.Size()
	m.prepareNew(m.variables[e.Variable])
}

// try prepares an operation on a state, and makes its delta.
func (m *Machine) try(v *variable, state wire.Object, op []byte, as crdt.Actor, own []byte, n *crdt.Naming) (prepared, delta, newOwn []byte, err error) {
	if prepared, err = state.Prepare(m.Now(), op); err != nil {
		return nil, nil, nil, err
	}
	delta, newOwn, err = v.lattice.EffectAs(as, own, prepared, n)
	if n.Found.Online != "" {
		err = &NeedsSilo{n.Found.Online, n.Found.Observed}
	}
	return prepared, delta, newOwn, err
}

// Drafts returns how many records of Make wait for the store.
func (m *Machine) Drafts() int { return len(m.drafts) }

// Stored says that the oldest n records of Make are durable.
func (m *Machine) Stored(n int) {
	end := 0
	for range n {
		end += max(1, int(m.drafts[end].Group.Size))
	}
	for _, e := range m.drafts[:end] {
		if m.show(m.variable(e.Variable), e); e.remakes != nil {
			m.remade(e)
		}
	}
	for _, e := range m.drafts[:end] { // no peer gets a part of a group
		if v := m.variable(e.Variable); m.forked[e.Sequence()] {
			e.done, e.Refusal = true, commit.CauseForked
			m.settle(v)
		} else {
			m.shareLog(v)
		}
	}
	m.drafts = slices.Delete(m.drafts, 0, end)
}

// NotStored says that the records of Make that were not Stored never will be. A new opening begins: a disk that has failed, or
// a copy of it, may have them all the same.
func (m *Machine) NotStored() {
	for _, e := range m.drafts {
		if m.bytes -= e.Size(); e.Number == 1 {
			delete(m.made, e.Sequence())
		}
		if e.remakes != nil {
			e.remakes.remaking = false
		}
	}
	m.drafts = nil
	m.reopen(false)
}

// Overlay applies an operation in a layer over a variable, which is not stored and never leaves the device.
func (m *Machine) Overlay(id wire.ID, op []byte) error {
	v := m.variables[id]
	if err := m.unreadable(v); err != nil {
		return err
	}
	o := v.overlay
	if o == nil {
		o = &overlay{actor: crdt.FirstOverlay | crdt.Actor(m.config.Random()>>3), state: v.lattice.New()}
	}
	_, delta, own, err := m.try(v, m.view(v), op, o.actor, o.own, &crdt.Naming{})
	if err != nil || len(delta) == 0 {
		return err
	}
	if _, err := o.state.Join(delta); err != nil {
		return err
	}
	m.apart(v)
	o.own, v.overlay = own, o
	if novelty := v.join(delta); len(novelty) > 0 {
		v.trail.add(novelty)
		m.changed(v)
	}
	return nil
}

// DropOverlay takes that layer away.
func (m *Machine) DropOverlay(id wire.ID) {
	if v := m.variables[id]; v != nil && v.overlay != nil {
		v.overlay = nil
		v.rebuild()
		m.changed(v)
	}
}

// Pending is the changes of one variable that wait.
type Pending struct {
	Variable wire.ID
	// Own were made with this store, and Others by peers and friends.
	Own, Others int
	// Waits is why the silo does not take them now; "" if there is no silo, or nothing is wrong.
	Waits string
}

// Pending returns what waits, sorted by variable.
func (m *Machine) Pending() (all []Pending) {
	for _, v := range m.sorted() {
		p := Pending{Variable: v.id, Own: len(v.back), Others: v.ofFriends, Waits: v.waits}
		for _, e := range v.log {
			switch {
			case e.applied:
			case e.own:
				p.Own++
			default:
				p.Others++
			}
		}
		if m.silo != nil && p.Waits == "" {
			p.Waits = m.silo.stalled
		}
		if p.Waits == "" && m.behindGroup(v) {
			p.Waits = "a group of changes keeps them behind " + m.Why()
		}
		if p.Waits == "" && v.ofFriends > 0 {
			p.Waits = m.friends.whyWaiting()
		}
		if p.Own+p.Others > 0 {
			all = append(all, p)
		}
	}
	return all
}

// Count returns how many changes wait.
func (m *Machine) Count() int { return m.pending - m.applied + m.ofFriends }

// Showing says whether a change waits that this build can show.
func (m *Machine) Showing() bool { return m.pending+m.ofFriends > m.unshown }

// Waits says whether a change up to a mark still waits: of one variable, or of any if that is zero. Changes that the device
// only carries for its peers do not count.
func (m *Machine) Waits(id wire.ID, mark uint64) bool {
	if id.IsZero() && m.carries(mark) {
		return true
	}
	waits := func(v *variable) bool {
		first := 0
		if v != nil && id.IsZero() { // their base may take longer to come than a run lasts
			first = v.after(v.flushed)
		}
		return v != nil && (len(v.back) > 0 || first < len(v.log) && v.log[first].turn <= mark && !v.carried())
	}
	if !id.IsZero() || m.pending == 0 {
		return waits(m.variables[id])
	}
	for _, v := range m.variables {
		if waits(v) {
			return true
		}
	}
	return false
}

// unlog takes an entry out of the store. The caller takes it out of its log.
func (m *Machine) unlog(v *variable, e *entry) {
	m.pending, m.bytes, e.done = m.pending-1, m.bytes-e.Size()+len(e.Reason), true
	if e.left = true; e.applied {
		m.applied, m.appliedBytes = m.applied-1, m.appliedBytes-e.Size()+len(e.Reason)
	}
	if m.store(placeKey(changePrefix, e.place), nil); e.Grouped() {
		m.leaveGroup(e)
	}
	if v.lattice == nil {
		if m.unshown--; e.Refusal == 0 {
			m.outdate(v)
		}
	}
}

// refuse tells the application of an entry that has left its log, if this store has made it and it was refused.
// cluster is that of the refusal.
func (m *Machine) refuse(e *entry, cluster string) {
	if e.Refusal != 0 && e.own {
		r := &refusal{Refused: Refused{e.place, e.Change}, cluster: cluster}
		m.refused.add(r)
		m.storeRefusal(r)
	}
}
