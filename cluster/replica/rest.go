package replica

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable that nobody uses need not take much memory. The host puts its object away (Machine.Rest), and the machine
// keeps the variable's name and the hash of its state. So comparisons count it as before, and neighbours cannot tell. When
// its object is needed the machine asks Open for it.

// resting is a variable that rests.
type resting struct {
	position uint64
	hash     uint64
	key      string
}

// Rest forgets the object of a variable that the host has put away, or will before the next Step. Open gives it back when
// a neighbour has another state of it, and Add says that the host has changed it. It is false, and nothing is forgotten,
// while the variable is being logged, compared or repaired, and while the build of a neighbour does not compare by kind.
func (m *Machine) Rest(key wire.ID) bool {
	e := m.byKey.Get(key)
	if e == nil {
		return true
	}
	if !m.quiet(e) && !m.hooks.restEarly {
		return false
	}
	if m.hash(e) == 0 { // it counts as absent
		m.evict(e)
		return true
	}
	r := resting{e.position, e.hash, key.Key()}
	k, sharers := e.of, m.sharersOf(e)
	m.evict(e)
	b := k.index.bucket(r.position)
	m.countResting(k, b)
	for _, p := range sharers {
		k.sums[p] += summand(r.position, r.hash)
	}
	b.resting = append(b.resting, r)
	k.index.len++
	return true
}

// quiet says whether nothing of a variable is under way.
func (m *Machine) quiet(e *entry) bool {
	if e.logging > 0 {
		return false
	}
	for _, p := range m.order {
		asked := func(q *question) bool { return slices.Contains(q.about, e) }
		if !m.cfg.ByKind(p.id) || p.dirty.has(e) || p.stuck[e.key] || p.bringing[e.key] || slices.ContainsFunc(p.asked, asked) {
			return false
		}
	}
	return true
}

func (b *bucket) indexOf(position uint64, key string) int {
	return slices.IndexFunc(b.resting, func(r resting) bool { return r.position == position && r.key == key })
}

func (m *Machine) rests(key wire.ID) bool {
	k := m.kinds[key.Kind()]
	at := position(key)
	return k != nil && k.index.bucket(at).indexOf(at, key.Key()) >= 0
}

// known returns a variable that this node has, nil if there is none. One that rests is opened.
func (m *Machine) known(key wire.ID, account machine.NodeID) *entry {
	if e := m.byKey.Get(key); e != nil || !m.rests(key) {
		return e
	}
	return m.entry(key, account)
}

// rise forgets that a variable rests, if it does.
func (m *Machine) rise(k *kind, key wire.ID) {
	at := position(key)
	b := k.index.bucket(at)
	i := b.indexOf(at, key.Key())
	if i < 0 {
		return
	}
	if b.counted == k.generation {
		m.addResting(k, b.resting[i:i+1], func(sum, more uint64) uint64 { return sum - more })
	} else {
		k.uncounted--
	}
	b.resting = slices.Delete(b.resting, i, i+1)
	k.index.len--
}

// countResting has the states of all that rest in a bucket in the sums of their kind.
func (m *Machine) countResting(k *kind, b *bucket) {
	if b.counted != k.generation {
		b.counted = k.generation
		k.uncounted -= len(b.resting)
		m.addResting(k, b.resting, func(sum, more uint64) uint64 { return sum + more })
	}
}

func (m *Machine) addResting(k *kind, all []resting, add func(sum, more uint64) uint64) {
	for _, r := range all {
		for _, p := range m.order {
			if m.cfg.Shares(k.id(r), p.id) {
				k.sums[p] = add(k.sums[p], summand(r.position, r.hash))
			}
		}
	}
}
