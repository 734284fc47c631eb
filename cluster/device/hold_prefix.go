package device

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The application holds a range with HoldPrefix. The device subscribes to its keys with a Follow message. The silo answers with
// Listed messages: first the keys that exist, then new ones as they appear. handleListed holds each key. Once the list has ended,
// prefix.confirmed records the time, and a key that was not listed is known to be empty (Machine.Presume).
//
// See doc.go for the terms that this file uses.

// ranges contains the prefixes that the device holds. A prefix is a wire.ID whose key is the beginning of other keys, and its
// range is the set of variables with those keys.
//
// Silos and peers only list the keys. The device then holds each key like a variable that it has read, so fetches, permissions
// and quotas apply to single variables.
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

// prefix is the state of one prefix that the device holds. To list a prefix is to send the keys under it.
type prefix struct {
	id wire.ID `pb:"1=Kind 2=Key"`
	// confirmed is when the device last had the complete list of keys and had requested each of them, or 0 if it lacks some keys.
	// Any other key was empty at that time.
	confirmed int64 `pb:"3,zigzag"`
	created   bool  `pb:"4"` // no silo has listed it yet

	number       uint64 // the number of its Follow
	current      bool   // the silo has answered that Follow
	problem      error  // why the silo has not listed it
	holdErr      error  // why a key of the incoming list could not be held
	overCapacity bool   // the device has lacked capacity for some key since its Follow
}

// Under reports whether the variable id lies under prefix.
func Under(id, prefix wire.ID) bool {
	return id.Kind() == prefix.Kind() && strings.HasPrefix(id.Key(), prefix.Key())
}

// HoldPrefix makes the device hold all variables under a prefix that it may read, until ReleasePrefix. isNew means that no such
// variables exist yet, so that no silo has to list them first.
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

// ReleasePrefix undoes HoldPrefix. It releases the variables that neither Hold nor another prefix keeps.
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

// Keys returns the sorted keys under a prefix whose variables are not empty. expectsMore means that the silo is about to send more.
// The error is an ErrNotHeld, a wire.ErrDenied, a wire.ErrTooLarge or a wire.ErrUnsupported.
//
// If all is set, a listed key whose base has not arrived yet is an error too. Otherwise such a key is an error only if it may
// contain part of a group that is shown.
func (m *Machine) Keys(id wire.ID, all bool) (keys []string, expectsMore bool, err error) {
	p := m.ranges.find(id)
	switch {
	case p == nil:
		return nil, false, ErrNotHeld
	case !m.ranges.knowsKeys(p) && p.problem != nil:
		return nil, false, p.problem
	case !m.ranges.knowsKeys(p):
		return nil, m.silo.online(), ErrNotHeld
	}

	for _, v := range m.vars.matching(func(v *variable) bool { return v.requested && Under(v.id, id) }) {
		if missing := m.visibleState.unreadable(v); missing == nil && !m.visibleState.view(v).Empty() {
			keys = append(keys, v.id.Key())
		} else if missing != nil && (all || m.mayHidePart(v)) {
			err = missing
			expectsMore = expectsMore || m.silo.online() && m.cuts.missingReason(v) == "" && v.decodeErr == nil
		}
	}

	return keys, expectsMore, err
}

// mayHidePart reports whether a key without a base may contain part of a group that is shown, whether that group is applied or
// pending.
func (m *Machine) mayHidePart(v *variable) bool {
	return m.meta.grouped != "" && !v.newKey || slices.ContainsFunc(v.log, func(e *entry) bool { return e.Grouped() && !e.hidden })
}

// Listing reports whether the silo has yet to answer for a prefix, and returns the variables that are held because of prefixes.
// lacking is a prefix whose family the silo's build does not declare, or zero.
func (m *Machine) Listing() (pending bool, ids []wire.ID, lacking wire.ID) {
	for _, p := range m.ranges.all {
		// handleListed wraps ErrNotHeld for a problem that may be temporary.
		switch temporary := errors.Is(p.problem, ErrNotHeld); {
		case temporary && p.siloLacksKind():
			lacking = p.id
		case temporary || !p.current:
			return true, nil, lacking
		}
	}

	for _, v := range m.vars.matching(m.holds.pinned) {
		ids = append(ids, v.id)
	}

	return false, ids, lacking
}

// find returns the held prefix with the given id, or nil.
func (rs *ranges) find(id wire.ID) *prefix {
	for _, p := range rs.all {
		if p.id == id {
			return p
		}
	}

	return nil
}

// covering returns the prefix that covers a variable, or nil if there is none. Of several, it picks the most recently listed in full.
func (rs *ranges) covering(id wire.ID) (best *prefix) {
	for _, p := range rs.all {
		if Under(id, p.id) && (best == nil || p.confirmed > best.confirmed) {
			best = p
		}
	}

	return best
}

// includes reports whether the device has asked for all keys of some prefix of a variable.
func (rs *ranges) includes(id wire.ID) bool {
	p := rs.covering(id)
	return p != nil && p.confirmed != 0
}

// knowsKeys reports whether the device may rely on having all keys of a prefix.
func (rs *ranges) knowsKeys(p *prefix) bool {
	subscribed := rs.silo.online() && p.current && p.problem == nil
	return p.confirmed != 0 && (subscribed || !rs.clock.tooOld(p.confirmed))
}

// hold holds a prefix, and reports whether it was not held before. For isNew, see [Machine.HoldPrefix].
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

// release deletes a prefix, and reports whether the device was holding it.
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

func prefixKey(id wire.ID) string { return string(rangePrefix) + metadataKey(id)[1:] }

func (rs *ranges) store(p *prefix) {
	rs.out.store(prefixKey(p.id), putPrefix(nil, p))
	rs.out.wake()
}

func (rs *ranges) load(value []byte) error {
	p := &prefix{}
	rs.all = append(rs.all, p)
	return consumePrefix(value, p)
}

// resetAll marks the key lists of all prefixes as incomplete, because the device may lack some of their keys.
func (rs *ranges) resetAll() {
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
	case rs.silo.capabilities&CanFollow == 0:
		p.current, p.problem = true, wrapReason("the silo does not support prefixes. Upgrade it", wire.ErrUnsupported)
	default:
		p.number = rs.fetcher.nextNumber()
		p.current = false
		p.problem = nil
		p.holdErr = nil
		p.overCapacity = false
		rs.out.send(Silo, Message{Follows: []Follow{{p.id, p.number}}})
	}
}

// retryOverCapacity asks again for the prefixes whose keys did not fit, if ensureCapacity reports that one more variable fits
// now.
func (rs *ranges) retryOverCapacity(ensureCapacity func() bool) {
	for _, p := range rs.all {
		if p.overCapacity && p.current && ensureCapacity() {
			rs.follow(p)
		}
	}
}

// handleListed handles keys that a silo or a peer has listed, and calls holdForRead to hold each. Only a silo ends a list, and its
// last message decides the state of the prefix. A denial, too many keys or a lack of capacity make the list unusable (confirmed
// is 0). After a temporary problem, the earlier list remains valid.
func (rs *ranges) handleListed(l *Listed, bySilo bool, holdForRead func(wire.ID) error) {
	p := rs.find(l.Prefix)
	if p == nil || bySilo && l.Number != p.number {
		return
	}

	if bySilo && l.Again {
		rs.follow(p)
	}

	for i := 0; i < len(l.Keys) && p.holdErr == nil; i++ {
		id := wire.NewID(p.id.Kind(), l.Keys[i])
		switch v := rs.vars.byID[id]; {
		case v != nil && v.created && bySilo: // permission to read it has been granted
			rs.fetcher.notePermission()
			rs.fetcher.enqueue(v)
		case Under(id, p.id) && (bySilo || v == nil || !v.accessDenied):
			p.holdErr = holdForRead(id)
		}
	}

	ends := bySilo && l.Ends
	switch {
	case p.holdErr != nil:
		p.confirmed = 0
		p.problem = p.holdErr
		p.overCapacity = true
	case !ends:
		return
	case l.Denied && p.created: // a pending change of this device may grant the permission
		if p.number <= rs.fetcher.lastBeforePermission { // a push has overtaken the list
			rs.follow(p)
			return
		}
	case l.Denied:
		p.confirmed, p.problem = 0, wrapReason(l.Reason, wire.ErrDenied)
	case l.TooMany:
		p.confirmed, p.problem = 0, wrapReason("too many keys have the prefix. Use a longer one", wire.ErrTooLarge)
	case l.Reason != "":
		p.problem = wrapReason(l.Reason, ErrNotHeld)
	default:
		p.confirmed = rs.clock.now()
		p.created = false
		p.problem = nil
	}

	rs.store(p)
	if ends {
		p.current = true
		p.holdErr = nil
	}
}

// siloLacksKind reports whether the problem of a prefix is that the silo's build does not declare its family.
func (p *prefix) siloLacksKind() bool {
	return strings.Contains(p.problem.Error(), wire.ErrNoSuchKind.Error())
}
