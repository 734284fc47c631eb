package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The application makes a change in two steps. Make prepares and numbers the change, and returns its record. Until the host has
// written that record, the change is a draft. Stored then appends it to its log, where it is shown and can be sent.
//
// See doc.go for the terms that this file uses.

// Make prepares a change, and returns its record. The host writes the record durably, after all records that it has taken before,
// and then calls Stored or NotStored. The record has no key if the operation changes nothing.
//
// Errors: ErrNotHeld or wire.ErrDenied for an operation that depends on a state that cannot be read, *NeedsSilo, ErrTooMany,
// ErrUndismissed, wire.ErrTooLarge, and the errors of the variable's type.
func (m *Machine) Make(id wire.ID, op []byte) (Record, error) {
	v, err := m.vars.declared(id)
	if err != nil {
		return Record{}, err
	}
	defer m.vars.forgetIfUnused(v)

	if err := m.refused.checkCapacity(); err != nil {
		return Record{}, err
	}

	e, err := m.draft(v, op)
	if e == nil {
		return Record{}, err
	}

	return e.record(), nil
}

// Writer returns the identity under which this device inserts characters into variables that hold collaboratively edited text.
func (m *Machine) Writer() wire.Writer {
	return wire.Writer{Principal: m.meta.principal, Opening: uint64(m.openings.current.Name)}
}

// MaxChange returns the maximum size of an operation in bytes, as announced by the last silo.
func (m *Machine) MaxChange() int { return m.meta.maxMessage }

// draft creates the entry for an operation, and adds it to the drafts. It returns nil if the operation changes nothing.
func (m *Machine) draft(v *variable, op []byte) (*entry, error) {
	m.openings.reopenIfOld()
	e, err := m.prepare(v, m.visibleState.view(v), op, m.openings.current.Name, m.openings.lastUsedDot(v.id))
	if e == nil {
		return nil, err
	}
	if err := m.logs.checkCapacity(e.Size()); err != nil {
		return nil, err
	}

	m.addDraft(e)
	return e, nil
}

// prepare computes the effect of op on state without changing it, and returns an entry that has no number yet. It returns nil if
// op changes nothing. The entry's dots belong to actor, and begin at after+1.
func (m *Machine) prepare(v *variable, state wire.Object, op []byte, actor crdt.Actor, after uint64) (*entry, error) {
	// A blind operation, such as an addition, does not depend on the state, so it needs no copy of the variable.
	if err := m.visibleState.unreadable(v); err == wire.ErrDeleted || err != nil && !v.lattice.Blind(op) {
		return nil, err
	}

	// naming.Found receives facts about the operation: Last is its last dot, and Stamps is set if it has a timestamp.
	naming := &crdt.Naming{After: after}
	op, delta, _, err := v.tryOperation(state, m.clock.now(), op, actor, nil, naming)
	switch {
	case err != nil || len(delta) == 0:
		return nil, err
	case len(op) > m.meta.maxMessage:
		return nil, fmt.Errorf("%w: the change has %d bytes, and the limit is %d: split it into several writes", wire.ErrTooLarge, len(op), m.meta.maxMessage)
	}

	if err := wire.WeighOperation(v.lattice, op, meter.For(m.meta.maxMessage)); err != nil { // limits the memory for decoding; the silo does too
		return nil, err
	}

	c := commit.Change{Opening: commit.Opening{Name: actor}, Variable: v.id, After: after, Last: max(after, naming.Found.Last), Op: op}
	return &entry{Change: c, own: true, timestampOK: !naming.Found.Stamps}, nil
}

// addDraft numbers an entry as the next of its sequence, and keeps it as a draft until it is stored.
func (m *Machine) addDraft(e *entry) {
	m.openings.number(e)
	m.logs.addDraft(e)
	m.expiryState.noteNewChange(m.vars.byID[e.Variable])
}

// tryOperation prepares op on state at the time now, and computes its delta on behalf of actor. It does not change state.
// writerState and newWriterState are the actor's private data, such as its own total in a counter, before and after the operation:
// see variable.writerStates.
func (v *variable) tryOperation(state wire.Object, now int64, op []byte, actor crdt.Actor,
	writerState []byte, n *crdt.Naming) (prepared, delta, newWriterState []byte, err error) {
	prepared, err = state.Prepare(now, op)
	if err != nil {
		return nil, nil, nil, err
	}

	delta, newWriterState, err = v.lattice.EffectAs(actor, writerState, prepared, n)
	// Online is the reason why the operation cannot be made without a connection to the silos, if there is one.
	if n.Found.Online != "" {
		err = &NeedsSilo{n.Found.Online, n.Found.Observed}
	}

	return prepared, delta, newWriterState, err
}

// Drafts returns the number of changes from Make that have not been stored yet.
func (m *Machine) Drafts() int { return len(m.logs.drafts) }

// Stored tells the machine that the oldest n records from Make are durable.
func (m *Machine) Stored(n int) {
	// The records of a group count as one, so n may stand for more drafts.
	end := 0
	for range n {
		end += max(1, int(m.logs.drafts[end].Group.Size))
	}

	for _, e := range m.logs.drafts[:end] {
		m.holds.logChange(m.vars.get(e.Variable), e)
		if e.redoes != nil {
			m.refused.replaced(e)
		}
	}

	for _, e := range m.logs.drafts[:end] { // a second loop, so that no peer gets only part of a group
		// The sequence may have turned out to be forked while the draft was written. The ledger accepts no more of its changes.
		if v := m.vars.get(e.Variable); m.openings.forked[e.Sequence()] {
			e.done, e.Refusal = true, commit.CauseForked
			m.bases.mergeStaged(v)
		} else {
			m.peers.shareLog(v)
		}
	}

	m.logs.endDrafts(end)
}

// NotStored tells the machine that writing has failed for all records from Make that are not Stored yet. The machine drops those
// drafts, and begins a new opening. The failed disk, or a copy of it, may contain the records nevertheless, so their numbers must
// not be reused.
func (m *Machine) NotStored() {
	drafts := m.logs.dropDrafts()
	for _, e := range drafts {
		if e.redoes != nil {
			e.redoes.redoing = false
		}
	}

	m.openings.abandon(drafts)
}
