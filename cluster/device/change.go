package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The application makes a change in two steps. Make prepares and numbers it, and returns its record. Until the host has written that,
// the change is a draft. Stored then appends it to its log, where it is shown and can be sent.

// Make prepares a change, and returns its record. The host writes that durably, after all records that it has taken before,
// and then calls Stored or NotStored. The record has no key if the operation changes nothing.
//
// Errors: ErrNotHeld or wire.ErrDenied for an operation that depends on a state that cannot be read, *NeedsSilo,
// ErrTooMany, ErrUndismissed, wire.ErrTooLarge, and those of the variable's type.
func (m *Machine) Make(id wire.ID, op []byte) (Record, error) {
	v, err := m.vars.declared(id)
	if err != nil {
		return Record{}, err
	}
	defer m.vars.forgetIfUnused(v)

	if err := m.refused.checkRoom(); err != nil {
		return Record{}, err
	}

	e, err := m.draft(v, op)
	if e == nil {
		return Record{}, err
	}

	return e.record(), nil
}

// Writer returns who names the characters that this device inserts.
func (m *Machine) Writer() wire.Writer {
	return wire.Writer{Principal: m.meta.principal, Opening: uint64(m.openings.current.Name)}
}

// MaxChange returns how many bytes an operation may have, as the last silo has said.
func (m *Machine) MaxChange() int { return m.meta.maxMessage }

// draft makes the entry of an operation; nil if that changes nothing.
func (m *Machine) draft(v *variable, op []byte) (*entry, error) {
	m.openings.reopenIfOld()
	e, err := m.prepare(v, m.display.view(v), op, m.openings.current.Name, m.openings.dots(v.id))
	if e == nil {
		return nil, err
	}
	if err := m.logs.roomFor(e.Size()); err != nil {
		return nil, err
	}

	m.addDraft(e)
	return e, nil
}

// prepare applies op to state on trial, and returns its entry, which has no number yet; nil if op changes nothing. The
// entry's dots belong to the actor as, and begin at after+1.
func (m *Machine) prepare(v *variable, state wire.Object, op []byte, as crdt.Actor, after uint64) (*entry, error) {
	// A blind operation, such as an addition, means the same without the state. So it needs no copy of the variable.
	if err := m.display.unreadable(v); err == wire.ErrDeleted || err != nil && !v.lattice.Blind(op) {
		return nil, err
	}

	naming := &crdt.Naming{After: after}
	op, delta, _, err := v.try(state, m.clock.now(), op, as, nil, naming)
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

// addDraft makes an entry the next of its sequence, and has it wait for the store.
func (m *Machine) addDraft(e *entry) {
	m.openings.number(e)
	m.logs.addDraft(e)
	m.ageing.prepareNew(m.vars.byID[e.Variable])
}

// try prepares op on state at the time now, and computes its delta under the actor as. It does not change state. own and
// newOwn are what that actor keeps for itself, before and after: see variable.rows.
func (v *variable) try(state wire.Object, now int64, op []byte, as crdt.Actor, own []byte, n *crdt.Naming) (prepared, delta, newOwn []byte, err error) {
	prepared, err = state.Prepare(now, op)
	if err != nil {
		return nil, nil, nil, err
	}

	delta, newOwn, err = v.lattice.EffectAs(as, own, prepared, n)
	if n.Found.Online != "" {
		err = &NeedsSilo{n.Found.Online, n.Found.Observed}
	}

	return prepared, delta, newOwn, err
}

// Drafts returns how many records of Make wait for the store.
func (m *Machine) Drafts() int { return len(m.logs.drafts) }

// Stored says that the oldest n records of Make are durable.
func (m *Machine) Stored(n int) {
	// The records of a group count as one, so n may stand for more drafts.
	end := 0
	for range n {
		end += max(1, int(m.logs.drafts[end].Group.Size))
	}

	for _, e := range m.logs.drafts[:end] {
		m.holds.logChange(m.vars.get(e.Variable), e)
		if e.remakes != nil {
			m.refused.replaced(e)
		}
	}

	for _, e := range m.logs.drafts[:end] { // no peer gets a part of a group
		// The sequence may have turned out to be forked while the draft was written. The ledger takes no more of it.
		if v := m.vars.get(e.Variable); m.openings.forked[e.Sequence()] {
			e.done, e.Refusal = true, commit.CauseForked
			m.bases.settle(v)
		} else {
			m.peers.shareLog(v)
		}
	}

	m.logs.endDrafts(end)
}

// NotStored says that writing has failed for all records of Make that are not Stored yet. The machine drops those drafts,
// and begins a new opening: the failed disk, or a copy of it, may have the records all the same, so their numbers must not
// be used again.
func (m *Machine) NotStored() {
	drafts := m.logs.dropDrafts()
	for _, e := range drafts {
		if e.remakes != nil {
			e.remakes.remaking = false
		}
	}

	m.openings.abandon(drafts)
}
