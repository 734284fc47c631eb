package device

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The application holds a range with HoldPrefix. The device sends a Follow, and the silo answers with Listed messages: first
// the keys that exist, then new ones as they appear. listed has each key held. Once the list has ended, the prefix is
// confirmed, and a key that was not listed is known to be empty (Machine.Presume).

// ranges has the prefixes that the device holds. A prefix is a wire.ID whose key is the beginning of other keys, and its range is the
// variables with those keys.
//
// Silos and peers only name the keys. The device then holds each like a variable that it has read, so fetches, rights and quotas are
// those of single variables.
type ranges struct {
	*env
	fetcher *fetcher

	all []*prefix
}

const (
	// MaxPrefixes bounds the prefixes that a device holds, and MaxPrefix the bytes of each.
	MaxPrefixes, MaxPrefix = 256, 256
	// MaxListed bounds the keys of one Listed.
	MaxListed = 64
)

// prefix is one that the device holds.
type prefix struct {
	id wire.ID `pb:"1=Kind 2=Key"`
	// confirmed is when the device last had the whole list of keys, and had asked for each; 0 if it lacks some. Any other
	// key was empty then.
	confirmed int64 `pb:"3,zigzag"`
	created   bool  `pb:"4"` // no silo has listed it yet

	number     uint64 // of its Follow
	current    bool   // the silo has answered that
	problem    error  // why the silo has not listed it
	whyNoRoom  error  // why a key of the list that is coming is not held
	lackedRoom bool   // the device had no room for some key since its Follow
}

// Under says whether a variable has a prefix.
func Under(id, prefix wire.ID) bool {
	return id.Kind() == prefix.Kind() && strings.HasPrefix(id.Key(), prefix.Key())
}

// HoldPrefix has the device hold all variables with a prefix that it may read, until ReleasePrefix. isNew says that there are none
// yet, so that no silo has to list them first.
func (m *Machine) HoldPrefix(id wire.ID, isNew bool) error {
	added, err := m.ranges.hold(id, isNew)
	if err != nil {
		return err
	}

	if added {
		m.peers.sendFollow(Follow{id, 1})
	}

	for _, v := range m.vars.matching(func(v *variable) bool { return len(v.log) > 0 && Under(v.id, id) }) {
		m.holds.holdIfInRange(v)
	}

	return nil
}

// ReleasePrefix ends HoldPrefix. It releases the variables that neither Hold nor another prefix keeps.
func (m *Machine) ReleasePrefix(id wire.ID) {
	if !m.ranges.release(id) {
		return
	}

	m.peers.sendFollow(Follow{Prefix: id})
	if m.silo.online() {
		m.out.send(Silo, Message{Follows: []Follow{{Prefix: id}}})
	}

	for _, v := range m.vars.matching(func(v *variable) bool { return v.reason == byRead && Under(v.id, id) }) {
		m.holds.release(v.id)
	}
}

// Keys returns the sorted keys with a prefix whose variables show something. coming says that the silo is about to send
// more. The error is an ErrNotHeld, a wire.ErrDenied, a wire.ErrTooLarge or a wire.ErrUnsupported.
//
// With all, a listed key that has no copy yet is an error too. Without all, such a key is an error only if it may have a
// part of a group that is shown.
func (m *Machine) Keys(id wire.ID, all bool) (keys []string, coming bool, err error) {
	p := m.ranges.find(id)
	switch {
	case p == nil:
		return nil, false, ErrNotHeld
	case !m.ranges.knowsKeys(p) && p.problem != nil:
		return nil, false, p.problem
	case !m.ranges.knowsKeys(p):
		return nil, m.silo.online(), ErrNotHeld
	}

	for _, v := range m.vars.matching(func(v *variable) bool { return v.asked && Under(v.id, id) }) {
		if missing := m.display.unreadable(v); missing == nil && !m.display.view(v).Empty() {
			keys = append(keys, v.id.Key())
		} else if missing != nil && (all || m.mayHidePart(v)) {
			err = missing
			coming = coming || m.silo.online() && m.cuts.whyMissing(v) == "" && v.broken == nil
		}
	}

	return keys, coming, err
}

// mayHidePart says that a key without a copy may have a part of a group that is shown: of an applied one, or of one that waits.
func (m *Machine) mayHidePart(v *variable) bool {
	return m.meta.grouped != "" && !v.newKey || slices.ContainsFunc(v.log, func(e *entry) bool { return e.Grouped() && !e.hidden })
}

// Listing says whether the silo has yet to answer for a prefix, and returns the variables that prefixes have brought. lacking is
// a prefix whose family the silo's build does not declare, or zero.
func (m *Machine) Listing() (waits bool, ids []wire.ID, lacking wire.ID) {
	for _, p := range m.ranges.all {
		// listed wraps ErrNotHeld for a problem that may be temporary.
		switch passing := errors.Is(p.problem, ErrNotHeld); {
		case passing && p.lacking():
			lacking = p.id
		case passing || !p.current:
			return true, nil, lacking
		}
	}

	for _, v := range m.vars.matching(m.holds.pinned) {
		ids = append(ids, v.id)
	}

	return false, ids, lacking
}

// find returns nil unless the device holds the prefix.
func (rs *ranges) find(id wire.ID) *prefix {
	for _, p := range rs.all {
		if p.id == id {
			return p
		}
	}

	return nil
}

// covering returns the prefix of a variable that was confirmed last; nil if it has none.
func (rs *ranges) covering(id wire.ID) (best *prefix) {
	for _, p := range rs.all {
		if Under(id, p.id) && (best == nil || p.confirmed > best.confirmed) {
			best = p
		}
	}

	return best
}

// includes says whether the device has asked for all keys of some prefix of a variable.
func (rs *ranges) includes(id wire.ID) bool {
	p := rs.covering(id)
	return p != nil && p.confirmed != 0
}

// knowsKeys says whether the device may rely on having all keys of a prefix.
func (rs *ranges) knowsKeys(p *prefix) bool {
	follows := rs.silo.online() && p.current && p.problem == nil
	return p.confirmed != 0 && (follows || !rs.clock.tooOld(p.confirmed))
}

// hold holds a prefix, and says whether it did not before. isNew is that of [Machine.HoldPrefix].
func (rs *ranges) hold(id wire.ID, isNew bool) (added bool, err error) {
	p := rs.find(id)
	switch {
	case rs.vars.lattice(id) == nil:
		return false, errNoKind{}
	case p == nil && (len(rs.all) >= MaxPrefixes || len(id.Key()) > MaxPrefix):
		return false, fmt.Errorf("%w: a device may hold %d prefixes of %d bytes", wire.ErrTooLarge, MaxPrefixes, MaxPrefix)
	case p == nil:
		p = &prefix{id: id}
		added = true
		rs.all = append(rs.all, p)
		rs.follow(p)
	case p.problem != nil:
		rs.follow(p)
	}

	if isNew && p.confirmed == 0 {
		p.confirmed = rs.clock.now()
		p.created = true
		p.problem = nil
	}

	rs.store(p)
	return added, nil
}

// release deletes a prefix, and says whether the device has held it.
func (rs *ranges) release(id wire.ID) bool {
	i := slices.Index(rs.all, rs.find(id))
	if i < 0 {
		return false
	}

	rs.all = slices.Delete(rs.all, i, i+1)
	rs.out.store(prefixKey(id), nil)
	rs.out.wake()

	return true
}

func prefixKey(id wire.ID) string { return string(rangePrefix) + headerKey(id)[1:] }

func (rs *ranges) store(p *prefix) {
	rs.out.store(prefixKey(p.id), putPrefix(nil, p))
	rs.out.wake()
}

func (rs *ranges) load(value []byte) error {
	p := &prefix{}
	rs.all = append(rs.all, p)
	return takePrefix(value, p)
}

// doubtAll notes that the device may lack keys of each prefix.
func (rs *ranges) doubtAll() {
	for _, p := range rs.all {
		*p = prefix{id: p.id}
		rs.store(p)
	}
}

// follow asks the silo for the keys of a prefix.
func (rs *ranges) follow(p *prefix) {
	switch {
	case !rs.silo.online():
	case rs.vars.lattice(p.id) == nil: // this build lacks the kind, so there is nothing to wait for
		p.current = true
	case rs.silo.can&CanFollow == 0:
		p.current, p.problem = true, because("the silo lists no prefixes. Upgrade it", wire.ErrUnsupported)
	default:
		p.number = rs.fetcher.nextNumber()
		p.current = false
		p.problem = nil
		p.whyNoRoom = nil
		p.lackedRoom = false
		rs.out.send(Silo, Message{Follows: []Follow{{p.id, p.number}}})
	}
}

// followWithRoom asks again for the prefixes whose keys did not fit, if findRoom says that one more fits now.
func (rs *ranges) followWithRoom(findRoom func() bool) {
	for _, p := range rs.all {
		if p.lackedRoom && p.current && findRoom() {
			rs.follow(p)
		}
	}
}

// listed takes keys that a silo or a peer has named. It has borrow hold each. Only a silo ends a list, and its last message
// decides the state of the prefix. A denial, too many keys or a lack of room make the list unusable (confirmed is 0). After
// a temporary problem the earlier list still counts.
func (rs *ranges) listed(l *Listed, bySilo bool, borrow func(wire.ID) error) {
	p := rs.find(l.Prefix)
	if p == nil || bySilo && l.Number != p.number {
		return
	}

	if bySilo && l.Again {
		rs.follow(p)
	}

	for i := 0; i < len(l.Keys) && p.whyNoRoom == nil; i++ {
		id := wire.NewID(p.id.Kind(), l.Keys[i])
		switch v := rs.vars.byID[id]; {
		case v != nil && v.created && bySilo: // the right to read it has come
			rs.fetcher.noteRight()
			rs.fetcher.enqueue(v)
		case Under(id, p.id) && (bySilo || v == nil || !v.barred):
			p.whyNoRoom = borrow(id)
		}
	}

	ends := bySilo && l.Ends
	switch {
	case p.whyNoRoom != nil:
		p.confirmed = 0
		p.problem = p.whyNoRoom
		p.lackedRoom = true
	case !ends:
		return
	case l.Denied && p.created: // the right may come with a change that waits here
		if p.number <= rs.fetcher.answeredAt { // a hand-in has overtaken the list
			rs.follow(p)
			return
		}
	case l.Denied:
		p.confirmed, p.problem = 0, because(l.Reason, wire.ErrDenied)
	case l.TooMany:
		p.confirmed, p.problem = 0, because("too many keys have the prefix. Use a longer one", wire.ErrTooLarge)
	case l.Reason != "":
		p.problem = because(l.Reason, ErrNotHeld)
	default:
		p.confirmed = rs.clock.now()
		p.created = false
		p.problem = nil
	}

	rs.store(p)
	if ends {
		p.current = true
		p.whyNoRoom = nil
	}
}

// lacking says that the problem of a prefix is a family which the silo's build does not declare.
func (p *prefix) lacking() bool {
	return strings.Contains(p.problem.Error(), wire.ErrNoSuchKind.Error())
}
