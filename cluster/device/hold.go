package device

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hold has the device hold a variable until Release, or until a silo refuses it.
func (m *Machine) Hold(id wire.ID) error { return m.ask(id, byHold) }

// Borrow is Hold for a variable that is only read. The device releases it when it needs the room; see Use.
func (m *Machine) Borrow(id wire.ID) error { return m.ask(id, byRead) }

func (m *Machine) ask(id wire.ID, why reason) error {
	v, err := m.known(id)
	switch {
	case err != nil:
		return err
	case v.asked && why == byHold && v.reason != byHold:
		v.reason = byHold
		m.storeHeader(v)
		return nil
	case v.asked:
		return nil
	case m.holdsTheMost() && !m.makePlace():
		m.tidy(v)
		return fmt.Errorf("%w: a device may hold %d variables. Release some", wire.ErrTooLarge, MaxHeld)
	case v.reason != byHold: // that outlasts a refusal of the silos
		v.reason = why
	}
	m.uses++
	m.asks++
	v.asked, v.used, v.denied, v.broken = true, m.uses, "", nil
	v.newKey = m.inRange(id)
	m.storeHeader(v)
	m.Refresh(id)
	if l := m.silo; why == byRead && l != nil && len(l.wanted) > 0 { // somebody waits for it, and not for the copies that are compared
		last := len(l.wanted) - 1
		l.wanted[0], l.wanted[last] = l.wanted[last], l.wanted[0]
	}
	m.askPeers(v)
	return nil
}

// MaxHeld bounds the variables that a device holds.
const MaxHeld = 1 << 14

func (m *Machine) holdsTheMost() bool {
	if len(m.variables) < MaxHeld {
		return false
	}
	held := 0
	for _, v := range m.variables {
		if v.asked {
			held++
		}
	}
	return held >= MaxHeld
}

func (m *Machine) askPeers(v *variable) {
	for _, p := range m.peers {
		m.want(p, []*variable{v})
	}
}

// Refresh has a variable that is held compared with a replica.
func (m *Machine) Refresh(id wire.ID) {
	if v := m.variables[id]; v != nil && v.asked {
		v.stale = true
		m.wantFetch(v)
	}
}

// Release deletes the base of a variable. Its changes still wait to be handed in. One that is pinned stays, as if it were only read.
func (m *Machine) Release(id wire.ID) {
	if v := m.variables[id]; v != nil && m.pinned(v) {
		v.reason = byRead
		m.storeHeader(v)
	} else if v != nil {
		v.reason = unknownReason
		m.discard(v)
		m.release(v, "")
	}
}

func (m *Machine) release(v *variable, denied string) {
	if v.complete && denied != "" {
		m.forgetAcknowledged(v.id) // they are a part of the copy that is revoked
	}
	if denied != "" && denied != ErrDropped.Error() {
		m.Discard(func(l *Leftover) bool { return l.Variable == v.id })
	}
	if v.asked {
		m.dropBase(v)
		v.asked, v.stale, v.fetch = false, false, 0
		m.store(headerKey(v.id), nil)
		if m.silo != nil {
			m.send(Silo, Message{Release: []wire.ID{v.id}})
		}
		for _, p := range m.peers {
			delete(p.asked, v.id)
			m.send(p.id, Message{Release: []wire.ID{v.id}})
		}
	}
	v.denied, m.out.Moved = denied, true
	m.bar(v, denied != "")
	m.settle(v)
}

// bar notes whether a silo has refused a variable. The store keeps that, or a peer would bring it back after a restart.
func (m *Machine) bar(v *variable, barred bool) {
	if v.barred == barred {
		return
	}
	var value []byte
	if v.barred = barred; barred {
		value = []byte{}
	}
	m.store(string(barredPrefix)+headerKey(v.id)[1:], value)
}

// dropBase forgets all that silos and peers have said of a variable.
func (m *Machine) dropBase(v *variable) {
	if m.friends != nil {
		m.friends.baseDropped(v)
	}
	m.deleteBase(v)
	m.dropPieces(v)
	v.base, v.receipts, v.overlay, v.answered = nil, nil, nil, nil
	if v.complete {
		m.changed(v)
	}
	v.complete, v.created, v.newKey, v.arrived, v.sure, v.confirmed = false, false, false, false, false, 0
	for i := range v.inbox {
		v.inbox[i].based = false
	}
	for _, p := range m.peers {
		if w := p.wants[v.id]; w != nil && w.served {
			*w = want{number: w.number} // the next base may be older
		}
	}
	v.rebuild()
}

// Read returns what the device shows of a variable. It is valid until the next call of the machine. The error is an
// ErrNotHeld, a wire.ErrDenied if a silo has refused the variable, ErrDropped, or wire.ErrDeleted.
func (m *Machine) Read(id wire.ID) (wire.Object, error) {
	v := m.variables[id]
	if err := m.unreadable(v); err != nil {
		return nil, err
	}
	return m.view(v), nil
}

func (m *Machine) unreadable(v *variable) error {
	switch {
	case v == nil:
		return ErrNotHeld
	case v.denied == ErrDropped.Error():
		return ErrDropped
	case v.denied == wire.ErrDeleted.Error():
		return wire.ErrDeleted
	case v.denied != "":
		return because(v.denied, wire.ErrDenied)
	case v.broken != nil:
		return fmt.Errorf("what was sent of it is of another type than this build's: %w", &wire.DecodeFailure{Err: v.broken})
	case !v.complete && m.whyMissing(v) != "":
		return because(m.whyMissing(v), ErrNotHeld)
	case !v.complete:
		return ErrNotHeld
	case !m.current(v) && m.tooOld(v.confirmed) && !v.unborn(): // that has nothing which a silo could confirm
		return fmt.Errorf("no silo has confirmed it for %v: %w", time.Duration(m.Now()-v.confirmed).Round(time.Second), ErrNotHeld)
	}
	return nil
}

// tooOld says whether what a silo has confirmed at some time must not be shown any more.
func (m *Machine) tooOld(confirmed int64) bool { return m.Now()-confirmed > int64(m.config.Keep) }

// current says whether a silo sends the changes of a variable.
func (m *Machine) current(v *variable) bool {
	return m.silo != nil && v.asked && !v.stale && v.fetch == 0
}

// Current says whether the base of a variable has been compared with a replica in this session, and follows it.
func (m *Machine) Current(id wire.ID) bool {
	v := m.variables[id]
	return v != nil && (m.current(v) && !v.arrived || v.dormant)
}

// Postponed says whether the silo could not serve a variable when it was asked last.
func (m *Machine) Postponed(id wire.ID) bool {
	return m.variables[id] != nil && m.whyMissing(m.variables[id]) != ""
}

// Held returns the variables that can be read, sorted: of one kind, or of all if that is "".
func (m *Machine) Held(kind string) (ids []wire.ID) {
	for id, v := range m.variables {
		if (kind == "" || id.Kind() == kind) && m.unreadable(v) == nil {
			ids = append(ids, id)
		}
	}
	sort.Slice(ids, func(i, j int) bool { return compareIDs(ids[i], ids[j]) < 0 }) // smaller in a browser than slices.SortFunc
	return ids
}

// Pull advances a watcher. It returns a state if that replaces what the watcher knows; see Read.
func (m *Machine) Pull(id wire.ID, at *wire.Tail) (wire.Object, error) {
	state, err := m.Read(id)
	if err != nil {
		return nil, err
	}
	v := m.variables[id]
	if v.trail == nil {
		v.trail = &trail{id: m.config.Random() | 1}
	}
	t := v.trail
	next := wire.Tail{Trail: t.id, Number: t.first + uint64(len(t.novelties))}
	if next.Reset = at.Trail != t.id || at.Number < t.first || at.Number > next.Number; !next.Reset {
		next.Novelties, state = slices.Clone(t.novelties[at.Number-t.first:]), nil
	}
	*at = next
	return state, nil
}

// Asked says whether the device is to hold a variable.
func (m *Machine) Asked(id wire.ID) bool { return m.variables[id] != nil && m.variables[id].asked }
