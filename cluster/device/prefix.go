package device

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A prefix is a wire.ID whose key is the beginning of others. Silos and peers only name the keys that have it. The device then
// holds each like a variable that it has read, so fetches, rights and quotas are those of single variables.

const (
	// MaxPrefixes bounds the prefixes that a device holds, and MaxPrefix the bytes of each.
	MaxPrefixes, MaxPrefix = 256, 256
	// MaxListed bounds the keys of one Listed.
	MaxListed = 64
)

// prefix is one that the device holds.
type prefix struct {
	id wire.ID `pb:"1=Kind 2=Key"`
	// confirmed is when the device had asked for all its keys last; 0 if it lacks some. Any other key was empty then.
	confirmed int64 `pb:"3,zigzag"`
	created   bool  `pb:"4"` // no silo has listed it yet

	number  uint64 // of its Follow
	current bool   // the silo has answered that
	problem error  // why the silo has not listed it
	crowded error  // why a key of the list that is coming is not held
	cramped bool   // the device had no room for some key since its Follow
}

// Under says whether a variable has a prefix.
func Under(id, prefix wire.ID) bool {
	return id.Kind() == prefix.Kind() && strings.HasPrefix(id.Key(), prefix.Key())
}

func (m *Machine) prefix(id wire.ID) *prefix {
	for _, p := range m.prefixes {
		if p.id == id {
			return p
		}
	}
	return nil
}

// covering returns the prefix of a variable that was confirmed last; nil if it has none.
func (m *Machine) covering(id wire.ID) (best *prefix) {
	for _, p := range m.prefixes {
		if Under(id, p.id) && (best == nil || p.confirmed > best.confirmed) {
			best = p
		}
	}
	return best
}

// inRange says whether the device has asked for all keys of some prefix of a variable.
func (m *Machine) inRange(id wire.ID) bool {
	p := m.covering(id)
	return p != nil && p.confirmed != 0
}

// pinned says whether a variable has to stay for a removal to be finished, or because a range would show it as empty.
func (m *Machine) pinned(v *variable) bool {
	if m.friends != nil && m.friends.owesRemoval(v) {
		return true
	}
	return v.asked && m.covering(v.id) != nil && (!v.complete || len(v.log)+v.ofFriends > 0 || !vacant(v.baseState()))
}

func prefixKey(id wire.ID) string { return string(rangePrefix) + headerKey(id)[1:] }

func (m *Machine) storePrefix(p *prefix) {
	m.store(prefixKey(p.id), putPrefix(nil, p))
	m.out.Moved = true
}

func (m *Machine) loadPrefix(value []byte) error {
	p := &prefix{}
	m.prefixes = append(m.prefixes, p)
	return takePrefix(value, p)
}

// doubtPrefixes notes that the device may lack keys of each.
func (m *Machine) doubtPrefixes() {
	for _, p := range m.prefixes {
		*p = prefix{id: p.id}
		m.storePrefix(p)
	}
}

// HoldPrefix has the device hold all variables with a prefix that it may read, until ReleasePrefix. isNew says that there are none
// yet, so that no silo has to list them first.
func (m *Machine) HoldPrefix(id wire.ID, isNew bool) error {
	p := m.prefix(id)
	switch {
	case m.lattice(id) == nil:
		return errNoKind{}
	case p == nil && (len(m.prefixes) >= MaxPrefixes || len(id.Key()) > MaxPrefix):
		return fmt.Errorf("%w: a device may hold %d prefixes of %d bytes", wire.ErrTooLarge, MaxPrefixes, MaxPrefix)
	case p == nil:
		p = &prefix{id: id}
		m.prefixes = append(m.prefixes, p)
		m.follow(p)
		m.tellPeers(Follow{id, 1})
	case p.problem != nil:
		m.follow(p)
	}
	if isNew && p.confirmed == 0 {
		p.confirmed, p.created, p.problem = m.Now(), true, nil
	}
	m.storePrefix(p)
	for _, v := range m.those(func(v *variable) bool { return len(v.log) > 0 && Under(v.id, id) }) {
		m.appear(v)
	}
	return nil
}

// ReleasePrefix ends HoldPrefix. It releases the variables that neither Hold nor another prefix keeps.
func (m *Machine) ReleasePrefix(id wire.ID) {
	i := slices.Index(m.prefixes, m.prefix(id))
	if i < 0 {
		return
	}
	m.prefixes, m.out.Moved = slices.Delete(m.prefixes, i, i+1), true
	m.store(prefixKey(id), nil)
	if m.tellPeers(Follow{Prefix: id}); m.silo != nil {
		m.send(Silo, Message{Follows: []Follow{{Prefix: id}}})
	}
	for _, v := range m.those(func(v *variable) bool { return v.reason == byRead && Under(v.id, id) }) {
		m.Release(v.id)
	}
}

func (m *Machine) tellPeers(f Follow) {
	for _, p := range m.peers {
		m.send(p.id, Message{Follows: []Follow{f}})
	}
}

// follow asks the silo for the keys of a prefix.
func (m *Machine) follow(p *prefix) {
	switch {
	case m.silo == nil:
	case m.lattice(p.id) == nil:
		p.current = true
	case m.silo.can&CanFollow == 0:
		p.current, p.problem = true, because("the silo lists no prefixes. Upgrade it", wire.ErrUnsupported)
	default:
		m.fetches++
		p.number, p.current, p.problem, p.crowded, p.cramped = m.fetches, false, nil, nil, false
		m.send(Silo, Message{Follows: []Follow{{p.id, p.number}}})
	}
}

// followWithRoom asks again for the prefixes whose keys did not fit, if one more fits now.
func (m *Machine) followWithRoom() {
	for _, p := range m.prefixes {
		if p.cramped && p.current && (!m.holdsTheMost() || m.makePlace()) {
			m.follow(p)
		}
	}
}

// listed takes keys that a silo or a peer has named.
func (m *Machine) listed(l *Listed, bySilo bool) {
	p := m.prefix(l.Prefix)
	if p == nil || bySilo && l.Number != p.number {
		return
	}
	if bySilo && l.Again {
		m.follow(p)
	}
	for i := 0; i < len(l.Keys) && p.crowded == nil; i++ {
		id := wire.NewID(p.id.Kind(), l.Keys[i])
		switch v := m.variables[id]; {
		case v != nil && v.created && bySilo: // the right to read it has come
			m.silo.answeredAt = m.fetches
			m.wantFetch(v)
		case Under(id, p.id) && (bySilo || v == nil || !v.barred):
			p.crowded = m.Borrow(id)
		}
	}
	ends := bySilo && l.Ends
	switch {
	case p.crowded != nil:
		p.confirmed, p.problem, p.cramped = 0, p.crowded, true
	case !ends:
		return
	case l.Denied && p.created: // the right may come with a change that waits here
		if p.number <= m.silo.answeredAt { // a hand-in has overtaken the list
			m.follow(p)
			return
		}
	case l.Denied:
		p.confirmed, p.problem = 0, because(l.Reason, wire.ErrDenied)
	case l.TooMany:
		p.confirmed, p.problem = 0, because("too many keys have the prefix. Use a longer one", wire.ErrTooLarge)
	case l.Reason != "":
		p.problem = because(l.Reason, ErrNotHeld)
	default:
		p.confirmed, p.created, p.problem = m.Now(), false, nil
	}
	if m.storePrefix(p); ends {
		p.current, p.crowded = true, nil
	}
}

// Keys returns the sorted keys with a prefix whose variables show something. coming says that the silo is about to send more. The
// error is an ErrNotHeld, a wire.ErrDenied, a wire.ErrTooLarge or a wire.ErrUnsupported. With all, it is an error too if a key
// that was named has no copy. That always holds for a key which may have a part of a group that is shown.
func (m *Machine) Keys(id wire.ID, all bool) (keys []string, coming bool, err error) {
	p := m.prefix(id)
	switch {
	case p == nil:
		return nil, false, ErrNotHeld
	case !m.knowsKeys(p) && p.problem != nil:
		return nil, false, p.problem
	case !m.knowsKeys(p):
		return nil, m.silo != nil, ErrNotHeld
	}
	for _, v := range m.those(func(v *variable) bool { return v.asked && Under(v.id, id) }) {
		if missing := m.unreadable(v); missing == nil && !m.view(v).Empty() {
			keys = append(keys, v.id.Key())
		} else if missing != nil && (all || m.mayHidePart(v)) {
			err, coming = missing, coming || m.silo != nil && m.whyMissing(v) == "" && v.broken == nil
		}
	}
	return keys, coming, err
}

// mayHidePart says that a key without a copy may have a part of a group that is shown: of an applied one, or of one that waits.
func (m *Machine) mayHidePart(v *variable) bool {
	return m.meta.grouped != "" && !v.newKey || slices.ContainsFunc(v.log, func(e *entry) bool { return e.Grouped() && !e.hidden })
}

func (m *Machine) knowsKeys(p *prefix) bool {
	follows := m.silo != nil && p.current && p.problem == nil
	return p.confirmed != 0 && (follows || !m.tooOld(p.confirmed))
}

// Listing says whether the silo has yet to answer for a prefix, and returns the variables that prefixes have brought. lacking is
// a prefix whose family the silo's build does not declare, or zero.
func (m *Machine) Listing() (waits bool, ids []wire.ID, lacking wire.ID) {
	for _, p := range m.prefixes {
		switch passing := errors.Is(p.problem, ErrNotHeld); {
		case passing && p.lacking():
			lacking = p.id
		case passing || !p.current:
			return true, nil, lacking
		}
	}
	for _, v := range m.those(m.pinned) {
		ids = append(ids, v.id)
	}
	return false, ids, lacking
}

// lacking says that its problem is a family which the silo's build does not declare.
func (p *prefix) lacking() bool {
	return strings.Contains(p.problem.Error(), wire.ErrNoSuchKind.Error())
}

// takeFollow notes which keys a peer wants to hear of, and names those that the device has.
func (m *Machine) takeFollow(p *peer, f Follow) {
	others := p.prefixes[:0] // smaller in a browser than slices.DeleteFunc
	for _, id := range p.prefixes {
		if id != f.Prefix {
			others = append(others, id)
		}
	}
	p.prefixes = others
	if f.Number == 0 || len(p.prefixes) >= MaxPrefixes {
		return
	}
	p.prefixes = append(p.prefixes, f.Prefix)
	for _, v := range m.those(func(v *variable) bool { return Under(v.id, f.Prefix) }) {
		m.tellKey(p, v)
	}
}

func (m *Machine) tellKeys() {
	if !PeersLinked {
		return
	}
	for _, p := range m.peers {
		for _, v := range m.sorted() {
			m.tellKey(p, v)
		}
	}
}

// matters says whether a peer must not take a key of a range for new. One that reads as empty may have the removals of a group.
func (m *Machine) matters(p *peer, v *variable) bool {
	return !vacant(v.baseState()) || !isEmpty(v) && m.meta.grouped.Has(v.id) && !p.released[v.id]
}

// tellKey names a variable to a peer that holds one of its prefixes, and has not asked for it.
func (m *Machine) tellKey(p *peer, v *variable) {
	for _, prefix := range p.prefixes {
		if Under(v.id, prefix) && p.wants[v.id] == nil && m.unreadable(v) == nil && m.matters(p, v) {
			m.send(p.id, Message{Listed: &Listed{Prefix: prefix, Keys: []string{v.id.Key()}}})
			return
		}
	}
}
